//! Finds a guest's backups and their Pods in the stores.

use std::sync::Arc;

use guestcluster_api::{GuestCluster, GuestClusterBackup, labels};
use guestcluster_planner::backup::{self, BackupState};
use guestcluster_shell::NamespacedName;
use guestcluster_shell::clock::now;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use super::stores::Stores;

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
    pub(crate) fn backup_state(&self, cluster: &GuestCluster) -> Option<BackupState> {
        cluster
            .spec
            .backup
            .as_ref()
            .filter(|_| self.backups.is_ready())?;
        let backups = self.backups_of(&NamespacedName::of(cluster));
        let backups: Vec<_> = backups.iter().map(AsRef::as_ref).collect();
        backup::state(cluster, &backups, now())
    }
}
