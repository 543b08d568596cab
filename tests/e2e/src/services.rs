//! Group `services`: load balancers, volumes, add-ons and networks.
//!
//! Scenarios share two guests, which are created on demand so that each scenario also runs alone.
//! A scenario leaves its guest settled, and assumes no machine names.

mod addons;
pub(crate) mod app;
mod isolation;
pub(crate) mod lan;
pub(crate) mod load_balancers;
mod mtu;
pub(crate) mod networks;
pub(crate) mod volumes;

use std::time::Duration;

use serde_json::{Value, json};

use crate::cluster::{Cluster, merge};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

/// Namespace of both guests.
pub(crate) const NAMESPACE: &str = "services";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(create_guest, faults, prerequisite),
        scenario!(load_balancers::protocols_and_policies, faults),
        scenario!(load_balancers::service_changes, faults),
        scenario!(load_balancers::load_balancer_limit, faults),
        scenario!(load_balancers::rollout_loses_no_request, faults),
        scenario!(load_balancers::traffic_survives_outages, faults),
        scenario!(addons::addon_is_synced_and_pruned, faults),
        // The following scenarios also use the Converged guest.
        scenario!(create_converged_guest, faults),
        scenario!(load_balancers::converged_masquerade, faults),
        scenario!(isolation::isolate_running_guest, faults),
        // Last, because the driver's Pods keep AddonsReady false.
        scenario!(volumes::csi_driver_is_deployed, faults),
        scenario!(volumes::csi_driver_is_confined, faults),
        scenario!(volumes::removal_waits_for_detach, faults),
        scenario!(deletion_leaves_nothing, faults),
        // These have their own guests.
        scenario!(addons::own_cni_without_kube_proxy, faults),
        scenario!(mtu::detect_mtu_black_hole, faults),
        scenario!(mtu::override_mtu, faults, long),
        scenario!(isolation::operate_isolated_guest, faults, long),
        scenario!(networks::addresses_are_unique_across_guests, faults),
        scenario!(networks::vip_and_separate_pod_traffic, faults),
        scenario!(networks::vip_follows_rollout, faults, long),
    ]
}

pub(crate) fn small_machine() -> Value {
    json!({ "cpu": 2, "memory": "4Gi" })
}

/// Returns the main guest: one control-plane machine, one worker and bridge binding.
async fn guest(env: &TestEnv) -> anyhow::Result<Cluster<'_>> {
    let cluster = Cluster::new(env, NAMESPACE, "g");
    if cluster.get().await.is_err() {
        cluster.create_namespace().await?;
        let mut spec = json!({
            "controlPlane": { "replicas": 1, "machine": small_machine() },
            "workers": [{ "name": "general", "replicas": 1, "machine": small_machine() }],
        });
        merge(&mut spec, &json!({ "loadBalancers": { "enabled": true } }));
        cluster.apply(1, &spec).await?;
    }
    cluster.settle().await?;
    Ok(cluster)
}

/// Returns the second guest: one Converged machine with masquerade binding.
async fn converged_guest(env: &TestEnv) -> anyhow::Result<Cluster<'_>> {
    let cluster = Cluster::new(env, NAMESPACE, "edge");
    if cluster.get().await.is_err() {
        cluster.create_namespace().await?;
        let mut spec = json!({
            "profile": "Lab",
            "topology": "Converged",
            "controlPlane": { "replicas": 1, "machine": small_machine() },
            "workers": [],
            "network": { "machine": { "binding": "Masquerade" } },
        });
        merge(&mut spec, &json!({ "loadBalancers": { "enabled": true } }));
        cluster.apply(0, &spec).await?;
    }
    cluster.settle().await?;
    Ok(cluster)
}

/// A failed scenario loses the guests that it created, so creation is a scenario of its own.
async fn create_guest(env: &TestEnv) -> anyhow::Result<()> {
    guest(env).await?.wait_until_healthy(1, 1).await
}

async fn create_converged_guest(env: &TestEnv) -> anyhow::Result<()> {
    converged_guest(env).await?.wait_until_healthy(1, 0).await
}

/// No object of any kind is left with a guest's label.
async fn deletion_leaves_nothing(env: &TestEnv) -> anyhow::Result<()> {
    app::publish(&guest(env).await?, app::NAME, &json!({})).await?;
    let kinds = kubectl(env, "api-resources --namespaced --verbs=list -o name").await?;
    let kinds = kinds.lines().collect::<Vec<_>>().join(",");
    let label = guestcluster_api::labels::CLUSTER;
    let labelled = format!("-n {NAMESPACE} get {kinds} -l {label} -o name");
    let workloads = format!("-n {NAMESPACE} get service,endpointslice,pod,dv,pvc -o name");
    anyhow::ensure!(
        !kubectl(env, &labelled).await?.is_empty(),
        "nothing is labelled {label}"
    );
    kubectl(
        env,
        &format!("-n {NAMESPACE} delete guestcluster --all --timeout=240s"),
    )
    .await?;
    until("nothing is left", Duration::from_secs(60), || async {
        let left = kubectl(env, &labelled).await? + &kubectl(env, &workloads).await?;
        anyhow::ensure!(left.is_empty(), "{left}");
        Ok(Some(()))
    })
    .await
}
