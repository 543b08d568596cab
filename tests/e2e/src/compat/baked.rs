//! Group `compat-baked`: a guest that the fourth release baked and hardened keeps its VM and its image.

use std::path::Path;

use anyhow::{Result, ensure};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::mirror::{self, Mirror};
use guestcluster_infra::tools::KUBERNETES_VERSION;
use serde_json::json;

use super::{NAME, identities, install_release, release, upgrade};
use crate::audit::{Mark, Write};
use crate::baking::{chart_flags, delete, images};
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::scenario;
use crate::suite::Scenario;

/// The scenarios.
pub fn scenarios() -> Vec<Scenario> {
    vec![scenario!(add_a_machine_after_upgrade, faults)]
}

/// Builds the release and its mirror.
pub fn prepare(project: &Path, progress: &Progress) -> Result<()> {
    release::ensure(release::FOURTH, project, progress)?;
    mirror::install(&[KUBERNETES_VERSION], progress)
}

async fn add_a_machine_after_upgrade(env: &TestEnv) -> Result<()> {
    let (cluster, mirror) = (&Cluster::new(env, NAME, NAME), Mirror::start()?);
    mirror.publish(KUBERNETES_VERSION).await?;
    let flags = chart_flags(&mirror, &json!({}))?;
    let flags = &flags.each_ref().map(String::as_str);
    install_release(env, release::FOURTH, flags).await?;
    // The release pins CPUs only on hosts with a label that KubeVirt has dropped.
    let machine = json!({ "dedicatedCPU": false });
    let workers =
        |count: u32| json!([{ "name": "general", "replicas": count, "machine": machine }]);
    let spec = json!({
        "image": null, "security": { "hardened": true },
        "controlPlane": { "replicas": 1, "machine": machine }, "workers": workers(0),
    });
    cluster.apply(0, &spec).await?;
    cluster.wait_until_healthy(1, 0).await?;
    let (before, baked) = (identities(cluster).await?, images(cluster).await?);
    drop(mirror);

    let mark = Mark::now(env)?;
    upgrade(env, flags).await?;
    cluster.edit(&json!({ "workers": workers(1) })).await?;
    cluster.wait_until_healthy(1, 1).await?;
    cluster.ensure_kubelet_access().await?;
    let mut after = identities(cluster).await?;
    after.remove("compat-general-1");
    ensure!(
        after == before,
        "machines were {before:?} and are {after:?}"
    );
    let now = images(cluster).await?;
    ensure!(
        now.len() == 1 && now[0].name == baked[0].name,
        "images were {baked:?} and are {now:?}"
    );
    let is_bake = |write: &&Write| {
        write.verb == "create"
            && write.resource() == "datavolumes"
            && write.name() != "compat-general-1-root"
    };
    let bakes: Vec<_> = mark
        .requests(env)?
        .iter()
        .filter(is_bake)
        .map(Write::line)
        .collect();
    ensure!(bakes.is_empty(), "the upgrade started a bake: {bakes:?}");
    delete(cluster).await
}
