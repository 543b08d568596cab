//! The provisioner: creates a directory and a PV for each PVC, and deletes both once released.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::api::{DeleteParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::class::{Class, Driver};
use super::pvc::{is_block, usable};
use super::{REQUEUE_AFTER, Storage, block};
use crate::context::InfraContext;
use crate::informer::{Change, Informer};
use crate::machine::delete_disk;

/// The PVC annotation in which the scheduler names the host of the first consumer.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";

/// Provisions every PVC that has no populator.
pub async fn provision(storage: &Storage) {
    let mut changes = storage.ctx.pvcs.subscribe();
    while let Some(change) = changes.recv().await {
        let Change::Applied(pvc) = change else {
            continue;
        };
        if !needs_volume(&pvc) || has_populator(&pvc) {
            continue;
        }
        let Some(class) = storage.class_of(&pvc) else {
            continue;
        };
        if class.waits_for_consumer && !pvc.annotations().contains_key(SELECTED_NODE) {
            continue;
        }
        while let Err(error) = create_volume(&storage.ctx, &pvc, &class).await {
            tracing::warn!(pvc = pvc.name_any(), "provisioning failed: {error:#}");
            tokio::time::sleep(REQUEUE_AFTER).await;
        }
    }
}

fn needs_volume(pvc: &PersistentVolumeClaim) -> bool {
    let spec = pvc.spec.as_ref();
    pvc.metadata.deletion_timestamp.is_none()
        && spec.is_some_and(|spec| spec.volume_name.as_deref().unwrap_or_default().is_empty())
}

/// A PVC with a `dataSourceRef` is provisioned by its populator.
fn has_populator(pvc: &PersistentVolumeClaim) -> bool {
    pvc.spec
        .as_ref()
        .is_some_and(|spec| spec.data_source_ref.is_some())
}

/// Returns the name of the PV for a PVC. A restored PVC has a new UID and its old PV.
pub fn volume_name(pvc: &PersistentVolumeClaim) -> String {
    let bound = pvc.spec.as_ref().and_then(|spec| spec.volume_name.clone());
    bound
        .filter(|name| !name.is_empty())
        .unwrap_or_else(|| format!("pvc-{}", pvc.uid().unwrap_or_default()))
}

/// Creates the directory and PV for a PVC. kube-controller-manager binds them.
pub async fn create_volume(
    ctx: &InfraContext,
    pvc: &PersistentVolumeClaim,
    class: &Class,
) -> anyhow::Result<()> {
    let name = volume_name(pvc);
    let spec = pvc.spec.clone().unwrap_or_default();
    let requests = spec
        .resources
        .and_then(|resources| resources.requests)
        .unwrap_or_default();
    std::fs::create_dir_all(ctx.run.disk(&name))?;
    // The kubelet applies no fsGroup to a hostPath volume.
    std::fs::set_permissions(ctx.run.disk(&name), PermissionsExt::from_mode(0o777))?;
    let host = pvc.annotations().get(SELECTED_NODE);
    let mut label = host
        .filter(|_| class.driver.is_host_local())
        .map(|host| ("kubernetes.io/hostname", host.as_str()));
    let provisioner = class.driver.provisioner();
    let (kind, source) = if class.driver.is_csi() && ctx.options.real.is_none() {
        ("csi", json!({"driver": provisioner, "volumeHandle": name}))
    } else if is_block(pvc) {
        // A local volume must have a node affinity.
        label.get_or_insert(("kubernetes.io/os", "linux"));
        let device = block::attach(&ctx.run.disk(&name), usable(pvc)).await?;
        ("local", json!({"path": device}))
    } else {
        ("hostPath", json!({"path": ctx.run.disk(&name)}))
    };
    let affinity = label.map(|(key, value)| {
        let term = json!({"key": key, "operator": "In", "values": [value]});
        json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [term]}]}})
    });
    let volume: PersistentVolume = serde_json::from_value(json!({
        "apiVersion": "v1", "kind": "PersistentVolume",
        "metadata": {
            "name": name,
            "annotations": {PROVISIONED_BY: provisioner},
        },
        "spec": {
            "accessModes": spec.access_modes,
            "capacity": {"storage": requests.get("storage")},
            "volumeMode": spec.volume_mode,
            "storageClassName": spec.storage_class_name,
            "persistentVolumeReclaimPolicy": class.reclaim_policy,
            kind: source,
            "nodeAffinity": affinity,
            "claimRef": {
                "apiVersion": "v1", "kind": "PersistentVolumeClaim",
                "namespace": pvc.namespace(), "name": pvc.name_any(), "uid": pvc.uid(),
            },
        },
    }))?;
    let volumes: Api<PersistentVolume> = Api::all(ctx.clients.storage.clone());
    match volumes.create(&PostParams::default(), &volume).await {
        Err(kube::Error::Api(status)) if status.is_already_exists() => Ok(()),
        other => Ok(other.map(drop)?),
    }
}

