//! Renders the PVC of a DataVolume, and checks its size against what it must hold.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::core::DynamicObject;
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use super::{Driver, resource};
use crate::virt_handler::parse_bytes;

/// CDI's filesystem overhead.
pub const OVERHEAD_PERCENT: u64 = 6;
const CONTENT_TYPE: &str = "cdi.kubevirt.io/storage.contentType";

/// Builds the PVC. `profile` is the StorageProfile's status, or null without a class.
pub fn render(volume: &DynamicObject, profile: &Value) -> Result<PersistentVolumeClaim, String> {
    let desired = &volume.data["spec"];
    let mut spec = match desired.get("storage") {
        Some(storage) => complete(storage.clone(), profile)?,
        None => desired["pvc"].clone(),
    };
    let driver = profile["provisioner"].as_str().and_then(Driver::named);
    let has_populator = driver.is_some_and(Driver::is_csi);
    if has_populator {
        let is_clone = desired["source"]["pvc"].is_object()
            || desired["source"]["snapshot"].is_object()
            || desired["sourceRef"].is_object();
        spec["dataSourceRef"] = json!({
            "apiGroup": "cdi.kubevirt.io",
            "kind": if is_clone { "VolumeCloneSource" } else { "VolumeImportSource" },
            "name": format!("source-{}", volume.uid().unwrap_or_default()),
        });
    }
    let mut metadata = json!({
        "name": volume.name_any(), "namespace": volume.namespace(),
        "labels": volume.labels(), "annotations": volume.annotations(),
        "ownerReferences": [volume.controller_owner_ref(&resource("DataVolume"))],
    });
    metadata["ownerReferences"][0]["blockOwnerDeletion"] = json!(true);
    metadata["labels"]["app"] = json!("containerized-data-importer");
    let annotations = &mut metadata["annotations"];
    annotations[CONTENT_TYPE] = json!("kubevirt");
    annotations["cdi.kubevirt.io/storage.usePopulator"] = json!(has_populator.to_string());
    serde_json::from_value(json!({"metadata": metadata, "spec": spec})).map_err(|e| e.to_string())
}

/// Fills in class and modes from the profile, and adds the filesystem overhead.
fn complete(mut spec: Value, profile: &Value) -> Result<Value, String> {
    let class = profile["storageClass"].as_str();
    let mut sets = profile["claimPropertySets"]
        .as_array()
        .into_iter()
        .flatten();
    let (access, mode) = (spec["accessModes"][0].clone(), spec["volumeMode"].clone());
    let set = if access.is_null() {
        let class = class.ok_or("PVC spec is missing accessMode and no storageClass")?;
        let set = sets.find(|set| mode.is_null() || set["volumeMode"] == mode);
        let set = set.ok_or(format!("no accessMode specified in StorageProfile {class}"))?;
        spec["accessModes"] = set["accessModes"].clone();
        Some(set)
    } else {
        sets.find(|set| {
            set["accessModes"]
                .as_array()
                .is_some_and(|all| all.contains(&access))
        })
        .or(profile["claimPropertySets"].get(0))
    };
    if mode.is_null() {
        spec["volumeMode"] = set.map_or(json!("Filesystem"), |set| set["volumeMode"].clone());
    }
    if let Some(class) = class {
        spec["storageClassName"] = json!(class);
    }
    let size = spec["resources"]["requests"]["storage"]
        .as_str()
        .and_then(parse_bytes);
    let size = size.ok_or("the CDI fake needs a storage size in whole units")?;
    if spec["volumeMode"] != "Block" {
        let size = (size.next_multiple_of(1 << 20) * (100 + OVERHEAD_PERCENT)).div_ceil(100);
        spec["resources"]["requests"]["storage"] = json!(size.to_string());
    }
    Ok(spec)
}

/// Returns an error message if `target` is too small for a clone of `source`.
pub fn clone_error(
    source: &PersistentVolumeClaim,
    target: &PersistentVolumeClaim,
) -> Option<String> {
    // For a Block target CDI measures the disk image, but only in a PVC that is marked as one.
    let is_measured = is_block(target) && source.annotations().contains_key(CONTENT_TYPE);
    let needed = if is_measured {
        usable(source)
    } else {
        requested(source)
    };
    let offered = if is_block(source) {
        usable(target)
    } else {
        requested(target)
    };
    (offered < needed)
        .then(|| format!("target size is smaller than the source {offered} < {needed}"))
}

/// Returns the PVC's size minus the filesystem overhead.
pub fn usable(pvc: &PersistentVolumeClaim) -> u64 {
    let overhead = if is_block(pvc) { 0 } else { OVERHEAD_PERCENT };
    requested(pvc) * 100 / (100 + overhead)
}

fn requested(pvc: &PersistentVolumeClaim) -> u64 {
    let resources = pvc.spec.as_ref().and_then(|spec| spec.resources.as_ref());
    let size = resources.and_then(|resources| resources.requests.as_ref()?.get("storage"));
    size.and_then(|size| parse_bytes(&size.0)).unwrap_or(0)
}

pub fn is_block(pvc: &PersistentVolumeClaim) -> bool {
    pvc.spec.as_ref().and_then(|s| s.volume_mode.as_deref()) == Some("Block")
}

pub fn is_bound(pvc: &PersistentVolumeClaim) -> bool {
    pvc.status.as_ref().and_then(|s| s.phase.as_deref()) == Some("Bound")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::profile;
    use rstest::rstest;

    fn pvc(
        driver: Driver,
        size: &str,
        mut storage: Value,
    ) -> Result<PersistentVolumeClaim, String> {
        storage["resources"] = json!({"requests": {"storage": size}});
        let volume = json!({"metadata": {"name": "d", "uid": "1"}, "spec": {"storage": storage}});
        let class = serde_json::from_value(driver.class("c")).unwrap();
        let profile = profile::status(&class, &Value::Null);
        render(&serde_json::from_value(volume).unwrap(), &profile)
    }

    #[test]
    fn empty_profile_requires_access_mode() {
        let error = pvc(Driver::LocalPath, "1Gi", json!({})).unwrap_err();
        assert_eq!(error, "no accessMode specified in StorageProfile c");
        let explicit = json!({"accessModes": ["ReadWriteOnce"]});
        assert!(!is_block(&pvc(Driver::LocalPath, "1Gi", explicit).unwrap()));
    }

    #[test]
    fn only_filesystem_volumes_are_enlarged() {
        let size = |storage| requested(&pvc(Driver::Lvm, "100Mi", storage).unwrap());
        assert_eq!(size(json!({})), 100 << 20);
        assert_eq!(size(json!({"volumeMode": "Filesystem"})), 106 << 20);
    }

    #[rstest]
    fn clone_requires_source_size(
        #[values(Driver::Network, Driver::Lvm)] from: Driver,
        #[values(Driver::Network, Driver::Lvm)] to: Driver,
    ) {
        let source = pvc(from, "20Gi", json!({})).unwrap();
        let error = |size| clone_error(&source, &pvc(to, size, json!({})).unwrap());
        assert_eq!(error("20Gi"), None);
        assert!(error("19Gi").is_some());
    }

    #[test]
    fn block_clone_of_unmarked_pvc_includes_overhead() {
        let mut source = pvc(Driver::Network, "20Gi", json!({})).unwrap();
        source.annotations_mut().clear();
        let target = pvc(Driver::Lvm, "20Gi", json!({})).unwrap();
        assert!(clone_error(&source, &target).is_some());
    }
}
