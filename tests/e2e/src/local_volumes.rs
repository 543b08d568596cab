//! Group `local-volumes`: a worker's data outlasts a rollout, the return of its host, and repairs.

use anyhow::{Result, ensure};
use guestcluster_infra::faults::Fault;
use serde_json::json;

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::lifecycle::operator::set_flags;
use crate::scenario;
use crate::security::guest_kubectl;
use crate::suite::Scenario;
use crate::wait::until;

const NAME: &str = "local";
const WORKER: &str = "local-general-1";
const DATA: &str = "/var/lib/local-data";
/// The operator's `--unhealthy-after`: enough for a restart.
const UNHEALTHY_AFTER: i64 = 45;

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(create, faults, prerequisite),
        scenario!(worker_boots_when_its_host_returns, faults),
        scenario!(rollout_waits, faults, prerequisite),
        scenario!(repair_restarts_first, faults),
        scenario!(replacement_retains_the_disk, faults),
    ]
}

const fn cluster(env: &TestEnv) -> Cluster<'_> {
    Cluster::new(env, NAME, NAME)
}

async fn ensure_data_kept(cluster: &Cluster<'_>) -> Result<()> {
    cluster.wait_until_healthy(1, 1).await?;
    let target = cluster.target(WORKER);
    cluster.env.exec(target, &["test", "-d", DATA]).await?;
    Ok(())
}

async fn create(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    set_flags(env, &[&format!("--unhealthy-after={UNHEALTHY_AFTER}s")]).await?;
    // The worker's host fails, and must not be that of the only member.
    let placement = json!({ "nodeSelector": { "kubernetes.io/hostname": "host-1" } });
    let zone = json!({ "nodeSelector": { "topology.kubernetes.io/zone": "zone-b" } });
    let spec = json!({
        "controlPlane": { "replicas": 1, "placement": placement },
        "workers": [{ "name": "general", "replicas": 1, "placement": zone }],
    });
    cluster.apply(1, &spec).await?;
    cluster.wait_until_healthy(1, 1).await?;
    env.exec(cluster.target(WORKER), &["mkdir", DATA]).await?;
    Ok(())
}

async fn worker_boots_when_its_host_returns(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    let host = cluster.host_of(WORKER).await?;
    env.fault(Fault::KillHost(host.clone())).await?;
    let overdue = until("the worker is overdue", READY_TIMEOUT, || async {
        let status = cluster.get().await?.status.unwrap_or_default();
        let since = status.workers[0].machines[0].unhealthy_since.clone();
        let now = k8s_openapi::jiff::Timestamp::now();
        Ok(since.filter(|since| now.duration_since(since.0).as_secs() > UNHEALTHY_AFTER))
    })
    .await;
    env.fault(Fault::ReviveHost(host)).await?;
    overdue?;
    ensure_data_kept(cluster).await
}

async fn rollout_waits(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    let node = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [WORKER] });
    let (size, modes) = (json!({ "storage": "1Gi" }), ["ReadWriteOnce"]);
    let objects = json!({ "apiVersion": "v1", "kind": "List", "items": [
        { "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": "data" }, "spec": {
            "capacity": size, "accessModes": modes, "local": { "path": DATA },
            "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [node] }] } },
        } },
        { "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": "data" }, "spec": {
            "accessModes": modes, "resources": { "requests": size },
        } },
    ] });
    guest_kubectl(cluster, "apply -f -", &objects.to_string()).await?;
    let bound = "wait pvc/data --for=jsonpath={.status.phase}=Bound --timeout=90s";
    guest_kubectl(cluster, bound, "").await?;
    let mut pools = json!({ "workers": cluster.get().await?.spec.workers });
    let original = pools.clone();
    pools["workers"][0]["machine"]["memory"] = json!("6Gi");
    cluster.edit(&pools).await?;
    cluster
        .wait_for_message("Stalled", "False", "DrainBlocked", &["PVC default/data"])
        .await?;
    cluster.edit(&original).await?;
    ensure_data_kept(cluster).await
}

async fn repair_restarts_first(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    let uid = async || {
        Ok::<_, anyhow::Error>(
            cluster
                .vmis()
                .await?
                .get(WORKER)
                .map(|vmi| vmi.metadata.uid.clone()),
        )
    };
    let before = uid().await?;
    guest_kubectl(cluster, &format!("delete node {WORKER}"), "").await?;
    until("the worker restarts", READY_TIMEOUT, || async {
        Ok(uid().await?.filter(|now| Some(now) != before.as_ref()))
    })
    .await?;
    ensure_data_kept(cluster).await
}

async fn replacement_retains_the_disk(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    env.plugin(&["replace", NAME, WORKER, "-n", NAME, "--yes"])
        .await?;
    let fragments = ["default/data", "retained"];
    cluster
        .wait_for_message("NodesHealthy", "False", "LocalVolumeLost", &fragments)
        .await?;
    cluster.delete().await?;
    let selector = format!("guestcluster.dev/retained=true,guestcluster.dev/machine={WORKER}");
    let kept = kubectl(env, &format!("-n {NAME} get pvc -o name -l {selector}")).await?;
    ensure!(kept.trim().ends_with("/local-general-1-root"), "{kept}");
    set_flags(env, &["--unhealthy-after=300s"]).await
}
