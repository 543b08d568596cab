//! The backups of one guest, and their retention.

use std::cmp::Reverse;

use guestcluster_api::backup::{BackupPhase, GuestClusterBackupStatus, Rehearsal};
use guestcluster_api::{GuestCluster, GuestClusterBackup, labels};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::SCHEDULE;
use crate::desired::Identity;

/// How many of the operator's failed backups stay for diagnosis.
const KEEP_FAILED: usize = 3;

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
        self.backup
            .labels()
            .get(labels::BACKUP_TRIGGER)
            .map(String::as_str)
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
    pub fn of(cluster: &GuestCluster, backups: &[&'a GuestClusterBackup]) -> Self {
        let uid = Some(Identity::of(cluster).uid);
        let entry = |&backup: &&'a GuestClusterBackup| {
            let status = backup
                .status
                .as_ref()
                .filter(|status| status.cluster_uid == uid)?;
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

    /// Returns the newest backup that passed its rehearsal.
    pub fn proven(&self) -> Option<(Entry<'a>, &'a Rehearsal)> {
        self.rehearsals().find(|(_, rehearsal)| rehearsal.passed)
    }

    /// Returns what retention deletes. A backup that failed its rehearsal displaces no older one.
    pub(super) fn surplus(&self, keep: u32) -> Vec<Entry<'a>> {
        let failed = self
            .entries()
            .filter(|entry| entry.status.phase == BackupPhase::Failed && entry.trigger().is_some());
        let mut surplus: Vec<_> = failed.skip(KEEP_FAILED).collect();
        let proven = self.proven().map(|(entry, _)| entry.backup.name_any());
        let mut kept = 0;
        for entry in self
            .completed()
            .filter(|entry| entry.trigger() == Some(SCHEDULE))
        {
            if kept < keep.max(1) {
                kept += u32::from(
                    entry
                        .status
                        .rehearsal
                        .as_ref()
                        .is_none_or(|last| last.passed),
                );
            } else if entry.backup.metadata.name != proven {
                surplus.push(entry);
            }
        }
        surplus
    }
}
