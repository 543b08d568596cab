//! Renders disks as standalone DataVolumes. With `dataVolumeTemplates`, deleting a VM would also
//! delete its etcd data.

use std::collections::BTreeMap;

use guestcluster_api::spec::Disk;
use guestcluster_api::{labels, names};
use serde_json::{Value, json};

use super::hash::template_hash;
use super::image::golden_name_for;
use super::{cluster_labels, machine_labels, object};
use crate::model::action::{Kind, Object};
use crate::model::desired::{Desired, Pool};
use crate::model::observed::Infra;
use crate::model::volumes::BIND_NOW;

/// Renders all disks of a machine, root disk first.
pub fn machine_disks(desired: &Desired, pool: &Pool, machine: &str) -> Vec<Object> {
    let mut disks = vec![root_disk(desired, pool, machine)];
    disks.extend(etcd_disk(desired, pool, machine));
    disks.extend(pool.machine.data_disks.iter().map(|data| {
        let name = names::data_disk(machine, &data.name);
        machine_disk(desired, pool, machine, &name, "data", &blank(), &data.disk)
    }));
    disks
}

/// Renders the root disk, a clone of the golden image.
pub fn root_disk(desired: &Desired, pool: &Pool, machine: &str) -> Object {
    let source = json!({ "pvc": {
        "namespace": desired.identity.namespace,
        "name": golden_name_for(desired, pool),
    }});
    let name = names::root_disk(machine);
    let disk = &pool.machine.root_disk;
    let mut root = machine_disk(desired, pool, machine, &name, "root", &source, disk);
    if let Some(baked) = desired
        .source
        .node_image
        .as_ref()
        .filter(|_| pool.image.is_none())
    {
        root.body["metadata"]["labels"][labels::NODE_IMAGE] = json!(baked.name);
    }
    root
}

/// Renders the blank etcd disk, if the pool has one.
pub fn etcd_disk(desired: &Desired, pool: &Pool, machine: &str) -> Option<Object> {
    let disk = pool.machine.etcd_disk.as_ref()?;
    let name = names::etcd_disk(machine);
    let disk = machine_disk(desired, pool, machine, &name, "etcd", &blank(), disk);
    Some(disk)
}

fn blank() -> Value {
    json!({ "blank": {} })
}

fn machine_disk(
    desired: &Desired,
    pool: &Pool,
    machine: &str,
    name: &str,
    purpose: &str,
    source: &Value,
    disk: &Disk,
) -> Object {
    let mut labels = machine_labels(desired, pool, machine);
    labels.insert(labels::DISK.to_owned(), purpose.to_owned());
    let hash = template_hash(desired, pool);
    labels.insert(labels::TEMPLATE_HASH.to_owned(), hash);
    // No owner reference: foreground deletion of the GuestCluster would garbage-collect disks that
    // should be retained.
    let metadata = json!({
        "name": name,
        "namespace": desired.identity.namespace,
        "labels": labels,
    });
    data_volume(metadata, json!({ "source": source }), disk)
}

/// Binding is left to the StorageClass, so that host-local volumes follow their VM.
pub(super) fn data_volume(mut metadata: Value, mut spec: Value, disk: &Disk) -> Object {
    metadata["annotations"] = json!({
        // Some CDI releases garbage-collect completed DataVolumes, which would orphan the PVC.
        "cdi.kubevirt.io/storage.deleteAfterCompletion": "false",
    });
    let mut storage = json!({ "resources": { "requests": { "storage": disk.size } } });
    if let Some(class) = &disk.storage_class_name {
        storage["storageClassName"] = json!(class);
    }
    if let Some(mode) = disk.access_mode {
        storage["accessModes"] = json!([mode.as_str()]);
    }
    if let Some(mode) = disk.volume_mode {
        storage["volumeMode"] = json!(mode);
    }
    spec["storage"] = storage;
    object(Kind::DataVolume, &metadata, &spec)
}

/// Returns the labels that identify a retained PVC.
pub(crate) fn retained_labels(
    desired: &Desired,
    machine: Option<&str>,
) -> BTreeMap<String, String> {
    let mut labels = cluster_labels(desired);
    labels.insert(labels::RETAINED.to_owned(), "true".to_owned());
    labels.extend(machine.map(|name| (labels::MACHINE.to_owned(), name.to_owned())));
    labels
}

/// CDI creates no PVC unless the DataVolume or the StorageProfile gives an access mode.
pub(crate) fn with_access_mode(infra: &Infra, mut disk: Object) -> Object {
    let storage = &disk.body["spec"]["storage"];
    let class = storage["storageClassName"]
        .as_str()
        .or(infra.default_storage_class.as_deref());
    let profile = class.and_then(|class| infra.storage_profiles.get(class));
    let has_no_default = profile.is_some_and(|known| match storage["volumeMode"].as_str() {
        Some(mode) => !known.contains(mode),
        None => known.is_empty(),
    });
    // CDI then reads all copies of an image on one host. LINSTOR and Longhorn let no further hosts
    // attach a shared Block volume.
    let is_image = disk.body["metadata"]["annotations"][BIND_NOW].is_string();
    if is_image || (has_no_default && storage["accessModes"].is_null()) {
        disk.body["spec"]["storage"]["accessModes"] = json!(["ReadWriteOnce"]);
    }
    disk
}
