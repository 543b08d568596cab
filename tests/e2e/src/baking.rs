//! Group `baking`: guests without `spec.image`, from a stock disk and a local mirror.

pub(crate) mod minors;
pub(crate) mod node;
mod refresh;
mod repair;

use std::path::Path;

use anyhow::{Result, ensure};
use guestcluster_api::status::NodeImageStatus;
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::mirror::{self, Mirror};
use guestcluster_infra::tools::KUBERNETES_VERSION;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::cluster::{Cluster, READY_TIMEOUT, merge};
use crate::env::TestEnv;
use crate::install::{chart, install_chart};
use crate::kubectl::kubectl;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

const PATCHES: [&str; 2] = ["v1.34.0", "v1.34.3"];

/// The scenarios. Each has a mirror of its own.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(readme_manifest, faults),
        scenario!(create_upgrade_and_repair, faults),
        scenario!(repair::keep_a_working_image, faults),
        scenario!(share_and_refresh, faults),
        scenario!(refresh::refresh_halts_at_canary, faults),
        scenario!(report_failures, faults),
    ]
}

pub fn prepare(_project: &Path, progress: &Progress) -> Result<()> {
    guestcluster_infra::addon_images::ensure(progress)?;
    mirror::install(&[PATCHES[0], PATCHES[1], KUBERNETES_VERSION], progress)
}

/// Returns Helm's flags for a site with this mirror.
pub(crate) fn chart_flags(mirror: &Mirror, extra: &Value) -> Result<[String; 4]> {
    let mut values = mirror.chart_values()?;
    values["keepUnused"] = json!("0s");
    merge(&mut values, extra);
    let flags = [
        &format!("--set-json=nodeImages={values}"),
        // The mirror has no CSI driver.
        "--set=volumes.images.driver=registry.local/busybox:1",
        "--set=volumes.images.registrar=registry.local/busybox:1",
        "--set=replicas=1",
    ];
    Ok(flags.map(str::to_owned))
}

/// Installs the chart for a site with this mirror.
pub(crate) async fn install(env: &TestEnv, mirror: &Mirror, extra: &Value) -> Result<()> {
    let flags = chart_flags(mirror, extra)?;
    install_chart(env, &chart(env), &flags.each_ref().map(String::as_str)).await
}

/// Returns what the plugin prints for one control-plane machine.
async fn manifest(cluster: &Cluster<'_>, version: &str, workers: u32) -> Result<String> {
    let line = format!(
        "create {} -n {} --version={version} --control-plane-replicas=1 --workers={workers} --kubernetes-mirror={}",
        cluster.name,
        cluster.namespace,
        Mirror::url()
    );
    cluster
        .env
        .plugin(&line.split(' ').collect::<Vec<_>>())
        .await
}

async fn create(cluster: &Cluster<'_>, version: &str, workers: u32) -> Result<()> {
    cluster.create_namespace().await?;
    let manifest = manifest(cluster, version, workers).await?;
    ensure!(!manifest.contains("image"), "{manifest}");
    cluster
        .env
        .kubectl_with(&["apply", "-f", "-"], &manifest)
        .await
        .map(drop)
}

pub(crate) async fn wait_for_version(cluster: &Cluster<'_>, version: &str) -> Result<()> {
    cluster.wait_until_healthy(1, 1).await?;
    for (name, node) in cluster.nodes().await? {
        let kubelet = node
            .status
            .and_then(|status| status.node_info)
            .unwrap_or_default()
            .kubelet_version;
        ensure!(
            kubelet.split(['-', '+']).next() == Some(version),
            "{name} runs {kubelet}"
        );
    }
    Ok(())
}

pub(crate) async fn images(cluster: &Cluster<'_>) -> Result<Vec<NodeImageStatus>> {
    Ok(cluster.get().await?.status.unwrap_or_default().node_images)
}

async fn wait_for_bake(cluster: &Cluster<'_>, fragments: &[&str]) -> Result<()> {
    cluster
        .wait_for_message("Ready", "False", "ImagePending", fragments)
        .await
}

/// Deletes the last guest, and with it every image.
pub(crate) async fn delete(cluster: &Cluster<'_>) -> Result<()> {
    cluster.delete().await?;
    until("no image or builder is left", READY_TIMEOUT, || async {
        let left = kubectl(
            cluster.env,
            "get datavolumes,vm,secrets -A -o name -l guestcluster.dev/image",
        )
        .await?;
        ensure!(left.trim().is_empty(), "{left}");
        Ok(Some(()))
    })
    .await
}

/// The README's guest has pinned CPUs, and KubeVirt v1.10 gives hosts only the prefixed label for them.
async fn readme_manifest(env: &TestEnv) -> Result<()> {
    let old = kubectl(env, "get nodes -l cpumanager -o name").await?;
    ensure!(
        old.trim().is_empty(),
        "these hosts have the label cpumanager: {old}"
    );
    let (cluster, mirror) = (&Cluster::new(env, "tenant-a", "prod"), Mirror::start()?);
    mirror.publish(KUBERNETES_VERSION).await?;
    install(env, &mirror, &json!({})).await?;
    for file in ["examples/namespace.yaml", "examples/guestcluster.yaml"] {
        env.kubectl(&["apply", "-f", &env.file(file).to_string_lossy()])
            .await?;
    }
    cluster.wait_until_healthy(3, 3).await?;
    let pinned = kubectl(
        env,
        "-n tenant-a get vmi prod-cp-1 -o jsonpath={.spec.domain.cpu.dedicatedCpuPlacement}",
    )
    .await?;
    ensure!(pinned.trim() == "true", "the guest has no pinned CPUs");
    delete(cluster).await
}

