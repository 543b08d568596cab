//! Golden images: the PVCs that root disks are cloned from.
//!
//! There is one per source, StorageClass and mode, because CDI clones quickly only between alike
//! volumes. A DataVolume's spec is immutable, so its name is a digest of that spec.

use std::collections::BTreeSet;

use guestcluster_api::spec::{Disk, PullMethod};
use guestcluster_api::{labels, names};
use guestcluster_capacity::Quantity;
use serde_json::{Value, json};

use super::digest;
use super::disk::data_volume;
use crate::action::{Kind, Object};
use crate::wanted::{Pool, Wanted};

/// The user's PVC in the guest's own namespace. It is cloned directly, without a golden image.
pub(crate) fn local_pvc(wanted: &Wanted) -> Option<&str> {
    let pvc = wanted.image.pvc.as_ref()?;
    let is_local = pvc
        .namespace
        .as_ref()
        .is_none_or(|namespace| *namespace == wanted.identity.namespace);
    is_local.then_some(&*pvc.name)
}

/// Name of the PVC that a pool's root disks are cloned from.
pub fn golden_name_for(wanted: &Wanted, pool: &Pool) -> String {
    name(wanted, disk_for(wanted, pool))
}

/// A pool's golden image. The namespace's guests share it, so it has no owner.
pub fn golden_for(wanted: &Wanted, pool: &Pool) -> Object {
    render(wanted, disk_for(wanted, pool))
}

/// Name of [`golden`].
pub fn golden_name(wanted: &Wanted) -> String {
    name(wanted, &common_disk(wanted))
}

/// One golden image for all pools, as the first release imported it.
pub fn golden(wanted: &Wanted) -> Object {
    render(wanted, &common_disk(wanted))
}

/// Names of all PVCs that the guest may clone from.
pub fn golden_names(wanted: &Wanted) -> BTreeSet<String> {
    let of_pools = wanted
        .pools
        .iter()
        .map(|pool| golden_name_for(wanted, pool));
    of_pools.chain([golden_name(wanted)]).collect()
}

fn common_disk(wanted: &Wanted) -> Disk {
    Disk {
        access_mode: None,
        ..smallest_root(wanted, |_| true).clone()
    }
}

fn disk_for<'a>(wanted: &'a Wanted, pool: &Pool) -> &'a Disk {
    let own = &pool.machine.root_disk;
    smallest_root(wanted, |disk| {
        disk.storage_class_name == own.storage_class_name
            && disk.access_mode == own.access_mode
            && disk.volume_mode == own.volume_mode
    })
}

/// A clone may be larger than its source, never smaller.
fn smallest_root(wanted: &Wanted, filter: impl Fn(&&Disk) -> bool) -> &Disk {
    let roots = wanted.pools.iter().map(|pool| &pool.machine.root_disk);
    let smallest = roots
        .filter(filter)
        .min_by_key(|disk| disk.size.parse::<Quantity>().unwrap_or_default());
    smallest.unwrap_or(&wanted.control_plane.machine.root_disk)
}

fn name(wanted: &Wanted, disk: &Disk) -> String {
    if let Some(pvc) = local_pvc(wanted) {
        return pvc.to_owned();
    }
    let mut spec = vec![
        source(wanted).1,
        json!(disk.size),
        json!(disk.storage_class_name),
    ];
    spec.extend(disk.access_mode.map(|mode| json!(mode)));
    spec.extend(disk.volume_mode.map(|mode| json!(mode)));
    names::golden_image(&digest(&Value::Array(spec).to_string(), 64))
}

fn render(wanted: &Wanted, disk: &Disk) -> Object {
    let (name, (field, source)) = (name(wanted, disk), source(wanted));
    let labels = json!({
        labels::MANAGED_BY: labels::OPERATOR,
        labels::DISK: labels::DISK_GOLDEN,
        labels::IMAGE: digest(&source.to_string(), 32),
    });
    let metadata =
        json!({ "name": name, "namespace": wanted.identity.namespace, "labels": labels });
    let mut body = data_volume(metadata, json!({ field: source }), disk);
    // No VM ever consumes this PVC.
    body["metadata"]["annotations"]["cdi.kubevirt.io/storage.bind.immediate.requested"] =
        json!("true");
    Object {
        kind: Kind::DataVolume,
        name,
        body,
    }
}

/// The field of the DataVolume's spec that names the source, and its value.
fn source(wanted: &Wanted) -> (&'static str, Value) {
    let image = &wanted.image;
    let namespace = image.namespace().unwrap_or(&wanted.identity.namespace);
    if let Some(source) = &image.data_source {
        return (
            "sourceRef",
            json!({ "kind": "DataSource", "namespace": namespace, "name": source.name }),
        );
    }
    if let Some(pvc) = &image.pvc {
        return (
            "source",
            json!({ "pvc": { "namespace": namespace, "name": pvc.name } }),
        );
    }
    let (kind, mut source) = if let Some(http) = &image.http {
        (
            "http",
            json!({ "url": http.url, "checksum": http.checksum }),
        )
    } else {
        let reference = without_tag(image.registry.as_deref().unwrap_or_default());
        (
            "registry",
            json!({ "url": format!("docker://{reference}") }),
        )
    };
    if let Some(secret) = &image.pull_secret {
        source["secretRef"] = json!(secret);
    }
    if let Some(config_map) = &image.ca_config_map {
        source["certConfigMap"] = json!(config_map);
    }
    if image.pull_method == PullMethod::Node {
        source["pullMethod"] = json!("node");
    }
    ("source", json!({ kind: source }))
}

/// A digest says all: registries refuse a reference with both tag and digest.
fn without_tag(reference: &str) -> String {
    let Some((name, digest)) = reference.split_once('@') else {
        return reference.to_owned();
    };
    let tag = name.rfind(':').filter(|at| !name[*at..].contains('/'));
    format!("{}@{digest}", tag.map_or(name, |at| &name[..at]))
}

#[cfg(test)]
mod tests {
    use super::without_tag;

    #[test]
    fn a_reference_keeps_its_digest_or_else_its_tag() {
        assert_eq!(
            without_tag("r:5000/a/n:v1@sha256:ab"),
            "r:5000/a/n@sha256:ab"
        );
        assert_eq!(without_tag("r:5000/a/n@sha256:ab"), "r:5000/a/n@sha256:ab");
        assert_eq!(without_tag("r:5000/a/n:v1"), "r:5000/a/n:v1");
    }
}
