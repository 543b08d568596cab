//! Finds a guest's backups and their Pods in the stores.

use std::sync::Arc;
use std::time::Duration;

use guestcluster_api::backup::{FILE_ANNOTATION, GuestClusterBackup, VELERO_RESTORE};
use guestcluster_api::labels;
use guestcluster_planner::features::backup;
use guestcluster_planner::model::backup::BackupState;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use kube::core::ObjectMeta;

use crate::cache::stores::Stores;

/// The limit of `status.location.file`.
const MAX_FILE_BYTES: usize = 500;

/// Keeps only the metadata that decisions read, because a tenant can fill the rest.
pub(crate) fn slim(backup: &mut GuestClusterBackup) {
    let mut meta = std::mem::take(&mut backup.metadata);
    let mut kept = meta.labels.take().unwrap_or_default();
    kept.retain(|key, _| key == labels::BACKUP_TRIGGER || key == VELERO_RESTORE);
    let file = meta
        .annotations
        .as_mut()
        .and_then(|all| all.remove_entry(FILE_ANNOTATION))
        .filter(|(_, file)| file.len() <= MAX_FILE_BYTES);
    backup.metadata = ObjectMeta {
        name: meta.name,
        namespace: meta.namespace,
        uid: meta.uid,
        resource_version: meta.resource_version,
        generation: meta.generation,
        creation_timestamp: meta.creation_timestamp,
        deletion_timestamp: meta.deletion_timestamp,
        labels: (!kept.is_empty()).then_some(kept),
        annotations: file.map(|file| [file].into()),
        // Only their presence matters.
        finalizers: meta.finalizers.map(|_| vec![String::new()]),
        owner_references: meta
            .owner_references
            .map(|_| vec![OwnerReference::default()]),
        ..ObjectMeta::default()
    };
}

pub(crate) fn guest_of(backup: &GuestClusterBackup) -> NamespacedName {
    NamespacedName::new(
        &backup.namespace().unwrap_or_default(),
        &backup.spec.cluster_name,
    )
}

pub(crate) fn guest_of_pod(pod: &Pod) -> Option<NamespacedName> {
    Some(NamespacedName::new(
        &pod.namespace()?,
        pod.labels().get(labels::BACKUP_OF)?,
    ))
}

impl Stores {
    /// Returns the backups that name a guest, oldest first.
    pub(crate) fn backups_of(&self, guest: &NamespacedName) -> Vec<Arc<GuestClusterBackup>> {
        let mut backups = self.backups.in_namespace(&guest.namespace);
        backups.retain(|backup| *backup.spec.cluster_name == *guest.name);
        backups.sort_by_cached_key(|backup| (backup.creation_timestamp(), backup.name_any()));
        backups
    }

    /// Returns `None` without `spec.backup`, or until the backups are listed.
    pub(crate) fn backup_state(&self, cluster: &ResolvedGuest) -> Option<BackupState> {
        cluster
            .running
            .backups()
            .filter(|_| self.backups.is_ready())?;
        let backups = self.backups_of(&NamespacedName::of(cluster));
        let backups: Vec<_> = backups.iter().map(AsRef::as_ref).collect();
        let storage = self.backup_storage.get(cluster, Duration::MAX);
        backup::state(cluster, &backups, storage.as_ref(), now())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn cached_size_does_not_depend_on_metadata() {
        let cached = |count: usize| {
            let names: Vec<_> = (0..count).map(|n| format!("example.com/k{n}")).collect();
            let mut map: BTreeMap<_, _> = names.iter().map(|name| (&**name, "value")).collect();
            map.insert(labels::BACKUP_TRIGGER, "schedule");
            map.extend([(VELERO_RESTORE, "r"), (FILE_ANNOTATION, "f")]);
            let owner = json!({ "apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "u" });
            let metadata = json!({
                "name": "b", "labels": map, "annotations": map, "finalizers": names,
                "ownerReferences": vec![owner; count],
            });
            let mut backup =
                from_value(json!({ "metadata": metadata, "spec": { "clusterName": "g" } }))
                    .unwrap();
            slim(&mut backup);
            backup
        };
        assert_eq!(cached(5000), cached(1));
        assert_eq!(cached(1).labels()[labels::BACKUP_TRIGGER], "schedule");
        assert_eq!(cached(1).labels()[VELERO_RESTORE], "r");
        assert_eq!(cached(1).annotations()[FILE_ANNOTATION], "f");
        assert!(!cached(1).finalizers().is_empty() && !cached(1).owner_references().is_empty());
    }
}
