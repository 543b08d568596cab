//! Disks: DataVolumes of our own, never `dataVolumeTemplates`. Deleting a VM would delete the disks
//! of its templates, and with them the only copy of an etcd member.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_api::names;
use guestcluster_api::spec::Disk;
use serde_json::{Value, json};

use super::{cluster_labels, golden_name_for, machine_labels, template_hash};
use crate::action::{Kind, Object};
use crate::wanted::{Pool, Wanted};

/// Every disk of a machine, the root disk first.
pub fn machine_disks(wanted: &Wanted, pool: &Pool, machine: &str) -> Vec<Object> {
    let mut disks = vec![root_disk(wanted, pool, machine)];
    disks.extend(etcd_disk(wanted, pool, machine));
    disks.extend(pool.machine.data_disks.iter().map(|data| {
        let names = (machine, names::data_disk(machine, &data.name));
        machine_disk(
            wanted,
            pool,
            names,
            ("data", json!({ "blank": {} }), &data.disk),
        )
    }));
    disks
}

/// The root disk of a machine: a clone of the golden image.
pub fn root_disk(wanted: &Wanted, pool: &Pool, machine: &str) -> Object {
    let source = json!({ "pvc": {
        "namespace": wanted.identity.namespace,
        "name": golden_name_for(wanted, pool),
    }});
    let names = (machine, names::root_disk(machine));
    machine_disk(
        wanted,
        pool,
        names,
        ("root", source, &pool.machine.root_disk),
    )
}

/// The separate etcd disk of a machine, if the pool has one: blank.
pub fn etcd_disk(wanted: &Wanted, pool: &Pool, machine: &str) -> Option<Object> {
    let disk = pool.machine.etcd_disk.as_ref()?;
    let names = (machine, names::etcd_disk(machine));
    Some(machine_disk(
        wanted,
        pool,
        names,
        ("etcd", json!({ "blank": {} }), disk),
    ))
}

fn machine_disk(
    wanted: &Wanted,
    pool: &Pool,
    (machine, name): (&str, String),
    (purpose, source, disk): (&str, Value, &Disk),
) -> Object {
    let mut labels = machine_labels(wanted, pool, machine);
    labels.insert(labels::DISK.to_owned(), purpose.to_owned());
    let hash = template_hash(wanted, pool);
    labels.insert(labels::TEMPLATE_HASH.to_owned(), hash);
    // Without an owner: whoever deletes a GuestCluster in the foreground has the garbage collector delete all
    // that it owns at once, and with it disks that are to be kept.
    let metadata = json!({
        "name": name,
        "namespace": wanted.identity.namespace,
        "labels": labels,
    });
    let body = data_volume(metadata, json!({ "source": source }), disk);
    Object {
        kind: Kind::DataVolume,
        name,
        body,
    }
}

/// Binding is left to the StorageClass, so that host-local volumes follow their VM.
pub(super) fn data_volume(mut metadata: Value, mut spec: Value, disk: &Disk) -> Value {
    metadata["annotations"] = json!({
        // CDI releases that collect finished DataVolumes would take the claim's owner away.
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
    json!({
        "apiVersion": Kind::DataVolume.api_version(),
        "kind": Kind::DataVolume.name(),
        "metadata": metadata,
        "spec": spec,
    })
}

/// Labels that a retained claim carries: what it was, and whose.
pub fn retained_labels(wanted: &Wanted, machine: Option<&str>) -> BTreeMap<String, String> {
    let mut labels = cluster_labels(wanted);
    labels.insert(labels::RETAINED.to_owned(), "true".to_owned());
    labels.extend(machine.map(|name| (labels::MACHINE.to_owned(), name.to_owned())));
    labels
}
