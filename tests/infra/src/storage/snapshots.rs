//! Fake snapshot controller and CSI snapshotter for network storage: a snapshot is a copy of the
//! volume's directory. A test that needs them installs the API and runs [`take_pending`].
//!
//! Not modelled: VolumeSnapshotContents, finalizers and named classes. The copy is not atomic, and
//! stays until the infrastructure is removed.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use super::provisioner::volume_name;
use super::{Driver, import, pvc};
use crate::context::InfraContext;
use crate::run_dir::RunDir;

const GROUP: &str = "snapshot.storage.k8s.io";

/// The default VolumeSnapshotClass of a driver.
pub fn class(driver: Driver) -> Value {
    let annotations = json!({"snapshot.storage.kubernetes.io/is-default-class": "true"});
    json!({
        "apiVersion": format!("{GROUP}/v1"), "kind": "VolumeSnapshotClass",
        "metadata": {"name": driver.provisioner(), "annotations": annotations},
        "driver": driver.provisioner(), "deletionPolicy": "Delete",
    })
}

/// Takes the snapshots in `namespace` that are not ready. Fails for one that cannot be taken.
pub async fn take_pending(client: Client, run: &RunDir, namespace: &str) -> Result<()> {
    let snapshots = api(client.clone(), namespace);
    let classes = Api::<StorageClass>::all(client.clone());
    let pvcs = Api::<PersistentVolumeClaim>::namespaced(client, namespace);
    let all = snapshots.list(&ListParams::default()).await?;
    for snapshot in all.items.iter().filter(|one| !is_ready(one)) {
        let (name, spec) = (snapshot.name_any(), &snapshot.data["spec"]);
        let source = spec["source"]["persistentVolumeClaimName"].as_str();
        let source = pvcs.get(source.context("a snapshot names no PVC")?).await?;
        let claim = json!(source);
        ensure!(pvc::is_bound(&source), "the PVC of {name} is not bound");
        let class = claim["spec"]["storageClassName"]
            .as_str()
            .unwrap_or_default();
        let driver = Driver::of(&classes.get(class).await?);
        ensure!(
            driver.is_some_and(|driver| !driver.is_host_local())
                && spec["volumeSnapshotClassName"].is_null(),
            "{name} does not use a network driver's default VolumeSnapshotClass"
        );
        import::copy(&run.disk(&volume_name(&source)), &directory(run, snapshot)).await?;
        let status = Patch::Merge(json!({"status": {
            "readyToUse": true, "creationTime": format!("{:.0}", Timestamp::now()),
            "restoreSize": claim["status"]["capacity"]["storage"],
        }}));
        snapshots
            .patch_status(&name, &PatchParams::default(), &status)
            .await?;
    }
    Ok(())
}

/// Returns the data of a snapshot that is ready. CDI waits for any other.
pub(super) async fn open(
    ctx: &InfraContext,
    namespace: &str,
    name: &str,
) -> Result<Option<PathBuf>> {
    let found = api(ctx.clients.storage.clone(), namespace)
        .get_opt(name)
        .await?;
    Ok(found
        .filter(is_ready)
        .map(|snapshot| directory(&ctx.run, &snapshot)))
}

fn is_ready(snapshot: &DynamicObject) -> bool {
    snapshot.data["status"]["readyToUse"] == true
}

fn directory(run: &RunDir, snapshot: &DynamicObject) -> PathBuf {
    run.disk(&format!("snapshot-{}", snapshot.uid().unwrap_or_default()))
}

fn api(client: Client, namespace: &str) -> Api<DynamicObject> {
    let kind = GroupVersionKind::gvk(GROUP, "v1", "VolumeSnapshot");
    Api::namespaced_with(client, namespace, &ApiResource::from_gvk(&kind))
}
