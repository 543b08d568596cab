//! Holds the results of backup storage checks.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_api::backup::BackupLocation;
use guestcluster_planner::features::backup::Storage;
use guestcluster_planner::features::backup::built_in::Wanted;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::clock::{Instant, monotonic};
use guestcluster_runtime::store::NamespacedName;
use kube::ResourceExt;

use crate::mutex::lock;

/// The last check of each guest's backup Secrets and PVC, which are not watched.
#[derive(Clone, Debug, Default)]
pub struct StorageChecks(Arc<Mutex<BTreeMap<NamespacedName, Check>>>);

#[derive(Debug)]
struct Check {
    location: BackupLocation,
    wanted: Option<Wanted>,
    time: Instant,
    result: Storage,
}

/// Returns the destination and key of a guest's next backup.
pub(crate) fn next_location(cluster: &ResolvedGuest) -> Option<BackupLocation> {
    Some(cluster.running.backups()?.location(&cluster.name_any()))
}

impl StorageChecks {
    /// Returns the result for the guest's current policy, unless it is older than `max_age`.
    pub(crate) fn get(&self, cluster: &ResolvedGuest, max_age: Duration) -> Option<Storage> {
        let (checks, location) = (lock(&self.0), next_location(cluster)?);
        let check = checks.get(&NamespacedName::of(cluster))?;
        let age = monotonic().saturating_duration_since(check.time);
        (check.location == location && age <= max_age).then(|| check.result.clone())
    }

    /// Returns what the built-in storage was last made to be.
    pub(crate) fn wanted(&self, guest: &NamespacedName) -> Option<Wanted> {
        lock(&self.0).get(guest)?.wanted.clone()
    }

    pub(crate) fn put(
        &self,
        guest: &NamespacedName,
        location: BackupLocation,
        wanted: Option<Wanted>,
        result: Storage,
    ) {
        let check = Check {
            location,
            wanted,
            time: monotonic(),
            result,
        };
        lock(&self.0).insert(guest.clone(), check);
    }

    pub(crate) fn forget(&self, guest: &NamespacedName) {
        lock(&self.0).remove(guest);
    }
}