async fn create_upgrade_and_repair(env: &TestEnv) -> Result<()> {
    let (cluster, mirror) = (&Cluster::new(env, "baked", "baked"), Mirror::start()?);
    mirror.publish(PATCHES[0]).await?;
    install(env, &mirror, &node::site()).await?;
    create(cluster, "v1.34", 1).await?;
    let begun = until("the builder exists", READY_TIMEOUT, || async {
        let vms = kubectl(env, "-n baked get vm -o name").await?;
        Ok(vms.contains("guest-image").then_some(vms))
    })
    .await?;
    kubectl(env, "-n guestcluster-system delete pods --all").await?;
    wait_for_version(cluster, PATCHES[0]).await?;
    let first = images(cluster).await?.remove(0);
    ensure!(
        begun.contains(&first.name),
        "the operator's restart ended the bake of {begun}"
    );
    ensure!(
        first.contents["runc"].contains("runc.amd64 sha256:")
            && !first.contents.contains_key("notPreloaded"),
        "{first:?}"
    );
    node::ensure_baked_and_hardened(cluster).await?;

    let machines = cluster.vms().await?.into_keys();
    cluster.edit(&json!({ "version": "v1.34.99" })).await?;
    cluster
        .wait_for_message(
            "UpToDate",
            "False",
            "Outdated",
            &["/release/v1.34.99/", "404", "is released"],
        )
        .await?;
    ensure!(
        cluster.vms().await?.into_keys().eq(machines),
        "a failed bake changed the machines"
    );
    mirror.publish(PATCHES[1]).await?;
    let manifest = manifest(cluster, PATCHES[0], 1).await?;
    let plan = env
        .plugin_with(
            &[
                "plan",
                "-f-",
                "--newest-patch",
                "--kubernetes-mirror",
                &Mirror::url(),
            ],
            &manifest,
        )
        .await;
    ensure!(
        format!("{plan:?}").contains("newest patch release is v1.34.3"),
        "{plan:?}"
    );
    cluster.edit(&json!({ "version": PATCHES[1] })).await?;
    wait_for_version(cluster, PATCHES[1]).await?;
    replace_offline(cluster, mirror).await
}

/// Neither new settings nor a smaller disk needs another bake.
async fn replace_offline(cluster: &Cluster<'_>, mirror: Mirror) -> Result<()> {
    let env = cluster.env;
    let before = images(cluster).await?;
    install(env, &mirror, &json!({ "versions": { "runc": "v9.9.9" } })).await?;
    drop(mirror);
    cluster
        .edit(&json!({ "controlPlane": { "machine": { "rootDisk": { "size": "10Gi" } } } }))
        .await?;
    wait_for_version(cluster, PATCHES[1]).await?;
    ensure!(
        cluster.control_plane().await? == ["baked-cp-3"],
        "the machine was not replaced"
    );
    ensure!(images(cluster).await? == before, "the images changed");
    delete(cluster).await
}

/// One guest's `rolloutAfter` leaves the other on its image.
async fn share_and_refresh(env: &TestEnv) -> Result<()> {
    let [site, first, second] =
        &["images", "first", "second"].map(|name| Cluster::new(env, name, name));
    let mirror = Mirror::start()?;
    mirror.publish(PATCHES[1]).await?;
    install(env, &mirror, &json!({ "namespace": site.namespace })).await?;
    kubectl(env, "create namespace images").await?;
    for guest in [first, second] {
        create(guest, PATCHES[1], 0).await?;
    }
    wait_for_bake(first, &["namespace images", "guestcluster.dev/guests=true"]).await?;
    site.create_namespace().await?;
    for guest in [first, second] {
        guest.wait_until_healthy(1, 0).await?;
    }
    let shared = images(first).await?;
    ensure!(
        shared == images(second).await? && shared[0].namespace == site.namespace,
        "{shared:?}"
    );
    first
        .edit(&json!({ "rolloutAfter": format!("{:.0}", Timestamp::now()) }))
        .await?;
    first.wait_until_healthy(1, 0).await?;
    ensure!(
        first.control_plane().await? == ["first-cp-2"] && images(first).await? != shared,
        "no fresh image was rolled out"
    );
    ensure!(
        images(second).await? == shared,
        "the other guest changed its image"
    );
    first.delete().await?;
    delete(second).await
}

async fn report_failures(env: &TestEnv) -> Result<()> {
    let (cluster, mirror) = (&Cluster::new(env, "failing", "failing"), Mirror::start()?);
    mirror.publish(PATCHES[0]).await?;
    std::fs::write(
        mirror.release_dir(PATCHES[0]).join("kubelet.sha256"),
        "0".repeat(64),
    )?;
    cluster.create_namespace().await?;
    kubectl(env, "-n failing create quota builders --hard=pods=0").await?;
    install(
        env,
        &mirror,
        &json!({ "proxy": format!("http://{ROUTER}:5002") }),
    )
    .await?;
    create(cluster, PATCHES[0], 0).await?;
    wait_for_bake(cluster, &["cannot start", "exceeded quota: builders"]).await?;
    kubectl(env, "-n failing delete quota builders").await?;
    wait_for_bake(cluster, &[&Mirror::url(), "port 5002", "is reachable"]).await?;
    install(env, &mirror, &json!({})).await?;
    wait_for_bake(cluster, &["amd64/kubelet: «its SHA-256", "Repair the file"]).await?;
    ensure!(cluster.vms().await?.is_empty(), "a machine was created");
    delete(cluster).await
}
