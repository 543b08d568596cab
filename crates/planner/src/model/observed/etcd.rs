//! etcd alarms, database sizes and maintenance history.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::jiff::Timestamp;

use crate::model::keys::Keys;

/// An active alarm. It affects all members, and outlives both its cause and its member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EtcdAlarm {
    /// ID of the member, or 0 if etcd could not tell which member is corrupt.
    pub member: u64,
    /// Type.
    pub kind: AlarmKind,
}

/// The type of an etcd alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlarmKind {
    /// A database reached its quota. Only reads and deletes succeed.
    NoSpace,
    /// The members' data differs.
    Corrupt,
}

impl AlarmKind {
    /// All types.
    pub const ALL: [Self; 2] = [Self::NoSpace, Self::Corrupt];

    /// Returns etcd's name for the alarm.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NoSpace => "NOSPACE",
            Self::Corrupt => "CORRUPT",
        }
    }
}

/// The size of a member's database, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EtcdDatabase {
    /// File size, which counts against the quota.
    pub size: u64,
    /// File size without free pages.
    pub in_use: u64,
    /// `None` if the quota is disabled.
    pub quota: Option<u64>,
}

impl EtcdDatabase {
    /// Returns whether the file is larger than `percent` of the quota.
    pub(crate) fn exceeds(self, percent: u64) -> bool {
        self.quota
            .is_some_and(|quota| self.size > quota / 100 * percent)
    }
}

/// The compactions and defragmentations that this operator process has attempted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdMaintenance {
    /// An operation is in progress.
    pub running: bool,
    /// When the last compaction ended, and its revision, or 0 if it failed.
    pub compacted: Option<(Timestamp, u64)>,
    /// When the last defragmentation ended, by machine.
    pub defragmented: BTreeMap<String, Timestamp>,
    /// Machines whose last defragmentation failed.
    pub failed: BTreeSet<String>,
    /// The last complete rewrite of the guest's Secrets.
    pub rewritten: Option<Rewrite>,
}

impl EtcdMaintenance {
    /// Returns whether the member's database has lost what the last compaction freed.
    pub(crate) fn is_defragmented(&self, machine: &str) -> bool {
        self.defragmented.get(machine).copied() >= self.compacted.map(|(at, _)| at)
            && !self.failed.contains(machine)
    }
}

/// A rewrite of all Secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Rewrite {
    /// The keys that it used.
    pub keys: Keys,
    /// The ID of the last restore before it. A later one brings back what it has replaced.
    pub restore: Option<u32>,
    /// From this revision of etcd on, each Secret has those keys.
    pub revision: u64,
}
