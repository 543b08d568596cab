//! Renders the PVC of a DataVolume, and checks its size against what it must hold.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::core::DynamicObject;
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use super::{Driver, resource};
use crate::handler::bytes;

/// What CDI adds to the size of a Filesystem volume.
pub const OVERHEAD_PERCENT: u64 = 6;
const CONTENT_TYPE: &str = "cdi.kubevirt.io/storage.contentType";

/// The PVC, or why there is none. `profile` is the StorageProfile's status; null without a class.
pub fn render(volume: &DynamicObject, profile: &Value) -> Result<PersistentVolumeClaim, String> {
    let wanted = &volume.data["spec"];
    let mut spec = match wanted.get("storage") {
        Some(storage) => complete(storage.clone(), profile)?,
        None => wanted["pvc"].clone(),
    };
    let driver = profile["provisioner"].as_str().and_then(Driver::named);
    let has_populator = driver.is_some_and(Driver::is_csi);
    if has_populator {
        let is_clone = wanted["source"]["pvc"].is_object() || wanted["sourceRef"].is_object();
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
    };
    if mode.is_null() {
        spec["volumeMode"] = set.map_or(json!("Filesystem"), |set| set["volumeMode"].clone());
    }
    if let Some(class) = class {
        spec["storageClassName"] = json!(class);
    }
    let size = spec["resources"]["requests"]["storage"]
        .as_str()
        .and_then(bytes);
    let size = size.ok_or("the CDI fake needs a storage size in whole units")?;
    if spec["volumeMode"] != "Block" {
        let size = (size.next_multiple_of(1 << 20) * (100 + OVERHEAD_PERCENT)).div_ceil(100);
        spec["resources"]["requests"]["storage"] = json!(size.to_string());
    }
    Ok(spec)
}

/// Why `source` cannot be cloned into `target`, if it cannot.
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

/// The size of the disk that fits into the PVC.
pub fn usable(claim: &PersistentVolumeClaim) -> u64 {
    let overhead = if is_block(claim) { 0 } else { OVERHEAD_PERCENT };
    requested(claim) * 100 / (100 + overhead)
}

fn requested(claim: &PersistentVolumeClaim) -> u64 {
    let resources = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref());
    let size = resources.and_then(|resources| resources.requests.as_ref()?.get("storage"));
    size.and_then(|size| bytes(&size.0)).unwrap_or(0)
}

pub fn is_block(claim: &PersistentVolumeClaim) -> bool {
    claim.spec.as_ref().and_then(|s| s.volume_mode.as_deref()) == Some("Block")
}

pub fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    claim.status.as_ref().and_then(|s| s.phase.as_deref()) == Some("Bound")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::profile;
    use rstest::rstest;

    fn claim(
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
    fn an_empty_profile_needs_an_access_mode() {
        let error = claim(Driver::LocalPath, "1Gi", json!({})).unwrap_err();
        assert_eq!(error, "no accessMode specified in StorageProfile c");
        let stated = json!({"accessModes": ["ReadWriteOnce"]});
        assert!(!is_block(&claim(Driver::LocalPath, "1Gi", stated).unwrap()));
    }

    #[test]
    fn only_filesystem_volumes_are_enlarged() {
        let size = |storage| requested(&claim(Driver::Lvm, "100Mi", storage).unwrap());
        assert_eq!(size(json!({})), 100 << 20);
        assert_eq!(size(json!({"volumeMode": "Filesystem"})), 106 << 20);
    }

    #[rstest]
    fn a_clone_needs_the_nominal_size_of_its_source(
        #[values(Driver::Network, Driver::Lvm)] from: Driver,
        #[values(Driver::Network, Driver::Lvm)] to: Driver,
    ) {
        let source = claim(from, "20Gi", json!({})).unwrap();
        let error = |size| clone_error(&source, &claim(to, size, json!({})).unwrap());
        assert_eq!(error("20Gi"), None);
        assert!(error("19Gi").is_some());
    }

    #[test]
    fn a_block_clone_of_an_unmarked_pvc_needs_its_whole_size() {
        let mut source = claim(Driver::Network, "20Gi", json!({})).unwrap();
        source.annotations_mut().clear();
        let target = claim(Driver::Lvm, "20Gi", json!({})).unwrap();
        assert!(clone_error(&source, &target).is_some());
    }
}
