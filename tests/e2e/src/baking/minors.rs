//! Group `minors`: one guest runs every supported minor of Kubernetes in turn.

use std::path::Path;

use anyhow::{Result, ensure};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::mirror::{self, Mirror};
use guestcluster_infra::tools::{
    KUBERNETES_VERSION, LAST_WITH_ETCD_3_5_VERSION, NEXT_KUBERNETES_VERSION,
    PREVIOUS_KUBERNETES_VERSION, ensure_release,
};
use serde_json::json;

use super::{create, delete, install, wait_for_version};
use crate::backup::restore::{back_up, ensure_intact, restore, write_marker};
use crate::backup::storage;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::scenario;
use crate::suite::Scenario;

const VERSIONS: [&str; 7] = [
    "v1.31.4",
    "v1.32.3",
    "v1.33.4",
    "v1.34.0",
    PREVIOUS_KUBERNETES_VERSION,
    KUBERNETES_VERSION,
    NEXT_KUBERNETES_VERSION,
];
/// The last with etcd 3.5, and one whose etcd image has no tool for a restore.
const RESTORED: [&str; 2] = ["v1.33.4", "v1.34.0"];

pub fn scenarios() -> Vec<Scenario> {
    vec![scenario!(upgrade_through_every_minor, faults)]
}

pub fn prepare(_project: &Path, progress: &Progress) -> Result<()> {
    mirror::install(
        &[&VERSIONS[..], &[LAST_WITH_ETCD_3_5_VERSION]].concat(),
        progress,
    )
}

/// Fake hosts ignore an image's tag, so they are told which etcd a rehearsal asks for.
async fn rehearse_with_etcd_of(env: &TestEnv, version: &str) -> Result<()> {
    let etcd = ensure_release(version, &Progress::plain())?
        .bin
        .join("etcd");
    env.infra()?.set_image("registry.k8s.io/etcd", &etcd).await
}

async fn wait_for_rehearsal(cluster: &Cluster<'_>) -> Result<()> {
    cluster
        .wait_for_condition("BackupHealthy", "True", "BackupVerified")
        .await
}

async fn upgrade_through_every_minor(env: &TestEnv) -> Result<()> {
    let (cluster, mirror) = (&Cluster::new(env, "minors", "minors"), Mirror::start()?);
    install(env, &mirror, &json!({})).await?;
    mirror.publish(VERSIONS[0]).await?;
    mirror.publish(LAST_WITH_ETCD_3_5_VERSION).await?;
    rehearse_with_etcd_of(env, VERSIONS[0]).await?;
    create(cluster, VERSIONS[0], 1).await?;
    wait_for_version(cluster, VERSIONS[0]).await?;
    wait_for_rehearsal(cluster).await?;
    cluster.deploy_workload("web", 1, None).await?;
    let config = cluster.guest_config().await?;
    for version in &VERSIONS[1..] {
        println!("  upgrading to {version}");
        let mut revision = write_marker(cluster, version).await?;
        mirror.publish(version).await?;
        cluster.edit(&json!({ "version": version })).await?;
        wait_for_version(cluster, version).await?;
        if *version == RESTORED[1] {
            let history = env
                .plugin(&["history", cluster.name, "-n", cluster.namespace])
                .await?;
            ensure!(history.contains(LAST_WITH_ETCD_3_5_VERSION), "{history}");
            rehearse_with_etcd_of(env, KUBERNETES_VERSION).await?;
        }
        if RESTORED.contains(version) {
            let name = version.replace('.', "-");
            back_up(cluster, storage::pvc(cluster).await?, &name).await?;
            revision = write_marker(cluster, "lost").await?;
            restore(cluster, &["--backup", &name]).await?;
            wait_for_version(cluster, version).await?;
            wait_for_rehearsal(cluster).await?;
        }
        ensure_intact(cluster, config.clone(), version, revision).await?;
        cluster.ensure_kubelet_access().await?;
    }
    delete(cluster).await
}
