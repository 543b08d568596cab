//! Image sources: mistakes are reported, and correcting the spec is enough to recover.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_api::labels::SHARED_IMAGES;
use guestcluster_infra::node_image::REPOSITORY;
use guestcluster_infra::storage::{PRIVATE_LOGIN, PRIVATE_REPOSITORY};
use guestcluster_infra::tools::KUBERNETES_VERSION;
use serde_json::json;

use super::single;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};

const PENDING: &str = "ImagePending";

/// A wrong tag, then a root disk that is too small. The failed imports are removed afterwards.
pub async fn wrong_image_tag(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "wrong-tag", "g");
    let _machines = cluster.fake_machines().await?;
    let image = json!({ "image": { "registry": format!("{REPOSITORY}:typo") } });
    cluster.apply(0, &single(&image)).await?;
    cluster
        .wait_until_blocked(PENDING, &["typo", "manifest unknown"])
        .await?;
    let root = |size| json!({ "controlPlane": { "machine": { "rootDisk": { "size": size } } } });
    cluster.apply(0, &single(&root("1Gi"))).await?;
    cluster.wait_until_blocked(PENDING, &["too small"]).await?;
    cluster.edit(&root("20Gi")).await?;
    cluster.settle().await?;
    cluster.delete().await?;
    let left = kubectl(env, "-n wrong-tag get dv -o name").await?;
    anyhow::ensure!(left.is_empty(), "left behind: {left}");
    Ok(())
}

/// Ready names each missing piece in turn. With `pullMethod: Node` none is needed.
pub async fn private_registry(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "private-registry", "pod");
    let _machines = cluster.fake_machines().await?;
    let registry = env.image()?.replace(REPOSITORY, PRIVATE_REPOSITORY);
    let mut spec = single(&json!({ "image": { "registry": registry } }));
    cluster.apply(0, &spec).await?;
    cluster.wait_until_blocked(PENDING, &["x509"]).await?;

    let ca = std::fs::read_to_string(env.infra()?.run_dir().pki().join("ca.crt"))?;
    cluster
        .provide("ConfigMap", "ca", json!({ "data": { "ca.crt": ca } }))
        .await?;
    cluster
        .edit(&json!({ "image": { "caConfigMap": "ca" } }))
        .await?;
    cluster
        .wait_until_blocked(PENDING, &["unauthorized"])
        .await?;

    cluster
        .edit(&json!({ "image": { "pullSecret": "login" } }))
        .await?;
    cluster
        .wait_until_blocked(PENDING, &["login", "not found"])
        .await?;
    let login = json!({ "stringData": BTreeMap::from(PRIVATE_LOGIN) });
    cluster.provide("Secret", "login", login).await?;

    let by_host = Cluster::new(env, cluster.namespace, "node");
    spec["image"]["pullMethod"] = json!("Node");
    by_host.apply(0, &spec).await?;
    for cluster in [cluster, by_host] {
        cluster.settle().await?;
        cluster.delete().await?;
    }
    Ok(())
}

/// A PVC and a DataSource of another namespace are cloned only once it is labelled.
pub async fn shared_images(env: &TestEnv) -> anyhow::Result<()> {
    let source = json!({ "name": "node", "namespace": "images" });
    let cdi = |kind, spec| {
        json!({
            "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": kind, "metadata": source, "spec": spec,
        })
    };
    let import = json!({
        "source": { "registry": { "url": format!("docker://{}", env.image()?) } },
        "storage": { "resources": { "requests": { "storage": "10Gi" } } },
    });
    kubectl(env, "create ns images").await?;
    apply(env, &cdi("DataVolume", import)).await?;

    let direct = Cluster::new(env, "shared-image", "direct");
    let indirect = Cluster::new(env, direct.namespace, "indirect");
    let _machines = direct.fake_machines().await?;
    for (cluster, field) in [(&direct, "pvc"), (&indirect, "dataSource")] {
        let image = json!({ "image": { "registry": null, field: source } });
        cluster.apply(0, &single(&image)).await?;
        cluster
            .wait_until_blocked("ImageNotShared", &[SHARED_IMAGES])
            .await?;
    }
    let clones = kubectl(env, "-n shared-image get dv -o name").await?;
    anyhow::ensure!(clones.is_empty(), "cloned without permission: {clones}");

    kubectl(env, &format!("label ns images {SHARED_IMAGES}=true")).await?;
    indirect
        .wait_until_blocked(PENDING, &["datasources", "not found"])
        .await?;
    apply(
        env,
        &cdi("DataSource", json!({ "source": { "pvc": source } })),
    )
    .await?;
    for cluster in [direct, indirect] {
        cluster.settle().await?;
        cluster.delete().await?;
    }
    // Deleting the guests must not have deleted the source.
    kubectl(env, "-n images get pvc/node datasource/node").await?;
    kubectl(env, "delete ns images --wait=false")
        .await
        .map(drop)
}

/// CDI 1.64 would drop the checksum and import the file unverified.
pub async fn unsupported_checksum(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "checksum", "g");
    let checksum = format!("sha256:{}", "0".repeat(64));
    let http = json!({ "url": "https://images.site.test/node.qcow2", "checksum": checksum });
    let image = json!({ "image": { "registry": null, "http": http } });
    cluster.apply(0, &single(&image)).await?;
    cluster
        .wait_until_blocked("CdiUnsupported", &["v1.64", "v1.65"])
        .await?;
    let imports = kubectl(env, "-n checksum get dv -o name").await?;
    anyhow::ensure!(imports.is_empty(), "imported unverified: {imports}");
    cluster.delete().await
}

/// The condition names both versions, no further VM is tried, and the right version recovers.
pub async fn image_version_mismatch(env: &TestEnv) -> anyhow::Result<()> {
    const WRONG: &str = "v1.34.1";
    const REASON: &str = "ImageVersionMismatch";
    let cluster = Cluster::new(env, "version-mismatch", "g");
    cluster
        .apply(0, &single(&json!({ "version": WRONG })))
        .await?;
    // The mismatch is found only once a machine has booted.
    let stalled = "-n version-mismatch wait guestcluster/g --for=condition=Stalled --timeout=280s";
    kubectl(env, stalled).await?;
    cluster
        .wait_for_message("Ready", "False", REASON, &[WRONG, KUBERNETES_VERSION])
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
