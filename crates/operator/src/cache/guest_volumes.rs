//! Reads a guest's volumes and their snapshots, which carry only the guest's name.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_external_apis::snapshot::VolumeSnapshot;
use guestcluster_planner::model::volumes::ReclaimPolicy;
use guestcluster_planner::model::volumes::snapshots::Snapshot;
use guestcluster_runtime::store::{NamespacedName, Store};
use kube::{Resource, ResourceExt};

use crate::cache::convert;
use crate::cache::stores::{Stores, cluster_of};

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

/// Returns the reclaim policies that are recorded on the guest's volumes, copies and snapshots.
pub(crate) fn recorded_policies(
    stores: &Stores,
    guest: &NamespacedName,
) -> BTreeMap<String, ReclaimPolicy> {
    let all = [
        volumes(&stores.disks, guest, labels::DISK_VOLUME, policy),
        volumes(&stores.disks, guest, labels::DISK_COPY, policy),
        volumes(&stores.snapshots, guest, labels::DISK_VOLUME, policy),
    ];
    let all = all.into_iter().flatten();
    all.filter_map(|(name, policy)| Some((name, policy?)))
        .collect()
}

fn policy(object: &impl Resource) -> Option<ReclaimPolicy> {
    let text = object.annotations().get(labels::RECLAIM_POLICY)?;
    Some(ReclaimPolicy::parse(text))
}

fn snapshot(object: &VolumeSnapshot) -> Snapshot {
    let annotation = |key| object.annotations().get(key).map_or("", String::as_str);
    Snapshot {
        meta: convert::meta(object),
        volume: object.claim_name().unwrap_or_default().to_owned(),
        ready: object.is_ready(),
        error: object.error().map(|error| format!("{error:.600}")),
        backup: object.labels().get(labels::BACKUP_FILE).cloned(),
        total: annotation(labels::BACKUP_VOLUMES)
            .parse()
            .unwrap_or_default(),
        claim: serde_json::from_str(annotation(labels::CLAIM)).unwrap_or_default(),
    }
}
