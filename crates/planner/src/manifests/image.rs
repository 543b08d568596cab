//! Golden images: the PVCs that root disks are cloned from.
//!
//! There is one per source, StorageClass and mode, because CDI clones quickly only between alike
//! volumes. A DataVolume's spec is immutable, so its name is a digest of that spec.

use std::collections::BTreeSet;

use guestcluster_api::spec::{Disk, Image, PullMethod};
use guestcluster_api::{labels, names};
use guestcluster_capacity::Quantity;
use serde_json::{Value, json};

use super::canonical;
use super::disk::data_volume;
use crate::model::action::Object;
use crate::model::baking;
use crate::model::desired::{Desired, Pool};
use crate::model::digest::digest;
use crate::model::volumes::BIND_NOW;

/// Returns the source PVC if it is in the guest's namespace. It is cloned without a golden image.
pub(crate) fn local_pvc<'a>(desired: &Desired, image: &'a Image) -> Option<&'a str> {
    let pvc = image.pvc.as_ref()?;
    let is_local = pvc
        .namespace
        .as_ref()
        .is_none_or(|namespace| *namespace == desired.identity.namespace);
    is_local.then_some(&*pvc.name)
}

/// Returns whether a pool's root disks are cloned from a golden image.
pub(crate) fn has_golden(desired: &Desired, pool: &Pool) -> bool {
    let image = desired.image_of(pool);
    local_pvc(desired, image).is_none()
        && local_baked(desired, image, &pool.machine.root_disk).is_none()
}

/// A baked image that is as good as a golden one is cloned directly. It has no name until it exists.
fn local_baked<'a>(desired: &'a Desired, image: &Image, disk: &Disk) -> Option<&'a str> {
    match &desired.source.node_image {
        _ if !image.is_baked() => None,
        None => Some(""),
        Some(baked) => (baked.namespace == desired.identity.namespace
            && baked.storage == baking::storage(disk))
        .then_some(&baked.name),
    }
}

/// Returns the name of the PVC that a pool's root disks are cloned from.
pub fn golden_name_for(desired: &Desired, pool: &Pool) -> String {
    name(desired, desired.image_of(pool), &disk_for(desired, pool))
}

/// Renders a pool's golden image. The namespace's guests share it, so it has no owner.
pub fn golden_for(desired: &Desired, pool: &Pool) -> Object {
    render(desired, desired.image_of(pool), &disk_for(desired, pool))
}

/// Returns the name of [`golden`].
pub fn golden_name(desired: &Desired) -> String {
    name(desired, &desired.image, &common_disk(desired))
}

/// Renders the single golden image that the first release imported for all pools.
pub fn golden(desired: &Desired) -> Object {
    render(desired, &desired.image, &common_disk(desired))
}

/// Returns the names of all PVCs that the guest may clone from, except baked images.
pub fn golden_names(desired: &Desired) -> BTreeSet<String> {
    let of_pools = desired
        .pools
        .iter()
        .filter(|pool| !desired.image_of(pool).is_baked() || has_golden(desired, pool))
        .map(|pool| golden_name_for(desired, pool));
    let edited = desired.source.edited.as_deref().into_iter().flatten();
    of_pools
        .chain((!desired.image.is_baked()).then(|| golden_name(desired)))
        .chain(
            edited
                .chain(desired.with_next_image().as_deref())
                .chain(desired.candidate())
                .flat_map(golden_names),
        )
        .collect()
}

fn common_disk(desired: &Desired) -> Disk {
    Disk {
        access_mode: None,
        ..smallest_root(desired, &desired.image, |_| true).clone()
    }
}

fn disk_for(desired: &Desired, pool: &Pool) -> Disk {
    let own = &pool.machine.root_disk;
    let smallest = smallest_root(desired, desired.image_of(pool), |disk| {
        disk.storage_class_name == own.storage_class_name
            && disk.access_mode == own.access_mode
            && disk.volume_mode == own.volume_mode
    });
    Disk {
        size: canonical::quantity(&smallest.size),
        ..smallest.clone()
    }
}

/// A clone may be larger than its source, never smaller.
fn smallest_root<'a>(
    desired: &'a Desired,
    image: &Image,
    filter: impl Fn(&&Disk) -> bool,
) -> &'a Disk {
    let pools = desired
        .pools
        .iter()
        .filter(|pool| desired.image_of(pool) == image);
    let roots = pools.map(|pool| &pool.machine.root_disk);
    let smallest = roots
        .filter(filter)
        .min_by_key(|disk| disk.size.parse::<Quantity>().unwrap_or_default());
    smallest.unwrap_or(&desired.control_plane.machine.root_disk)
}

fn name(desired: &Desired, image: &Image, disk: &Disk) -> String {
    if let Some(pvc) = local_pvc(desired, image).or_else(|| local_baked(desired, image, disk)) {
        return pvc.to_owned();
    }
    let mut spec = vec![
        source(desired, image).1,
        json!(disk.size),
        json!(disk.storage_class_name),
    ];
    spec.extend(disk.access_mode.map(|mode| json!(mode)));
    spec.extend(disk.volume_mode.map(|mode| json!(mode)));
    names::golden_image(&digest(&Value::Array(spec).to_string(), 64))
}

fn render(desired: &Desired, image: &Image, disk: &Disk) -> Object {
    let (name, (field, source)) = (name(desired, image, disk), source(desired, image));
    let labels = json!({
        labels::MANAGED_BY: labels::OPERATOR,
        labels::DISK: labels::DISK_GOLDEN,
        labels::IMAGE: digest(&source.to_string(), 32),
    });
    let metadata =
        json!({ "name": name, "namespace": desired.identity.namespace, "labels": labels });
    image_volume(metadata, json!({ field: source }), disk)
}

/// Renders a DataVolume that is filled without waiting for a VM.
pub(super) fn image_volume(metadata: Value, spec: Value, disk: &Disk) -> Object {
    let mut image = data_volume(metadata, spec, disk);
    image.body["metadata"]["annotations"][BIND_NOW] = json!("true");
    image
}

/// Returns the name and value of the DataVolume's source field.
fn source(desired: &Desired, image: &Image) -> (&'static str, Value) {
    match desired
        .source
        .node_image
        .as_ref()
        .filter(|_| image.is_baked())
    {
        Some(baked) => (
            "source",
            json!({ "pvc": { "namespace": baked.namespace, "name": baked.name } }),
        ),
        None => source_in(&desired.identity.namespace, image),
    }
}

/// Returns the name and value of the source field of a DataVolume in the namespace `own`.
pub fn source_in(own: &str, image: &Image) -> (&'static str, Value) {
    let namespace = image.namespace().unwrap_or(own);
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

/// Drops the tag if there is a digest, because a reference with both is rejected.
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
    fn digest_takes_precedence_over_tag() {
        assert_eq!(
            without_tag("r:5000/a/n:v1@sha256:ab"),
            "r:5000/a/n@sha256:ab"
        );
        assert_eq!(without_tag("r:5000/a/n@sha256:ab"), "r:5000/a/n@sha256:ab");
        assert_eq!(without_tag("r:5000/a/n:v1"), "r:5000/a/n:v1");
    }
}
