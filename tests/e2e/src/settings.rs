//! Group `settings`: one guest with the optional machine, node and API server settings, each observed
//! in the guest or on its VMI. NTP and the devices of data disks need a real VM: see the group `vm`.

mod api_server;
mod machine;
mod node;
mod services;

use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use crate::cluster::{Cluster, merge};
use crate::scenario;
use crate::stage::Stage;
use crate::suite::Scenario;

const CONTROL_PLANE: &str = "g-cp-1";
const WORKER: &str = "g-general-1";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(node::unusable_files_are_reported, faults),
        scenario!(a_guest_with_all_settings_becomes_ready, faults, foundation),
        scenario!(machine::machine_settings_reach_the_vmi, faults),
        scenario!(node::files_keys_and_commands_reach_the_node, faults),
        scenario!(node::kubelet_settings_apply, faults),
        scenario!(node::images_come_from_the_site, faults),
        scenario!(api_server::oidc_users_are_authenticated_and_audited, faults),
        scenario!(api_server::secrets_are_encrypted_in_etcd, faults),
        scenario!(rollout_after_replaces_each_machine_once, faults),
    ]
}

fn guest(stage: &Stage) -> Cluster<'_> {
    Cluster::new(stage, "settings", "g")
}

/// Runs a shell script on a machine of the guest and returns its output.
async fn shell(stage: &Stage, machine: &str, script: &str) -> anyhow::Result<String> {
    stage
        .on_console(guest(stage).target(machine), &["sh", "-ec", script])
        .await
}

async fn a_guest_with_all_settings_becomes_ready(stage: &Stage) -> anyhow::Result<()> {
    let cluster = guest(stage);
    cluster.namespace().await?;
    let ca = services::create_pki(stage)?;
    let mut spec = node::prepare(&cluster, &ca).await?;
    let rest = json!({
        "controlPlane": api_server::control_plane(&ca),
        "workers": [{
            "name": "general", "replicas": 1,
            "machine": machine::prepare(stage).await?,
            "node": node::of_workers(),
            "rollout": { "maxSurge": "25%" },
        }],
    });
    merge(&mut spec, &rest);
    cluster.apply(1, &spec).await?;
    cluster.is_whole_with(1, 1).await
}

/// The new control plane joins instead of initialising, and must get the same API server settings.
async fn rollout_after_replaces_each_machine_once(stage: &Stage) -> anyhow::Result<()> {
    let cluster = guest(stage);
    let now = Timestamp::from_second(Timestamp::now().as_second())?.to_string();
    for (time, expected) in [
        ("2999-01-01T00:00:00Z", [CONTROL_PLANE, WORKER]),
        (&now, ["g-cp-2", "g-general-2"]),
    ] {
        cluster.edit(&json!({ "rolloutAfter": time })).await?;
        cluster.is_whole_with(1, 1).await?;
        let machines: Vec<_> = cluster.vms().await?.into_keys().collect();
        anyhow::ensure!(
            machines == expected,
            "with rolloutAfter {time}: {machines:?}"
        );
    }
    api_server::secret_is_readable(&cluster).await?;
    api_server::oidc_users_are_authenticated_and_audited(stage).await?;
    let disks = crate::site::kubectl(stage, "-n settings get dv -o name").await?;
    anyhow::ensure!(!disks.contains(WORKER), "disks of {WORKER} remain: {disks}");
    cluster.delete().await
}
