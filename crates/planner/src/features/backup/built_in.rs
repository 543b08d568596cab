//! The PVC and the key of backups without a destination.
//!
//! The GuestCluster owns both, so they go with it. Someone who takes a backup by hand may be about to
//! delete the guest and recreate it, so that releases them. They never get an owner again, because a
//! file outlives its GuestClusterBackup.

use guestcluster_api::backup::{
    BackupLocation, BackupPhase, BackupPolicy, GuestClusterBackup, IDENTITY_KEY,
};
use guestcluster_api::{labels, names};
use kube::ResourceExt;
use serde_json::{Value, json};

use super::history::trigger;
use super::policy::has_started;
use super::storage::{Claim, Storage};
use super::{Input, phase};
use crate::manifests;
use crate::model::desired::Identity;
use crate::model::resolved::ResolvedGuest;

/// A PVC that was enlarged is left as it is.
const SIZE: &str = "5Gi";

/// What the two objects should be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// They are created if they are missing.
    pub must_exist: bool,
    /// They must have no owner.
    pub is_released: bool,
}

/// Returns `None` if neither the policy nor a backup uses them.
pub fn wanted(input: &Input<'_>) -> Option<Wanted> {
    let stored = || input.backups.iter().filter(|backup| uses(backup));
    let policy = input.cluster.and_then(|cluster| cluster.running.backups());
    let is_destination = policy.is_some_and(BackupPolicy::is_built_in);
    if !is_destination && stored().next().is_none() {
        return None;
    }
    let is_manual = |backup| trigger(backup).is_none() && phase(backup) != BackupPhase::Failed;
    let cluster = input.cluster.filter(|cluster| !cluster.running.paused);
    let live = cluster.filter(|cluster| cluster.metadata.deletion_timestamp.is_none());
    // Until then, the machines come first in a quota.
    let is_due = |cluster| !input.backups.is_empty() || has_started(cluster, input.now);
    Some(Wanted {
        must_exist: is_destination && live.is_some_and(is_due),
        is_released: cluster.is_some() && stored().any(|backup| is_manual(backup)),
    })
}

fn uses(backup: &GuestClusterBackup) -> bool {
    let own = BackupLocation::built_in(&backup.spec.cluster_name).destination;
    let location = backup.status.as_ref().and_then(|own| own.location.as_ref());
    location.is_some_and(|location| location.destination == own)
}

/// Returns whether the backup has ended, and its PVC has been deleted since.
pub(super) fn is_lost(input: &Input<'_>, backup: &GuestClusterBackup, storage: &Storage) -> bool {
    let ended = backup.status.as_ref().filter(|_| uses(backup));
    let Some(ended) = ended.and_then(|status| status.completion_time.as_ref()) else {
        return false;
    };
    match storage.built_in {
        Claim::Unknown => false,
        // Without the failed one, a guest would try again at once.
        Claim::Gone => phase(backup) == BackupPhase::Completed || input.cluster.is_none(),
        Claim::Since(created) => ended.0 < created,
    }
}

fn metadata(cluster: &ResolvedGuest, wanted: &Wanted) -> Value {
    let name = cluster.name_any();
    let owner = (!wanted.is_released).then(|| manifests::owner(&Identity::of(cluster)));
    json!({
        "name": names::backup_storage(&name),
        "labels": { labels::BACKUP_STORAGE: "true", labels::BACKUP_OF: name },
        "ownerReferences": Vec::from_iter(owner),
    })
}

/// Renders the PVC with the class of a control-plane machine's root disk, which is known to work.
/// The site's default for VMs does not apply to a plain PVC.
pub fn claim(cluster: &ResolvedGuest, wanted: &Wanted, class_in_use: Option<&str>) -> Value {
    let disk = &cluster.running.control_plane.machine.root_disk;
    let class = disk.storage_class_name.as_deref().or(class_in_use);
    json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata(cluster, wanted),
        "spec": {
            "accessModes": ["ReadWriteOnce"], "volumeMode": "Filesystem", "storageClassName": class,
            "resources": { "requests": { "storage": SIZE } },
        },
    })
}

/// Renders the Secret with this age identity.
pub fn key(cluster: &ResolvedGuest, wanted: &Wanted, identity: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": metadata(cluster, wanted),
        "stringData": { IDENTITY_KEY: identity },
    })
}
