//! Group `compat`: a guest created by the released operator survives `helm upgrade` to this tree.

pub(crate) mod backups;
pub(crate) mod baked;
mod edits;
pub(crate) mod hibernated;
pub mod release;
pub(crate) mod revisions;
pub(crate) mod windows;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context as _;
use guestcluster_infra::progress::Progress;
use k8s_openapi::api::core::v1::{Node, Secret};
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use crate::audit::{Mark, Write};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::{SYSTEM, TestEnv};
use crate::suite::Scenario;
use crate::wait::until;
use crate::{guest, install, kubectl, scenario};

const NAME: &str = "compat";
const IMAGE: &str = "node-image";
const DATA: &str = "written before the upgrade";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(create_with_release, faults, prerequisite),
        scenario!(edits::diverge_under_release, faults, prerequisite),
        scenario!(upgrade_touches_no_vm, faults, prerequisite),
        scenario!(edits::differences_are_reported_and_kept, faults),
        scenario!(edits::respelling_replaces_nothing, faults),
        scenario!(edits::taints_and_labels_change_in_place, faults),
        scenario!(edits::drift_is_repaired, faults),
        scenario!(scale, faults),
        scenario!(delete, faults),
    ]
}

/// Builds the release.
pub fn prepare(project: &Path, progress: &Progress) -> anyhow::Result<()> {
    release::ensure(release::FIRST, project, progress).map(drop)
}

async fn create_with_release(env: &TestEnv) -> anyhow::Result<()> {
    create_with(env, release::FIRST).await
}

async fn install_release(env: &TestEnv, commit: &str, flags: &[&str]) -> anyhow::Result<()> {
    let release = release::ensure(commit, &env.file("."), &Progress::plain())?;
    env.infra()?.set_operator_binary(&release.operator).await?;
    install::add_former_host_label(env).await?;
    // A tag of its own makes the upgrade roll the Deployment even if the chart's version is the same.
    let tag = format!("--set-string=image.tag={commit}");
    install::install_chart(
        env,
        &release.chart.to_string_lossy(),
        &[flags, &[&tag]].concat(),
    )
    .await?;
    Ok(())
}

async fn create_with(env: &TestEnv, commit: &str) -> anyhow::Result<()> {
    install_release(env, commit, &[]).await?;
    let cluster = Cluster::new(env, NAME, NAME);
    cluster.create_namespace().await?;
    import_image(env).await?;
    let spec = json!({
        "tenant": "not-the-namespace",
        "image": { "registry": null, "pvc": { "name": IMAGE } },
        "controlPlane": { "replicas": 1, "machine": { "memory": "4096Mi", "etcdDisk": {} } },
    });
    cluster.apply(1, &spec).await?;
    cluster.wait_until_healthy(1, 1).await?;
    let secret = json!({ "metadata": { "name": NAME }, "stringData": { NAME: DATA } });
    let secret = serde_json::from_value(secret)?;
    secrets(&cluster)
        .await?
        .create(&PostParams::default(), &secret)
        .await?;
    cluster.deploy_workload("web", 1, None).await
}

/// Creates an ordinary PVC that holds the node image and has none of our labels.
async fn import_image(env: &TestEnv) -> anyhow::Result<()> {
    let import = json!({
        "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "DataVolume",
        "metadata": { "name": IMAGE, "namespace": NAME },
        "spec": {
            "source": { "registry": { "url": format!("docker://{}", env.image()?) } },
            "storage": { "resources": { "requests": { "storage": "10Gi" } } },
        },
    });
    kubectl::apply(env, &import).await?;
    let wait = format!(
        "-n {NAME} wait dv/{IMAGE} --for=jsonpath={{.status.phase}}=Succeeded --timeout=300s"
    );
    kubectl::kubectl(env, &wait).await.map(drop)
}

