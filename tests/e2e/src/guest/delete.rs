//! Deletion.

use std::time::Duration;

use anyhow::Context as _;
use guestcluster_api::labels;
use serde_json::json;

use super::{PROD, TENANT};
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::wait::until;

/// Kinds to check for leftovers.
const KINDS: &str = "vm,vmi,dv,pvc,secret,service,endpointslice,pod,migrationpolicy";

/// By default, a Production guest cannot be deleted, nor can its namespace, VMs or disks.
pub async fn deletion_protection(env: &TestEnv) -> anyhow::Result<()> {
    let protect =
        |on: Option<bool>| json!({ "spec": { "deletion": { "protected": on } } }).to_string();
    let patch = |patch: String| async move {
        let patch = ["patch", "guestcluster", PROD, "--type=merge", "-p", &patch];
        env.kubectl(&[&["-n", TENANT][..], &patch[..]].concat())
            .await
    };
    patch(protect(None)).await?;
    let cluster = env
        .kubectl(&["-n", TENANT, "delete", "guestcluster", PROD, "--wait=false"])
        .await;
    // Admission sees the protection only after a watch event, so poll with a dry run.
    let namespace = until(
        "deleting the namespace is denied",
        Duration::from_secs(20),
        || async {
            let delete = ["delete", "namespace", TENANT, "--dry-run=server"];
            Ok(env.kubectl(&delete).await.err())
        },
    )
    .await;
    let all = ["-n", TENANT, "delete", "vm,dv", "--all", "--dry-run=server"];
    let machines = env.kubectl(&all).await.err();
    patch(protect(Some(false))).await?;
    let refusal = format!("{:#}", machines.context("the VMs could be deleted")?);
    for kind in ["VirtualMachine", "DataVolume"] {
        let expected = format!("deleting {kind} {PROD}-cp-");
        anyhow::ensure!(refusal.contains(&expected), "{refusal}");
    }
    let errors = [cluster.err(), Some(namespace?)];
    for error in errors {
        let error = error.context("the deletion was accepted")?.to_string();
        anyhow::ensure!(
            error.contains("protected from deletion; to unprotect it"),
            "the error lacks the next step: {error}"
        );
    }
    Ok(())
}

/// Deletion completes only after the VMs, disks, Secrets and Services are gone.
pub async fn delete_guest(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    cluster.delete().await?;
    ensure_no_leftovers(&cluster).await?;
    let disks = ["get", "dv,pvc", "-o", "name"];
    let selector = format!("--selector=!{}", labels::BACKUP_OF);
    let images = in_namespace(&cluster, &[&disks[..], &[selector.as_str()]].concat()).await?;
    anyhow::ensure!(images.is_empty(), "the golden image is left: {images}");
    // The PVC of the built-in backups is garbage-collected after the guest.
    until("no PVC is left", Duration::from_secs(120), || async {
        let left = in_namespace(&cluster, &disks).await?;
        anyhow::ensure!(left.is_empty(), "{left}");
        Ok(Some(()))
    })
    .await
}

pub(crate) async fn ensure_no_leftovers(cluster: &Cluster<'_>) -> anyhow::Result<()> {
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
    // Garbage collection of Pods may lag.
    until("nothing is left", Duration::from_secs(120), || async {
        let left = cluster.env.kubectl(&arguments).await?;
        anyhow::ensure!(left.is_empty(), "{left}");
        Ok(Some(()))
    })
    .await
}

/// A guest can be deleted while its API server is down. Retained disks are labelled and orphaned.
pub async fn delete_unreachable_guest(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "tenant-c", "dead");
    cluster
        .apply(1, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    cluster.wait_until_ready().await?;
    let patch = json!({ "spec": { "deletion": { "disks": "Retain" } } }).to_string();
    let arguments = [
        "patch",
        "guestcluster",
        cluster.name,
        "--type=merge",
        "-p",
        &patch,
    ];
    in_namespace(&cluster, &arguments).await?;
    kill_api(&cluster).await?;
    // Argo CD uses foreground deletion, which garbage-collects all owned objects at once.
    let delete = [
        "delete",
        "guestcluster",
        cluster.name,
        "--cascade=foreground",
        "--timeout=240s",
    ];
    in_namespace(&cluster, &delete).await?;
    let selector = format!("{}=true", labels::RETAINED);
    let pvcs = in_namespace(&cluster, &["get", "pvc", "-l", &selector, "-o", "name"]).await?;
    anyhow::ensure!(pvcs.lines().count() == 2, "retained PVCs: {pvcs}");
    let selector = format!("{}={}", labels::CLUSTER, cluster.name);
    let others = "vm,vmi,secret,service,endpointslice,pod";
    let left = in_namespace(&cluster, &["get", others, "-l", &selector, "-o", "name"]).await?;
    anyhow::ensure!(left.is_empty(), "{left}");
    Ok(())
}

async fn in_namespace(cluster: &Cluster<'_>, arguments: &[&str]) -> anyhow::Result<String> {
    let arguments = [&["-n", cluster.namespace], arguments].concat();
    cluster.env.kubectl(&arguments).await
}

/// Removes the static Pods from the only control-plane machine.
async fn kill_api(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let machine = cluster.control_plane().await?.pop().context("no machine")?;
    let kill = ["sh", "-c", "rm /etc/kubernetes/manifests/*.yaml"];
    let target = cluster.target(&machine);
    cluster.env.exec(target, &kill).await?;
    until(
        "the API server is gone",
        Duration::from_secs(60),
        || async { Ok(cluster.nodes().await.is_err().then_some(())) },
    )
    .await
}
