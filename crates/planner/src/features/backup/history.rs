//! The backups of one guest, and their retention.

use std::cmp::Reverse;

use guestcluster_api::backup::{
    BackupPhase, BackupPolicy, GuestClusterBackup, GuestClusterBackupStatus, Rehearsal,
};
use guestcluster_api::labels;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use super::{MANUAL, SCHEDULE};
use crate::model::desired::Identity;
use crate::model::resolved::ResolvedGuest;
use crate::model::version::minor_release;

const MAX_AGE_AT_UPGRADE: SignedDuration = SignedDuration::from_hours(6);

/// How many of the operator's failed backups stay for diagnosis.
const KEEP_FAILED: usize = 3;

/// Returns `schedule` or `upgrade` if the policy asked for the backup. Backups that started before
/// status recorded this have only the label.
pub fn trigger(backup: &GuestClusterBackup) -> Option<&str> {
    let recorded = backup.status.as_ref()?.trigger.as_ref();
    let trigger = recorded.or_else(|| backup.labels().get(labels::BACKUP_TRIGGER))?;
    (trigger != MANUAL).then_some(trigger)
}

/// Returns the `status.clusterUID` of the guest's backups.
pub fn history_uid(cluster: &ResolvedGuest) -> String {
    let status = cluster.status.as_ref();
    let own = status.and_then(|status| status.history_uid.clone());
    own.unwrap_or_else(|| Identity::of(cluster).uid)
}

/// Returns whether the guest has the CAs of one that ran before, but none of its data.
fn awaits_data(cluster: &ResolvedGuest) -> bool {
    cluster.status.as_ref().is_some_and(|status| {
        let restore = status.restore.as_ref();
        !status.initialised
            && (status.original_uid.is_some() || restore.is_some())
            && restore.is_none_or(|restore| restore.replaced_machines.is_empty())
    })
}

/// A backup that has started.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// The object.
    pub backup: &'a GuestClusterBackup,
    /// Its status.
    pub status: &'a GuestClusterBackupStatus,
    /// When it started.
    pub started: Timestamp,
}

impl Entry<'_> {
    pub(super) fn trigger(&self) -> Option<&str> {
        trigger(self.backup)
    }

    /// Returns whether the backup started after the last edit. Generations restart when a guest is
    /// taken back or restored, and do not change with a class revision.
    fn follows_spec_of(&self, cluster: &ResolvedGuest) -> bool {
        let since = cluster
            .class()
            .and_then(|class| class.effective_since.as_ref());
        self.status.cluster_generation == cluster.metadata.generation
            && since.is_none_or(|since| since.0 <= self.started)
            && cluster
                .creation_timestamp()
                .is_none_or(|created| created.0 <= self.started)
    }

    /// Returns whether an upgrade may rely on the backup. Retention may soon delete a scheduled one,
    /// an upgrade can wait for days after an earlier one, and each of its steps needs its own.
    pub(super) fn serves_upgrade(&self, cluster: &ResolvedGuest, now: Timestamp) -> bool {
        let ended = self.status.completion_time.as_ref();
        let running = cluster
            .status
            .as_ref()
            .and_then(|own| minor_release(own.version.as_ref()?));
        let saved = self
            .status
            .kubernetes_version
            .as_deref()
            .and_then(minor_release);
        self.follows_spec_of(cluster)
            && saved
                .zip(running)
                .is_none_or(|(saved, running)| saved == running)
            && self.trigger() != Some(SCHEDULE)
            && ended.is_none_or(|ended| now.duration_since(ended.0) < MAX_AGE_AT_UPGRADE)
    }

    /// Returns whether it has snapshots, and all are ready.
    fn has_volumes(&self) -> bool {
        let volumes = self.status.volumes.as_ref();
        volumes.is_some_and(|volumes| volumes.ready > 0 && volumes.total == Some(volumes.ready))
    }

    pub(super) fn is_usable(&self) -> bool {
        self.status.phase == BackupPhase::Completed && !self.backup.spec.expire
    }
}