/// Deletes released PVs with reclaim policy Delete, and their disks.
pub async fn reclaim(ctx: Arc<InfraContext>) {
    let volumes: Api<PersistentVolume> = Api::all(ctx.clients.storage.clone());
    let mut changes = Informer::start(volumes.clone()).subscribe();
    while let Some(change) = changes.recv().await {
        let Change::Applied(volume) = change else {
            continue;
        };
        if !should_reclaim(&volume) {
            continue;
        }
        let name = volume.name_any();
        if let Err(error) = delete_dir(&ctx.run.disk(&name)).await {
            tracing::warn!(name, "failed to delete disk: {error:#}");
        }
        // A failed deletion is retried on the PV's next event.
        if let Err(error) = volumes.delete(&name, &DeleteParams::default()).await {
            tracing::debug!(name, %error, "failed to delete PV");
        }
    }
}

fn should_reclaim(volume: &PersistentVolume) -> bool {
    let phase = volume
        .status
        .as_ref()
        .and_then(|status| status.phase.as_deref());
    let policy = volume
        .spec
        .as_ref()
        .and_then(|spec| spec.persistent_volume_reclaim_policy.as_deref());
    phase == Some("Released")
        && policy == Some("Delete")
        && volume.metadata.deletion_timestamp.is_none()
        && volume
            .annotations()
            .get(PROVISIONED_BY)
            .is_some_and(|name| Driver::named(name).is_some())
}

async fn delete_dir(dir: &Path) -> anyhow::Result<()> {
    block::detach(dir).await?;
    let dir = dir.to_owned();
    tokio::task::spawn_blocking(move || delete_disk(&dir)).await?
}

#[cfg(test)]
mod tests {
    use super::{has_populator, needs_volume, should_reclaim};
    use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
    use serde_json::json;

    #[test]
    fn only_unbound_pvc_needs_volume() {
        let pvc = |spec| -> PersistentVolumeClaim {
            serde_json::from_value(json!({"spec": spec})).unwrap()
        };
        assert!(needs_volume(&pvc(json!({}))));
        assert!(!needs_volume(&pvc(json!({"volumeName": "pv"}))));
        let source = json!({"dataSourceRef": {"kind": "VolumeImportSource", "name": "x"}});
        assert!(has_populator(&pvc(source)));
    }

    #[test]
    fn retain_policy_keeps_disk() {
        let volume = |policy: &str| -> PersistentVolume {
            serde_json::from_value(json!({
                "metadata": {"annotations":
                    {"pv.kubernetes.io/provisioned-by": "disks.guestcluster.dev"}},
                "spec": {"persistentVolumeReclaimPolicy": policy},
                "status": {"phase": "Released"},
            }))
            .unwrap()
        };
        assert!(should_reclaim(&volume("Delete")));
        assert!(!should_reclaim(&volume("Retain")));
    }
}
