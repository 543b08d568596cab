//! The live migration of a masqueraded worker.

use anyhow::{Result, ensure};
use serde_json::json;

use super::guest;
use crate::env::TestEnv;
use crate::hosts::maintenance::end_maintenance;
use crate::kubevirt::lifecycle::wait_until_ready;
use crate::kubevirt::migration::drain_host;
use crate::kubevirt::workload::BOOT_ID;
use crate::services::app;

/// The worker changes hosts under traffic and keeps its Pod, which the load balancers and the other
/// worker reach again.
pub async fn migration(env: &TestEnv) -> Result<()> {
    let guest = guest(env);
    let masquerade = json!({ "network": { "machine": { "binding": "Masquerade" } } });
    guest.create_with_workers(&masquerade).await?;
    let (addresses, [moves, other]) = (guest.publish().await?, guest.workers().await?);
    let (host, boot) = (moves.host().await?, moves.shell(BOOT_ID).await?);
    let (pod, (client, _)) = (
        moves.pod_of(app::NAME).await?,
        other.pod_of(app::NAME).await?,
    );
    let fetch = format!("timeout 20 wget -qO- http://{}:8080", pod.1);
    guest.exec(&client, &fetch).await?;
    Box::pin(guest.under_traffic(async {
        drain_host(&moves, &host).await?;
        for ip in addresses {
            moves.wait_for_page(ip).await?;
        }
        guest
            .wait("the overlay works", || guest.exec(&client, &fetch))
            .await?;
        wait_until_ready(&moves).await
    }))
    .await?;
    ensure!(moves.host().await? != host, "the worker is still on {host}");
    moves.prints(BOOT_ID, &boot).await?;
    ensure!(
        moves.pod_of(app::NAME).await? == pod,
        "the Pod was replaced"
    );
    Box::pin(guest.loses_no_request(async {
        tokio::time::sleep(std::time::Duration::from_secs(10)).await;
        end_maintenance(env, guest.cluster.name).await
    }))
    .await?;
    guest.cluster.delete().await
}
