//! Reads a guest's volumes and their snapshots, which carry only the guest's name.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_foreign::snapshot::VolumeSnapshot;
use guestcluster_planner::volumes::snapshots::Snapshot;
use guestcluster_shell::NamespacedName;
use guestcluster_shell::store::Store;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use crate::cache::stores::{Stores, cluster_of};
use crate::controllers::guest_cluster::observe::convert;
use crate::error::Error;
use crate::infra_api::InfraApi;

/// Returns the guest's objects whose label [`labels::DISK`] is `purpose`.
pub(crate) fn volumes<K: Resource, T>(
    store: &Store<K>,
    guest: &NamespacedName,
    purpose: &str,
    convert: impl Fn(&K) -> T,
) -> BTreeMap<String, T> {
    let mut objects = store.in_namespace(&guest.namespace);
    objects.retain(|object| {
        let label = object.labels().get(labels::DISK);
        label.is_some_and(|label| label == purpose)
            && cluster_of(object.as_ref()).as_ref() == Some(guest)
    });
    convert::by_name(&objects, convert)
}

/// Returns `None` if the kind is not served.
pub(crate) fn snapshots(
    stores: &Stores,
    guest: &NamespacedName,
) -> Option<BTreeMap<String, Snapshot>> {
    stores.snapshots.is_ready().then(|| {
        let of = |purpose| volumes(&stores.snapshots, guest, purpose, snapshot);
        [labels::DISK_VOLUME, labels::DISK_BACKUP]
            .into_iter()
            .flat_map(of)
            .collect()
    })
}

fn snapshot(object: &VolumeSnapshot) -> Snapshot {
    let annotation = |key| object.annotations().get(key).map_or("", String::as_str);
    let mut snapshot = Snapshot::default();
    snapshot.meta = convert::meta(object);
    snapshot
        .volume
        .push_str(object.claim_name().unwrap_or_default());
    snapshot.ready = object.is_ready();
    snapshot.error = object.error().map(|error| format!("{error:.600}"));
    snapshot.backup = object.labels().get(labels::BACKUP_FILE).cloned();
    snapshot.total = annotation(labels::BACKUP_VOLUMES)
        .parse()
        .unwrap_or_default();
    snapshot.claim = serde_json::from_str(annotation(labels::CLAIM)).unwrap_or_default();
    snapshot
}

/// Returns the spec of a PVC that can hold the data of the PVC `name`.
pub(crate) async fn claim_like(
    infra: InfraApi<'_>,
    namespace: &str,
    name: &str,
) -> Result<Value, Error> {
    let pvc: Option<PersistentVolumeClaim> = infra.read(namespace, name).await?;
    let pvc = json!(pvc.ok_or_else(|| Error::Gone(format!("PVC {name} no longer exists")))?);
    let spec = &pvc["spec"];
    // A provisioner may round the size up, and a snapshot needs all of it.
    let size = pvc.pointer("/status/capacity/storage");
    let size = size.unwrap_or(&spec["resources"]["requests"]["storage"]);
    Ok(json!({
        "storageClassName": spec["storageClassName"], "volumeMode": spec["volumeMode"],
        "accessModes": spec["accessModes"], "resources": { "requests": { "storage": size } },
    }))
}
