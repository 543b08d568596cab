//! Group `settings`: one guest with the optional machine, node and API server settings, each observed
//! in the guest or on its VMI. NTP and the devices of data disks need a real VM: see the group `kubevirt`.

mod api_server;
mod audit_webhook;
mod machine;
mod node;
pub(crate) mod services;

use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use crate::cluster::{Cluster, merge};
use crate::env::TestEnv;
use crate::scenario;
use crate::suite::Scenario;

const CONTROL_PLANE: &str = "g-cp-1";
const WORKER: &str = "g-general-1";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(node::invalid_files, faults),
        scenario!(create_with_all_settings, faults, prerequisite),
        scenario!(machine::machine_settings, faults),
        scenario!(node::files_keys_and_commands, faults),
        scenario!(node::kubelet_settings, faults),
        scenario!(node::registry_mirror_and_proxy, faults),
        scenario!(api_server::oidc_and_audit, faults),
        scenario!(api_server::encryption_at_rest, faults),
        scenario!(rollout_after, faults),
        // It has its own guest.
        scenario!(audit_webhook::audit_events_outlive_machines, faults),
    ]
}

fn guest(env: &TestEnv) -> Cluster<'_> {
    Cluster::new(env, "settings", "g")
}

/// Runs a shell script on a machine of the guest and returns its output.
async fn shell(env: &TestEnv, machine: &str, script: &str) -> anyhow::Result<String> {
    env.exec(guest(env).target(machine), &["sh", "-ec", script])
        .await
}

async fn create_with_all_settings(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = guest(env);
    cluster.create_namespace().await?;
    let ca = services::create_pki(env)?;
    let mut spec = node::prepare(&cluster, &ca).await?;
    let rest = json!({
        "controlPlane": api_server::control_plane(&ca),
        "workers": [{
            "name": "general", "replicas": 1,
            "machine": machine::prepare(env).await?,
            "node": node::worker_settings(),
            "rollout": { "maxSurge": "25%" },
        }],
    });
    merge(&mut spec, &rest);
    cluster.apply(1, &spec).await?;
    cluster.wait_until_healthy(1, 1).await
}

/// The new control plane joins instead of initialising, and must get the same API server settings.
async fn rollout_after(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = guest(env);
    let now = Timestamp::from_second(Timestamp::now().as_second())?.to_string();
    for (time, expected) in [
        ("2999-01-01T00:00:00Z", [CONTROL_PLANE, WORKER]),
        (&now, ["g-cp-2", "g-general-2"]),
    ] {
        cluster.edit(&json!({ "rolloutAfter": time })).await?;
        cluster.wait_until_healthy(1, 1).await?;
        let machines: Vec<_> = cluster.vms().await?.into_keys().collect();
        anyhow::ensure!(
            machines == expected,
            "with rolloutAfter {time}: {machines:?}"
        );
    }
    api_server::ensure_secret_readable(&cluster).await?;
    api_server::oidc_and_audit(env).await?;
    let disks = crate::kubectl::kubectl(env, "-n settings get dv -o name").await?;
    anyhow::ensure!(!disks.contains(WORKER), "disks of {WORKER} remain: {disks}");
    cluster.delete().await
}
