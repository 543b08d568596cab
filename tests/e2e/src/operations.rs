//! Group `operations`: operations meet on one guest, whose first worker must survive them all.

mod history;
mod revocation;

use std::time::Duration;

use anyhow::{Result, ensure};
use guestcluster_api::labels;
use serde_json::{Value, json};

use crate::backup::restore::restore;
use crate::backup::schedule::ensure_fails;
use crate::backup::storage;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};
use crate::lifecycle::operator::set_flags;
use crate::lifecycle::remediation::FAST_REMEDIATION;
use crate::platform::classes::object;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

const NAME: &str = "ops";
const WORKER: &str = "ops-general-1";
const MARKER: &str = "/var/lib/first-boot-finished";
/// Several times the operator's `--unhealthy-after`.
const PATIENCE: Duration = Duration::from_secs(45);

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(create_hibernated, faults, prerequisite),
        scenario!(resume_without_quota, faults, prerequisite),
        scenario!(refused_patch, faults),
        scenario!(orphan_with_kept_size, faults),
        scenario!(history::lists_and_undoes_edits, faults),
        scenario!(history::holds_a_large_spec, faults),
        scenario!(revocation::with_repaired_ca, faults),
        scenario!(revocation::with_missing_storage_class, faults),
        scenario!(over_quota, faults),
        scenario!(revocation::through_restore, faults),
    ]
}

const fn cluster(env: &TestEnv) -> Cluster<'_> {
    Cluster::new(env, NAME, NAME)
}

async fn run(env: &TestEnv, line: &str) -> Result<String> {
    kubectl(env, &format!("-n {NAME} {line}")).await
}

fn pool(replicas: u32, autoscaling: &Value) -> Value {
    json!({ "workers": [{ "name": "general", "replicas": replicas, "autoscaling": autoscaling }] })
}

async fn ensure_worker_kept(cluster: &Cluster<'_>) -> Result<()> {
    cluster.wait_until_healthy(1, 1).await?;
    cluster
        .env
        .exec(cluster.target(WORKER), &["test", "-e", MARKER])
        .await
        .map(drop)
}

async fn create_hibernated(env: &TestEnv) -> Result<()> {
    let cluster = cluster(env);
    set_flags(env, &[FAST_REMEDIATION]).await?;
    cluster.create_namespace().await?;
    let spec = json!({
        "hibernated": true,
        "controlPlane": { "replicas": 1 },
        "backup": storage::pvc(&cluster).await?,
        "node": { "postKubeadmCommands": [format!("sleep 30; touch {MARKER}")] },
    });
    cluster.apply(1, &spec).await?;
    let wait = format!("wait --for=condition=Hibernated --timeout=290s guestcluster/{NAME}");
    run(env, &wait).await.map(drop)
}

/// The quota admits only the control plane's VMI.
async fn resume_without_quota(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    run(
        env,
        "create quota vmis --hard=count/virtualmachineinstances.kubevirt.io=1",
    )
    .await?;
    run(
        env,
        "wait quota/vmis --for=jsonpath={.status.used} --timeout=90s",
    )
    .await?;
    cluster.edit(&json!({ "hibernated": null })).await?;
    until("the API responds", READY_TIMEOUT, || async {
        cluster.nodes().await.map(Some)
    })
    .await?;
    cluster
        .wait_for_message("Remediating", "False", "WaitingToStart", &[WORKER, "quota"])
        .await?;
    tokio::time::sleep(PATIENCE).await;
    set_flags(env, &["--unhealthy-after=300s"]).await?;
    run(env, "delete quota vmis").await?;
    ensure_worker_kept(cluster).await?;
    storage::take(cluster, "first").await.map(drop)
}

async fn refuse(cluster: &Cluster<'_>, spec: Value) -> Result<()> {
    let patch = format!("--patch={}", json!({ "spec": spec }));
    ensure_fails(
        restore(cluster, &["--file=missing.tar.gz.age", &patch]).await,
        "No such file",
    )
}

/// The patch lowers the maximum of an autoscaled pool.
async fn refused_patch(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    cluster.edit(&pool(0, &json!({ "maxReplicas": 2 }))).await?;
    cluster.wait_until_healthy(1, 1).await?;
    let scale =
        |size| format!("scale machinesets.guestcluster.dev {NAME}.general --replicas={size}");
    until("the pool is scaled", READY_TIMEOUT, || async {
        run(env, &scale(2)).await.map(Some)
    })
    .await?;
    cluster.wait_until_healthy(1, 2).await?;
    let before = cluster.vms().await?;
    refuse(cluster, pool(0, &json!({ "maxReplicas": 1 }))).await?;
    cluster.wait_until_healthy(1, 2).await?;
    ensure!(
        cluster.vms().await?.keys().eq(before.keys()),
        "a worker was replaced"
    );
    run(
        env,
        &format!(
            "annotate vm {NAME}-general-2 {}=now",
            labels::DELETE_MACHINE
        ),
    )
    .await?;
    run(env, &scale(1)).await?;
    ensure_worker_kept(cluster).await
}

async fn orphan_with_kept_size(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    cluster.edit(&pool(0, &Value::Null)).await?;
    cluster.wait_until_healthy(1, 1).await?;
    let mut manifest = json!(cluster.get().await?);
    manifest["metadata"] = json!({ "name": NAME, "namespace": NAME });
    manifest["status"] = json!({});
    run(env, &format!("delete guestcluster {NAME} --cascade=orphan")).await?;
    apply(env, &manifest).await?;
    ensure_worker_kept(cluster).await
}

/// The guest gets a class and exceeds its quota. It returns from a refused patch, and is revoked
/// while a scale-up waits.
async fn over_quota(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    let allowed = ["backup", "controlPlane", "node"].map(|path| json!({ "path": path }));
    let versions = [json!({ "version": "v1.36.3", "image": { "registry": env.image()? } })];
    let class = json!({ "revision": "1", "defaultVersion": "v1.36.3", "versions": versions, "allowedOverrides": allowed });
    apply(env, &object("GuestClusterClass", NAME, &class)).await?;
    cluster.edit(&pool(1, &Value::Null)).await?;
    run(
        env,
        &format!("annotate namespace {NAME} {}={NAME}", labels::CLASSES),
    )
    .await?;
    until("the guest has the class", READY_TIMEOUT, || async {
        cluster
            .edit(&json!({ "classRef": { "name": NAME } }))
            .await?;
        Ok(cluster
            .get()
            .await?
            .class()
            .and_then(|class| class.name.clone()))
    })
    .await?;
    let quota = json!({ "spec": { "quota": { "cpu": 1 } } });
    run(
        env,
        &format!("patch guestclusterclass {NAME} --type=merge -p {quota}"),
    )
    .await?;
    refuse(cluster, pool(0, &Value::Null)).await?;
    ensure_worker_kept(cluster).await?;

    cluster.edit(&pool(2, &Value::Null)).await?;
    cluster
        .wait_for_condition("Accepted", "False", "TenantQuotaExceeded")
        .await?;
    revocation::revoke(cluster).await?;
    cluster.edit(&pool(1, &Value::Null)).await?;
    ensure_worker_kept(cluster).await
}
