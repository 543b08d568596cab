//! Group `minors`: one guest runs every supported minor of Kubernetes in turn.

use std::path::Path;

use anyhow::Result;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::mirror::{self, Mirror};
use guestcluster_infra::tools::{
    KUBERNETES_VERSION, NEXT_KUBERNETES_VERSION, PREVIOUS_KUBERNETES_VERSION,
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
    mirror::install(&VERSIONS, progress)
}

async fn upgrade_through_every_minor(env: &TestEnv) -> Result<()> {
    let (cluster, mirror) = (&Cluster::new(env, "minors", "minors"), Mirror::start()?);
    install(env, &mirror, &json!({})).await?;
    mirror.publish(VERSIONS[0]).await?;
    create(cluster, VERSIONS[0], 1).await?;
    wait_for_version(cluster, VERSIONS[0]).await?;
    cluster.deploy_workload("web", 1, None).await?;
    let config = cluster.guest_config().await?;
    for version in &VERSIONS[1..] {
        println!("  upgrading to {version}");
        let mut revision = write_marker(cluster, version).await?;
        mirror.publish(version).await?;
        cluster.edit(&json!({ "version": version })).await?;
        wait_for_version(cluster, version).await?;
        if RESTORED.contains(version) {
            let name = version.replace('.', "-");
            back_up(cluster, storage::pvc(cluster).await?, &name).await?;
            revision = write_marker(cluster, "lost").await?;
            restore(cluster, &["--backup", &name]).await?;
            // Fake hosts have only etcd 3.6, which cannot rehearse the backup before the next upgrade.
            cluster.edit(&json!({ "backup": null })).await?;
            wait_for_version(cluster, version).await?;
        }
        ensure_intact(cluster, config.clone(), version, revision).await?;
        cluster.ensure_kubelet_access().await?;
    }
    delete(cluster).await
}
