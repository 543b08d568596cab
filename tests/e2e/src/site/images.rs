//! Image sources: mistakes are reported, and correcting the spec is enough to recover.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_api::labels::SHARED_IMAGES;
use guestcluster_infra::node_image::REPOSITORY;
use guestcluster_infra::storage::{PRIVATE_LOGIN, PRIVATE_REPOSITORY};
use guestcluster_infra::tools::KUBERNETES_VERSION;
use serde_json::json;

use super::{apply, kubectl, single};
use crate::cluster::Cluster;
use crate::stage::Stage;

const PENDING: &str = "ImagePending";

/// A wrong tag, then a root disk that is too small. The failed imports are removed afterwards.
pub async fn a_corrected_tag_becomes_ready(stage: &Stage) -> anyhow::Result<()> {
    let cluster = Cluster::new(stage, "wrong-tag", "g");
    let _machines = cluster.fake_machines().await?;
    let image = json!({ "image": { "registry": format!("{REPOSITORY}:typo") } });
    cluster.apply(0, &single(&image)).await?;
    cluster
        .is_blocked(PENDING, &["typo", "manifest unknown"])
        .await?;
    let root = |size| json!({ "controlPlane": { "machine": { "rootDisk": { "size": size } } } });
    cluster.apply(0, &single(&root("1Gi"))).await?;
    cluster.is_blocked(PENDING, &["too small"]).await?;
    cluster.edit(&root("20Gi")).await?;
    cluster.settle().await?;
    cluster.delete().await?;
    let left = kubectl(stage, "-n wrong-tag get dv -o name").await?;
    anyhow::ensure!(left.is_empty(), "left behind: {left}");
    Ok(())
}

/// Ready names each missing piece in turn. With `pullMethod: Node` none is needed.
pub async fn private_registry_errors_are_shown_and_fixed(stage: &Stage) -> anyhow::Result<()> {
    let cluster = Cluster::new(stage, "private-registry", "pod");
    let _machines = cluster.fake_machines().await?;
    let registry = stage.image()?.replace(REPOSITORY, PRIVATE_REPOSITORY);
    let mut spec = single(&json!({ "image": { "registry": registry } }));
    cluster.apply(0, &spec).await?;
    cluster.is_blocked(PENDING, &["x509"]).await?;

    let ca = std::fs::read_to_string(stage.infra()?.run_dir().pki().join("ca.crt"))?;
    cluster
        .provide("ConfigMap", "ca", json!({ "data": { "ca.crt": ca } }))
        .await?;
    cluster
        .edit(&json!({ "image": { "caConfigMap": "ca" } }))
        .await?;
    cluster.is_blocked(PENDING, &["unauthorized"]).await?;

    cluster
        .edit(&json!({ "image": { "pullSecret": "login" } }))
        .await?;
    cluster.is_blocked(PENDING, &["login", "not found"]).await?;
    let login = json!({ "stringData": BTreeMap::from(PRIVATE_LOGIN) });
    cluster.provide("Secret", "login", login).await?;

    let by_host = Cluster::new(stage, cluster.namespace, "node");
    spec["image"]["pullMethod"] = json!("Node");
    by_host.apply(0, &spec).await?;
    for cluster in [cluster, by_host] {
        cluster.settle().await?;
        cluster.delete().await?;
    }
    Ok(())
}

/// A PVC and a DataSource of another namespace are cloned only once it is labelled.
pub async fn shared_images_need_an_allowed_namespace(stage: &Stage) -> anyhow::Result<()> {
    let source = json!({ "name": "node", "namespace": "images" });
    let cdi = |kind, spec| {
        json!({
            "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": kind, "metadata": source, "spec": spec,
        })
    };
    let import = json!({
        "source": { "registry": { "url": format!("docker://{}", stage.image()?) } },
        "storage": { "resources": { "requests": { "storage": "10Gi" } } },
    });
    kubectl(stage, "create ns images").await?;
    apply(stage, &cdi("DataVolume", import)).await?;

    let direct = Cluster::new(stage, "shared-image", "direct");
    let indirect = Cluster::new(stage, direct.namespace, "indirect");
    let _machines = direct.fake_machines().await?;
    for (cluster, field) in [(&direct, "pvc"), (&indirect, "dataSource")] {
        let image = json!({ "image": { "registry": null, field: source } });
        cluster.apply(0, &single(&image)).await?;
        cluster
            .is_blocked("ImageNotShared", &[SHARED_IMAGES])
            .await?;
    }
    let clones = kubectl(stage, "-n shared-image get dv -o name").await?;
    anyhow::ensure!(clones.is_empty(), "cloned without permission: {clones}");

    kubectl(stage, &format!("label ns images {SHARED_IMAGES}=true")).await?;
    indirect
        .is_blocked(PENDING, &["datasources", "not found"])
        .await?;
    apply(
        stage,
        &cdi("DataSource", json!({ "source": { "pvc": source } })),
    )
    .await?;
    for cluster in [direct, indirect] {
        cluster.settle().await?;
        cluster.delete().await?;
    }
    // Deleting the guests must not have deleted the source.
    kubectl(stage, "-n images get pvc/node datasource/node").await?;
    kubectl(stage, "delete ns images --wait=false")
        .await
        .map(drop)
}

/// CDI 1.64 would drop the checksum and import the file unverified.
pub async fn an_unverifiable_checksum_is_refused(stage: &Stage) -> anyhow::Result<()> {
    let cluster = Cluster::new(stage, "checksum", "g");
    let checksum = format!("sha256:{}", "0".repeat(64));
    let http = json!({ "url": "https://images.site.test/node.qcow2", "checksum": checksum });
    let image = json!({ "image": { "registry": null, "http": http } });
    cluster.apply(0, &single(&image)).await?;
    cluster
        .is_blocked("CdiUnsupported", &["v1.64", "v1.65"])
        .await?;
    let imports = kubectl(stage, "-n checksum get dv -o name").await?;
    anyhow::ensure!(imports.is_empty(), "imported unverified: {imports}");
    cluster.delete().await
}

/// The condition names both versions, no further VM is tried, and the right version recovers.
pub async fn a_version_mismatch_is_a_lasting_condition(stage: &Stage) -> anyhow::Result<()> {
    const WRONG: &str = "v1.34.1";
    const REASON: &str = "ImageVersionMismatch";
    let cluster = Cluster::new(stage, "version-mismatch", "g");
    cluster
        .apply(0, &single(&json!({ "version": WRONG })))
        .await?;
    // The mismatch is found only once a machine has booted.
    let stalled = "-n version-mismatch wait gc/g --for=condition=Stalled --timeout=280s";
    kubectl(stage, stalled).await?;
    cluster
        .condition_says("Ready", "False", REASON, &[WRONG, KUBERNETES_VERSION])
        .await?;
    for _ in 0..30 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let conditions = cluster.get().await?.status.unwrap_or_default().conditions;
        let lasts = conditions
            .iter()
            .any(|c| c.type_ == "Stalled" && c.reason == REASON);
        anyhow::ensure!(lasts, "the condition is gone: {conditions:?}");
        let vms = cluster.control_plane().await?;
        anyhow::ensure!(vms.iter().all(|vm| vm == "g-cp-1"), "retried with {vms:?}");
    }
    cluster
        .edit(&json!({ "version": KUBERNETES_VERSION }))
        .await?;
    cluster.settle().await?;
    cluster.delete().await
}
