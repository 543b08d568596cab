//! Group `cilium`: the recipe of `addons.md`, without kube-proxy.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::cilium::Cilium;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::mirror::{self, Mirror};
use guestcluster_infra::tools::{KUBERNETES_VERSION, NEXT_KUBERNETES_VERSION};
use serde_json::json;

use crate::backup::restore::{back_up, ensure_intact, restore, write_marker};
use crate::backup::storage;
use crate::baking::{delete, install, wait_for_version};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::guest::restart;
use crate::hosts::masquerade::check_pod_network;
use crate::kubectl::kubectl;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

const VERSIONS: [&str; 2] = [KUBERNETES_VERSION, NEXT_KUBERNETES_VERSION];

pub fn scenarios() -> Vec<Scenario> {
    vec![scenario!(restart_upgrade_and_restore, faults)]
}

pub fn prepare(_project: &Path, progress: &Progress) -> Result<()> {
    Cilium::ensure(progress)?;
    mirror::install(&VERSIONS, progress)
}

async fn restart_upgrade_and_restore(env: &TestEnv) -> Result<()> {
    let (cluster, mirror) = (&Cluster::new(env, "cilium", "cilium"), Mirror::start()?);
    create(cluster, &mirror).await?;
    cluster.deploy_workload("web", 1, None).await?;
    ensure_network(cluster, "created").await?;

    restart(
        cluster,
        &["cilium-cp-1", "cilium-general-1"].map(str::to_owned),
    )
    .await?;
    ensure_network(cluster, "restarted").await?;

    let (config, revision) = (
        cluster.guest_config().await?,
        write_marker(cluster, "kept").await?,
    );
    mirror.publish(VERSIONS[1]).await?;
    cluster.edit(&json!({ "version": VERSIONS[1] })).await?;
    wait_for_version(cluster, VERSIONS[1]).await?;
    ensure_intact(cluster, config.clone(), "kept", revision).await?;
    ensure_network(cluster, "upgraded").await?;

    write_marker(cluster, "saved").await?;
    back_up(cluster, storage::pvc(cluster).await?, "cilium").await?;
    let revision = write_marker(cluster, "lost").await?;
    restore(cluster, &["--backup", "cilium"]).await?;
    ensure_network(cluster, "restored").await?;
    ensure_intact(cluster, config, "saved", revision).await?;
    delete(cluster).await
}

async fn create(cluster: &Cluster<'_>, mirror: &Mirror) -> Result<()> {
    let (env, cilium) = (cluster.env, Cilium::ensure(&Progress::detect())?);
    mirror.publish(VERSIONS[0]).await?;
    cilium.push_images(mirror.registry()).await?;
    install(env, mirror, &json!({})).await?;
    let page = std::fs::read_to_string(env.file("docs/addons.md"))?;
    let recipe = page
        .split_once("### Cilium")
        .and_then(|(_, rest)| rest.split("```").nth(1)?.strip_prefix("yaml"));
    let manifest = cilium.manifest(
        &env.infra()?.options().binary("helm"),
        recipe.context("addons.md has no recipe")?,
    )?;
    cluster.create_namespace().await?;
    env.kubectl_with(
        &[
            "-n",
            "cilium",
            "create",
            "configmap",
            "cni",
            "--from-file=cilium.yaml=/dev/stdin",
        ],
        &manifest,
    )
    .await?;
    kubectl(
        env,
        "-n cilium label configmap cni guestcluster.dev/addon=true",
    )
    .await?;
    let addons = json!({ "cni": "None", "kubeProxy": false, "manifests": [{ "name": "cni", "configMap": "cni" }] });
    cluster
        .apply(
            1,
            &json!({ "image": null, "controlPlane": { "replicas": 1 }, "addons": addons }),
        )
        .await?;
    wait_for_version(cluster, VERSIONS[0]).await
}

/// Each machine reaches the Pods of both, and a Pod on each resolves a name through the DNS Service.
async fn ensure_network(cluster: &Cluster<'_>, state: &str) -> Result<()> {
    const SCRIPT: &str = r#"test -z "$(crictl ps -aq --name '^kube-proxy$')"
        ip -d link show cilium_vxlan | grep -q 'dstport 8572'
        crictl exec "$(crictl ps -q --name hello)" nslookup -type=a kubernetes.default.svc.cluster.local"#;
    cluster.wait_until_healthy(1, 1).await?;
    check_pod_network(cluster).await?;
    for machine in cluster.vms().await?.keys() {
        until("the Pod network works", READY_TIMEOUT, || async {
            let answer = cluster
                .env
                .exec(cluster.target(machine), &["sh", "-exc", SCRIPT])
                .await?;
            ensure!(answer.contains("10.201.0.1\n"), "{answer}");
            Ok(Some(()))
        })
        .await?;
    }
    println!("  {state}, and the network works");
    Ok(())
}
