//! Deletion.

use std::time::Duration;

use anyhow::Context as _;
use guestcluster_api::labels;
use serde_json::json;

use super::{PROD, TENANT};
use crate::cluster::Cluster;
use crate::stage::Stage;
use crate::wait::until;

/// Everything that a cluster may leave behind.
const KINDS: &str = "vm,vmi,dv,pvc,secret,service,endpointslice,pod,migrationpolicy";

/// A protected cluster cannot be deleted until the protection is lifted, nor the namespace around it.
pub async fn a_protected_cluster_stays(stage: &Stage) -> anyhow::Result<()> {
    let protect = |on: bool| json!({ "spec": { "deletion": { "protected": on } } }).to_string();
    let patch = |patch: String| async move {
        let patch = ["patch", "gc", PROD, "--type=merge", "-p", &patch];
        stage
            .kubectl(&[&["-n", TENANT][..], &patch[..]].concat())
            .await
    };
    patch(protect(true)).await?;
    let cluster = stage
        .kubectl(&["-n", TENANT, "delete", "gc", PROD, "--wait=false"])
        .await;
    // The API server learns of the protection by a watch of its own. A dry run asks the same policies.
    let namespace = until("the namespace is held", Duration::from_secs(20), || async {
        let delete = ["delete", "namespace", TENANT, "--dry-run=server"];
        Ok(stage.kubectl(&delete).await.err())
    })
    .await;
    patch(protect(false)).await?;
    let refusals = [cluster.err(), Some(namespace?)];
    for refusal in refusals {
        let refusal = refusal.context("the deletion was accepted")?.to_string();
        anyhow::ensure!(
            refusal.contains("protected from deletion; to lift that"),
            "it does not say how to go on: {refusal}"
        );
    }
    Ok(())
}

/// Machines, disks, claims, Secrets and Services go; the deletion ends only then.
pub async fn a_deleted_cluster_leaves_nothing(stage: &Stage) -> anyhow::Result<()> {
    let cluster = Cluster::new(stage, TENANT, PROD);
    cluster.delete().await?;
    nothing_is_left(&cluster).await?;
    let images = stage
        .kubectl(&["-n", TENANT, "get", "dv,pvc", "-o", "name"])
        .await?;
    anyhow::ensure!(images.is_empty(), "the golden image is left: {images}");
    Ok(())
}

pub(crate) async fn nothing_is_left(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let selector = format!("{}={}", labels::CLUSTER, cluster.name);
    let arguments = [
        "-n",
        cluster.namespace,
        "get",
        KINDS,
        "-l",
        &selector,
        "-o",
        "name",
    ];
    // Events and garbage collection of Pods may trail behind by moments.
    until("nothing is left", Duration::from_secs(120), || async {
        let left = cluster.stage.kubectl(&arguments).await?;
        anyhow::ensure!(left.is_empty(), "{left}");
        Ok(Some(()))
    })
    .await
}

/// A guest whose API server is gone cannot hinder its deletion; its disks stay, labelled and without
/// an owner.
pub async fn a_dead_guest_is_deleted_and_its_disks_stay(stage: &Stage) -> anyhow::Result<()> {
    let cluster = Cluster::new(stage, "tenant-c", "dead");
    cluster
        .apply(1, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    cluster.ready().await?;
    let patch = json!({ "spec": { "deletion": { "disks": "Retain" } } }).to_string();
    let arguments = ["patch", "gc", cluster.name, "--type=merge", "-p", &patch];
    in_namespace(&cluster, &arguments).await?;
    kill_api(&cluster).await?;
    // As Argo CD deletes: the garbage collector takes all that the GuestCluster owns, at once.
    let delete = [
        "delete",
        "gc",
        cluster.name,
        "--cascade=foreground",
        "--timeout=240s",
    ];
    in_namespace(&cluster, &delete).await?;
    let selector = format!("{}=true", labels::RETAINED);
    let claims = in_namespace(&cluster, &["get", "pvc", "-l", &selector, "-o", "name"]).await?;
    anyhow::ensure!(claims.lines().count() == 2, "retained claims: {claims}");
    let selector = format!("{}={}", labels::CLUSTER, cluster.name);
    let others = "vm,vmi,secret,service,endpointslice,pod";
    let left = in_namespace(&cluster, &["get", others, "-l", &selector, "-o", "name"]).await?;
    anyhow::ensure!(left.is_empty(), "{left}");
    Ok(())
}

async fn in_namespace(cluster: &Cluster<'_>, arguments: &[&str]) -> anyhow::Result<String> {
    let arguments = [&["-n", cluster.namespace], arguments].concat();
    cluster.stage.kubectl(&arguments).await
}

/// Its static Pods are taken from the only control-plane machine.
async fn kill_api(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let machine = cluster.control_plane().await?.pop().context("no machine")?;
    let kill = ["sh", "-c", "rm /etc/kubernetes/manifests/*.yaml"];
    let target = cluster.target(&machine);
    cluster.stage.on_console(target, &kill).await?;
    until(
        "the API server is gone",
        Duration::from_secs(60),
        || async { Ok(cluster.nodes().await.is_err().then_some(())) },
    )
    .await
}
