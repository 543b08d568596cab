//! A guest whose image is lost, cannot be renewed, or fills its quota.

use anyhow::{Result, ensure};
use guestcluster_infra::servers::mirror::Mirror;
use guestcluster_infra::tools::KUBERNETES_VERSION;
use serde_json::{Value, json};

use super::{create, delete, images, install};
use crate::cluster::{Cluster, READY_TIMEOUT, is_ready};
use crate::env::TestEnv;
use crate::kubectl::{discard, kubectl};
use crate::wait::until;

pub(super) async fn keep_a_working_image(env: &TestEnv) -> Result<()> {
    let (cluster, mirror) = (&Cluster::new(env, "repair", "g"), Mirror::start()?);
    mirror.publish(KUBERNETES_VERSION).await?;
    install(env, &mirror, &json!({})).await?;
    create(cluster, KUBERNETES_VERSION, 1).await?;
    cluster.wait_until_healthy(1, 1).await?;
    lose_the_pvc(cluster, &mirror).await?;

    // No mirror has this release, and its failed bake takes the last PVC of the quota.
    let (minor, _) = KUBERNETES_VERSION.rsplit_once('.').unwrap_or_default();
    cluster
        .edit(&json!({ "version": format!("{minor}.99") }))
        .await?;
    cluster
        .wait_for_message("UpToDate", "False", "Outdated", &["repairs use", "404"])
        .await?;
    let used = kubectl(env, "-n repair get pvc -o name")
        .await?
        .lines()
        .count();
    kubectl(
        env,
        &format!("-n repair create quota disks --hard=persistentvolumeclaims={used}"),
    )
    .await?;
    discard(env, "-n repair vm g-general-2").await?;
    cluster.edit(&workers(2)).await?;
    until(
        "two new workers run the old version",
        READY_TIMEOUT,
        || async {
            let nodes = cluster.nodes().await?;
            let has = |name| nodes.get(name).is_some_and(is_ready);
            Ok((has("g-general-3") && has("g-general-4")).then_some(()))
        },
    )
    .await?;
    delete(cluster).await
}

fn workers(replicas: u32) -> Value {
    let rollout = json!({ "maxSurge": 0, "maxUnavailable": 1 });
    json!({ "workers": [{ "name": "general", "replicas": replicas, "rollout": rollout, "machine": { "memory": "9Gi" } }] })
}

/// CDI imports the base disk again, under the image's name.
async fn lose_the_pvc(cluster: &Cluster<'_>, mirror: &Mirror) -> Result<()> {
    let (lost, release) = (
        images(cluster).await?.remove(0).name,
        mirror.release_dir(KUBERNETES_VERSION),
    );
    let hidden = release.with_extension("hidden");
    std::fs::rename(&release, &hidden)?;
    kubectl(cluster.env, &format!("-n repair delete pvc {lost}")).await?;
    cluster.edit(&workers(1)).await?;
    cluster
        .wait_for_message(
            "NodeImageAvailable",
            "False",
            "ImagePending",
            &[&lost, "404"],
        )
        .await?;
    ensure!(
        cluster
            .vms()
            .await?
            .into_keys()
            .eq(["g-cp-1", "g-general-1"]),
        "a machine was replaced without an image"
    );
    let volumes = kubectl(cluster.env, "-n repair get datavolumes -o name").await?;
    ensure!(
        !volumes.contains(&lost),
        "the base disk passes for an image: {volumes}"
    );
    std::fs::rename(hidden, release)?;
    cluster.wait_until_healthy(1, 1).await?;
    cluster
        .wait_for_condition("NodeImageAvailable", "True", "Available")
        .await?;
    ensure!(
        cluster.vms().await?.contains_key("g-general-2"),
        "the rollout did not go on"
    );
    Ok(())
}