async fn upgrade(env: &TestEnv, flags: &[&str]) -> anyhow::Result<()> {
    let infra = env.infra()?;
    let current = infra.options().operator_binary.as_ref();
    infra
        .set_operator_binary(current.context("no operator binary")?)
        .await?;
    install::install_chart(env, &install::chart(env), flags).await?;
    until(
        "the released operator has stopped",
        READY_TIMEOUT,
        || async {
            let images = ["-n", SYSTEM, "get", "pods", "-o", "jsonpath={..image}"];
            let images = env.kubectl(&images).await?;
            let is_old = release::ALL.iter().any(|commit| images.contains(commit));
            Ok((!is_old).then_some(()))
        },
    )
    .await
}

async fn upgrade_touches_no_vm(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, NAME, NAME);
    let (before, mark) = (identities(&cluster).await?, Mark::now(env)?);
    upgrade(env, &[]).await?;
    // A new generation in the status proves that the new operator has reconciled the guest.
    cluster
        .edit(&json!({ "controlPlane": { "drainTimeoutSeconds": 600 } }))
        .await?;
    cluster.wait_until_healthy(1, 1).await?;
    let mut writes = mark.requests(env)?;
    println!(
        "  writes: {:?}",
        writes.iter().map(Write::line).collect::<Vec<_>>()
    );
    writes.retain(|write| write.resource().starts_with("virtualmachine"));
    anyhow::ensure!(writes.is_empty(), "the upgrade wrote to VMs");
    ensure_intact(&cluster, &before).await
}

/// New machines join the released ones, which keep running. Then the cordoned worker is removed.
async fn scale(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, NAME, NAME);
    let before = identities(&cluster).await?;
    let size = |workers: u32| {
        let pool = json!({ "name": "general", "replicas": workers });
        json!({ "controlPlane": { "replicas": 3 }, "workers": [pool] })
    };
    cluster.edit(&size(2)).await?;
    cluster.wait_until_healthy(3, 2).await?;
    ensure_intact(&cluster, &before).await?;
    let cordon = Patch::Merge(json!({ "spec": { "unschedulable": true } }));
    let nodes = Api::<Node>::all(cluster.guest().await?);
    nodes
        .patch("compat-general-2", &PatchParams::default(), &cordon)
        .await?;
    cluster.edit(&size(1)).await?;
    cluster.wait_until_healthy(3, 1).await?;
    ensure_intact(&cluster, &before).await
}

async fn delete(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, NAME, NAME);
    cluster.delete().await?;
    guest::ensure_no_leftovers(&cluster).await
}

/// For each machine, the values that change when its VM is edited, restarted or recreated.
async fn identities(cluster: &Cluster<'_>) -> anyhow::Result<BTreeMap<String, String>> {
    let vmis = cluster.vmis().await?;
    let mut identities = BTreeMap::new();
    for (name, vm) in cluster.vms().await? {
        let vmi = vmis
            .get(&name)
            .with_context(|| format!("{name} has no VMI"))?;
        identities.insert(
            name,
            format!("{:?}", (vm.uid(), vm.metadata.generation, vmi.uid())),
        );
    }
    Ok(identities)
}

async fn ensure_intact(
    cluster: &Cluster<'_>,
    before: &BTreeMap<String, String>,
) -> anyhow::Result<()> {
    let mut now = identities(cluster).await?;
    now.retain(|name, _| before.contains_key(name));
    anyhow::ensure!(now == *before, "machines were {before:?} and are {now:?}");
    let data = secrets(cluster)
        .await?
        .get(NAME)
        .await?
        .data
        .unwrap_or_default();
    let is_intact = data
        .get(NAME)
        .is_some_and(|value| value.0 == DATA.as_bytes());
    anyhow::ensure!(is_intact, "the guest's Secret holds {data:?}");
    Ok(())
}

async fn secrets(cluster: &Cluster<'_>) -> anyhow::Result<Api<Secret>> {
    Ok(Api::namespaced(cluster.guest().await?, "default"))
}