/// A guest's backups, newest first, without those of earlier guests with the same name.
#[derive(Debug)]
pub struct History<'a>(Vec<Entry<'a>>);

impl<'a> History<'a> {
    /// Selects the guest's backups.
    pub fn of(cluster: &ResolvedGuest, backups: &[&'a GuestClusterBackup]) -> Self {
        if awaits_data(cluster) {
            return Self(Vec::new());
        }
        let uid = Some(history_uid(cluster));
        let entry = |&backup: &&'a GuestClusterBackup| {
            let status = backup
                .status
                .as_ref()
                .filter(|status| status.cluster_uid == uid)
                .filter(|_| backup.metadata.deletion_timestamp.is_none())?;
            Some(Entry {
                backup,
                status,
                started: status.start_time.as_ref()?.0,
            })
        };
        let mut entries: Vec<_> = backups.iter().rev().filter_map(entry).collect();
        entries.sort_by_key(|entry| Reverse(entry.started));
        Self(entries)
    }

    /// Selects the backups that used the policy's destination and key.
    pub(super) fn at(&self, policy: &BackupPolicy) -> Self {
        let is_current = |entry: &Entry<'_>| {
            entry.status.location.as_ref().is_some_and(|at| {
                let next = policy.location(&entry.backup.spec.cluster_name);
                at.destination == next.destination && at.key_secret == next.key_secret
            })
        };
        Self(self.entries().filter(is_current).collect())
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'a>> {
        self.0.iter().copied()
    }

    /// Returns the completed backups, newest first.
    pub fn completed(&self) -> impl Iterator<Item = Entry<'a>> {
        self.entries().filter(Entry::is_usable)
    }

    /// Returns the rehearsed backups, newest first.
    pub fn rehearsals(&self) -> impl Iterator<Item = (Entry<'a>, &'a Rehearsal)> {
        self.completed()
            .filter_map(|entry| Some((entry, entry.status.rehearsal.as_ref()?)))
    }

    /// Returns the newest backup that passed a rehearsal, and when it did.
    pub fn proven(&self) -> Option<(Entry<'a>, Timestamp)> {
        self.rehearsals()
            .find_map(|(entry, last)| Some((entry, last.last_pass_time.as_ref()?.0)))
    }

    /// Returns what retention deletes. A backup displaces none at another destination, and none
    /// at all if it is damaged. The newest one with all its volumes stays.
    pub(super) fn surplus(&self, policy: &BackupPolicy, takes_snapshots: bool) -> Vec<Entry<'a>> {
        let failed = self
            .entries()
            .filter(|entry| entry.status.phase == BackupPhase::Failed && entry.trigger().is_some());
        let mut surplus: Vec<_> = failed.skip(KEEP_FAILED).collect();
        let proven = self.proven().map(|(entry, _)| entry.backup.name_any());
        let whole = self
            .completed()
            .find(Entry::has_volumes)
            .filter(|_| takes_snapshots);
        let whole = whole.map(|entry| entry.backup.name_any());
        let mut kept = 0;
        for entry in self
            .completed()
            // Nobody looks after the built-in PVC, so the backups of upgrades must not fill it.
            .filter(|entry| {
                entry
                    .trigger()
                    .is_some_and(|own| own == SCHEDULE || policy.is_built_in())
            })
            .filter(|entry| {
                let next = policy.location(&entry.backup.spec.cluster_name);
                entry
                    .status
                    .location
                    .iter()
                    .any(|at| at.destination == next.destination)
            })
        {
            if kept < policy.keep.max(1) {
                kept += u32::from(
                    entry
                        .status
                        .rehearsal
                        .as_ref()
                        .is_none_or(|last| !last.damaged),
                );
            } else if ![&proven, &whole].contains(&&entry.backup.metadata.name) {
                surplus.push(entry);
            }
        }
        surplus
    }
}
