//! Group `jump`: two minors in one edit, through a release that the operator knows.

use std::path::Path;

use anyhow::{Result, ensure};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::mirror::{self, Mirror};
use guestcluster_infra::tools::{KUBERNETES_VERSION, PREVIOUS_KUBERNETES_VERSION};
use serde_json::json;

use crate::baking::{delete, install};
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::lifecycle::workload::Watcher;
use crate::prober::Prober;
use crate::scenario;
use crate::suite::Scenario;

const VERSIONS: [&str; 3] = ["v1.34.3", PREVIOUS_KUBERNETES_VERSION, KUBERNETES_VERSION];

pub fn scenarios() -> Vec<Scenario> {
    vec![scenario!(two_minors_in_one_edit, faults)]
}

pub fn prepare(_project: &Path, progress: &Progress) -> Result<()> {
    mirror::install(&VERSIONS, progress)
}

async fn two_minors_in_one_edit(env: &TestEnv) -> Result<()> {
    let (cluster, mirror) = (&Cluster::new(env, "jump", "jump"), Mirror::start()?);
    let [first, between, last] = VERSIONS;
    install(env, &mirror, &json!({})).await?;
    for version in VERSIONS {
        mirror.publish(version).await?;
    }
    cluster
        .apply(2, &json!({ "version": first, "image": null }))
        .await?;
    cluster.wait_until_healthy(3, 2).await?;
    cluster.deploy_workload("web", 2, Some(1)).await?;
    let prober = Prober::start(cluster.guest_config().await?);
    let watcher = Watcher::start(cluster, "web").await?;

    cluster.edit(&json!({ "version": last })).await?;
    let step = format!("Running {between}; next: {last}");
    cluster
        .wait_for_message("UpToDate", "False", "Outdated", &[&step])
        .await?;
    super::wait_for_last_step(cluster).await?;
    cluster.wait_until_healthy(3, 2).await?;
    prober.stop().await?.ensure_none_lost()?;
    watcher.ensure_always_available().await?;

    let nodes = cluster.nodes().await?;
    let names: Vec<_> = nodes
        .keys()
        .map(|name| name.trim_start_matches("jump-"))
        .collect();
    ensure!(
        names == ["cp-7", "cp-8", "cp-9", "general-3", "general-4"],
        "the Nodes are {names:?}"
    );
    for (name, node) in &nodes {
        let kubelet = node
            .status
            .as_ref()
            .and_then(|own| Some(&own.node_info.as_ref()?.kubelet_version));
        ensure!(
            kubelet.is_some_and(|own| own == last),
            "{name} runs {kubelet:?}"
        );
    }
    cluster.ensure_kubelet_access().await?;
    delete(cluster).await
}
