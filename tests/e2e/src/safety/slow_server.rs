//! A guest whose only API server is slow.

use std::time::Duration;

use anyhow::{Result, ensure};
use guestcluster_infra::faults::Fault;
use serde_json::json;

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::prober::Prober;

/// It stays in the endpoint, so its clients wait instead of being refused.
pub(super) async fn slow_sole_api_server(env: &TestEnv) -> Result<()> {
    let cluster = Cluster::new(env, "slow", "slow");
    cluster
        .apply(0, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    cluster.wait_until_healthy(1, 0).await?;
    let (target, prober) = (
        cluster.target("slow-cp-1"),
        Prober::start(cluster.guest_config().await?),
    );
    env.fault(Fault::SlowDisk(target.clone(), Duration::from_millis(2500)))
        .await?;
    tokio::time::sleep(Duration::from_secs(40)).await;
    env.fault(Fault::FastDisk(target)).await?;
    let outcome = prober.stop().await?;
    outcome.report_failures();
    cluster.delete().await?;
    let [refused, slow, _] = outcome.failures_by_kind();
    ensure!(
        refused == 0 && slow > 0,
        "{refused} requests were refused, and {slow} were slow"
    );
    Ok(())
}
