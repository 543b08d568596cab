//! Racks and `maxPerHost`, under the real scheduler.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{NAME, cluster};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::lifecycle::drain::drain_leader_host;
use crate::wait::until;

const RACK: &str = "example.com/rack";

/// Puts two hosts in each rack, and returns the placement that requires a spread over them.
pub(super) async fn label_racks(env: &TestEnv) -> Result<Value> {
    // The default spread over zones and hosts would not separate these.
    for (rack, hosts) in [
        ("a", "host-1 host-4"),
        ("b", "host-2 host-5"),
        ("c", "host-3 host-6"),
    ] {
        kubectl(
            env,
            &format!("label --overwrite node {hosts} {RACK}={rack}"),
        )
        .await?;
    }
    Ok(json!({ "spread": { "topologyKey": RACK, "policy": "Required" } }))
}

/// Returns the rack of each scheduled control-plane machine, as the map shows it.
async fn racks(env: &TestEnv) -> Result<Vec<String>> {
    let map = env
        .plugin(&["map", "-n", NAME, "--topology-key", RACK, "-o", "json"])
        .await?;
    let rows: Vec<Value> = serde_json::from_str(&map)?;
    let rows = rows.iter().filter(|row| row["role"] == "control-plane");
    let mut racks: Vec<_> = rows
        .filter_map(|row| row["zone"].as_str().map(str::to_owned))
        .collect();
    racks.sort();
    Ok(racks)
}

/// Every rack has a control-plane machine throughout a rollout, and after a drain.
pub(super) async fn required_spread(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    let old = cluster.control_plane().await?;
    cluster
        .edit(&json!({ "controlPlane": { "machine": { "memory": "9Gi" } } }))
        .await?;
    let violation = until(
        "the control plane is replaced",
        READY_TIMEOUT * 4,
        || async {
            let (now, vms) = (racks(env).await?, cluster.vms().await?);
            let is_spread = now.iter().collect::<BTreeSet<_>>().len() == 3;
            let is_done = old.iter().all(|machine| !vms.contains_key(machine));
            Ok((!is_spread || is_done).then(|| (!is_spread).then_some(now)))
        },
    )
    .await?;
    ensure!(
        violation.is_none(),
        "the control plane was in the racks {violation:?}"
    );
    drain_leader_host(cluster).await?;
    let now = racks(env).await?;
    ensure!(
        now == ["a", "b", "c"],
        "the control plane is in the racks {now:?}"
    );
    cluster
        .wait_for_condition("CapacityAvailable", "True", "SurvivesHostLoss")
        .await
        .map(drop)
}

/// With two hosts, the third machine stays pending instead of sharing one.
pub(super) async fn enforce_max_per_host(env: &TestEnv) -> Result<()> {
    cluster(env).delete().await?;
    let (cluster, others) = (
        Cluster::new(env, NAME, "capped"),
        "host-3 host-4 host-5 host-6",
    );
    kubectl(env, &format!("cordon {others}")).await?;
    let workers = json!([{ "name": "general", "replicas": 2, "maxPerHost": 1 }]);
    let spec = json!({ "maxPerHostPolicy": "Enforce", "controlPlane": { "replicas": 1 }, "workers": workers });
    cluster.apply(2, &spec).await?;
    let pending = until("a worker is pending", READY_TIMEOUT, || async {
        let conditions = cluster.get().await?.status.context("no status")?.conditions;
        Ok(conditions
            .iter()
            .any(|c| c.message.contains("topology spread constraints"))
            .then_some(()))
    })
    .await;
    kubectl(env, &format!("uncordon {others}")).await?;
    pending?;
    cluster.wait_until_healthy(1, 2).await?;
    let vmis = cluster.vmis().await?;
    let hosts: BTreeSet<_> = vmis
        .values()
        .map(|vmi| vmi.status.as_ref()?.node_name.clone())
        .collect();
    ensure!(hosts.len() == 3, "three machines run on {hosts:?}");
    cluster.delete().await
}
