//! The provisioner: creates a directory and a PV for each PVC, and deletes both once released.

use std::path::Path;
use std::sync::Arc;

use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::api::{DeleteParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::class::{Class, Driver};
use super::{REQUEUE_AFTER, Storage};
use crate::data_centre::DataCentre;
use crate::informer::{Change, Informer};
use crate::machine::delete_disk;

/// The PVC annotation in which the scheduler names the host of the first consumer.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";

/// Provisions every PVC that has no populator.
pub async fn provision(storage: &Storage) {
    let mut feed = storage.centre.claims.subscribe();
    while let Some(change) = feed.recv().await {
        let Change::Applied(claim) = change else {
            continue;
        };
        if !waits_for_disk(&claim) || has_populator(&claim) {
            continue;
        }
        let Some(class) = storage.class_of(&claim) else {
            continue;
        };
        if class.waits_for_consumer && !claim.annotations().contains_key(SELECTED_NODE) {
            continue;
        }
        while let Err(error) = create_volume(&storage.centre, &claim, &class).await {
            tracing::warn!(claim = claim.name_any(), "no disk: {error:#}");
            tokio::time::sleep(REQUEUE_AFTER).await;
        }
    }
}

fn waits_for_disk(claim: &PersistentVolumeClaim) -> bool {
    let spec = claim.spec.as_ref();
    claim.metadata.deletion_timestamp.is_none()
        && spec.is_some_and(|spec| spec.volume_name.as_deref().unwrap_or_default().is_empty())
}

/// A claim with a data source is provided by whoever fills it.
fn has_populator(claim: &PersistentVolumeClaim) -> bool {
    claim
        .spec
        .as_ref()
        .is_some_and(|spec| spec.data_source_ref.is_some())
}

/// The name of the volume that is made for a claim.
pub fn volume_name(claim: &PersistentVolumeClaim) -> String {
    format!("pvc-{}", claim.uid().unwrap_or_default())
}

/// Writes the volume that stands for the claim's disk; binding is Kubernetes' own affair.
pub async fn create_volume(
    centre: &DataCentre,
    claim: &PersistentVolumeClaim,
    class: &Class,
) -> anyhow::Result<()> {
    let name = volume_name(claim);
    let spec = claim.spec.clone().unwrap_or_default();
    let requests = spec
        .resources
        .and_then(|resources| resources.requests)
        .unwrap_or_default();
    std::fs::create_dir_all(centre.run.disk(&name))?;
    let host = claim.annotations().get(SELECTED_NODE);
    let affinity = host.filter(|_| class.driver.is_host_local()).map(|host| {
        let term = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [host]});
        json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [term]}]}})
    });
    let provisioner = class.driver.provisioner();
    let (kind, source) = if class.driver.is_csi() {
        ("csi", json!({"driver": provisioner, "volumeHandle": name}))
    } else {
        ("hostPath", json!({"path": centre.run.disk(&name)}))
    };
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
                "namespace": claim.namespace(), "name": claim.name_any(), "uid": claim.uid(),
            },
        },
    }))?;
    let volumes: Api<PersistentVolume> = Api::all(centre.clients.storage.clone());
    match volumes.create(&PostParams::default(), &volume).await {
        Err(kube::Error::Api(status)) if status.is_already_exists() => Ok(()),
        other => Ok(other.map(drop)?),
    }
}

/// Removes the disk of every volume that was released and whose policy says so.
pub async fn reclaim(centre: Arc<DataCentre>) {
    let volumes: Api<PersistentVolume> = Api::all(centre.clients.storage.clone());
    let mut feed = Informer::start(volumes.clone()).subscribe();
    while let Some(change) = feed.recv().await {
        let Change::Applied(volume) = change else {
            continue;
        };
        if !is_to_be_removed(&volume) {
            continue;
        }
        let name = volume.name_any();
        if let Err(error) = delete_folder(&centre.run.disk(&name)).await {
            tracing::warn!(name, "disk not removed: {error:#}");
        }
        // A volume that could not be deleted now is met again with its next change.
        if let Err(error) = volumes.delete(&name, &DeleteParams::default()).await {
            tracing::debug!(name, %error, "volume not deleted");
        }
    }
}

fn is_to_be_removed(volume: &PersistentVolume) -> bool {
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

async fn delete_folder(folder: &Path) -> anyhow::Result<()> {
    let folder = folder.to_owned();
    tokio::task::spawn_blocking(move || delete_disk(&folder)).await?
}

#[cfg(test)]
mod tests {
    use super::{has_populator, is_to_be_removed, waits_for_disk};
    use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
    use serde_json::json;

    #[test]
    fn a_claim_waits_until_it_has_a_volume() {
        let claim = |spec| -> PersistentVolumeClaim {
            serde_json::from_value(json!({"spec": spec})).unwrap()
        };
        assert!(waits_for_disk(&claim(json!({}))));
        assert!(!waits_for_disk(&claim(json!({"volumeName": "pv"}))));
        let source = json!({"dataSourceRef": {"kind": "VolumeImportSource", "name": "x"}});
        assert!(has_populator(&claim(source)));
    }

    #[test]
    fn a_retained_disk_is_kept() {
        let volume = |policy: &str| -> PersistentVolume {
            serde_json::from_value(json!({
                "metadata": {"annotations":
                    {"pv.kubernetes.io/provisioned-by": "disks.guestcluster.dev"}},
                "spec": {"persistentVolumeReclaimPolicy": policy},
                "status": {"phase": "Released"},
            }))
            .unwrap()
        };
        assert!(is_to_be_removed(&volume("Delete")));
        assert!(!is_to_be_removed(&volume("Retain")));
    }
}
