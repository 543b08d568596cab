//! Whether an upgrade waits for a backup, and which VolumeSnapshots belong to one.

use std::collections::BTreeMap;

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;

use super::Context;
use crate::model::action::Blocker;
use crate::model::desired::{Desired, Pool};
use crate::model::digest::digest;
use crate::model::observed::Observed;
use crate::model::volumes::snapshots::Snapshot;

/// Returns the wait of an upgrade from this version.
pub(crate) fn before_upgrade(
    desired: &Desired,
    observed: &Observed,
    from: &str,
) -> Option<Blocker> {
    let is_backed_up = observed.backups.iter().any(|state| state.serves_upgrade);
    let message = format!(
        "The upgrade from {from} is waiting for a backup: see the BackupHealthy condition, or \
         set spec.backup.beforeUpgrade to false"
    );
    (desired.backup.as_ref()?.before_upgrade && !is_backed_up)
        .then(|| Blocker::wait(Reason::AwaitingBackup, message))
}

/// Without a stored revision, an upgrade is in force at once. Its first machine waits instead.
pub(crate) fn creation_blocker(context: &Context<'_>, pool: &Pool) -> Option<Blocker> {
    let from = context.old_control_plane_version?;
    let mut machines = context.active_machines(&pool.name).into_iter();
    let has_begun = machines.any(|machine| context.matches_template(machine) == Some(true));
    before_upgrade(context.desired, context.observed, from)
        .filter(|_| pool.role == Role::ControlPlane && context.initialised && !has_begun)
}

/// Returns the value of [`labels::BACKUP_FILE`](guestcluster_api::labels::BACKUP_FILE) for a file.
pub fn key(file: &str) -> String {
    digest(file, 16)
}

/// Returns the snapshots of a backup's file.
pub fn of_file<'a>(
    snapshots: &'a BTreeMap<String, Snapshot>,
    file: &str,
) -> Vec<(&'a String, &'a Snapshot)> {
    let key = Some(key(file));
    let all = snapshots.iter();
    all.filter(|(_, snapshot)| snapshot.backup == key && !snapshot.meta.deleting)
        .collect()
}

/// Returns how many snapshots were taken. They differ if a volume was deleted between two attempts.
pub(crate) fn expected(found: &[(&String, &Snapshot)]) -> u32 {
    let totals = found.iter().map(|(_, snapshot)| snapshot.total);
    totals.min().unwrap_or_default()
}
