//! etcd maintenance operations.

use crate::model::observed::EtcdAlarm;

/// An etcd maintenance operation. Compaction and defragmentation continue in the background.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EtcdOperation {
    /// Discard the history before this revision.
    Compact(u64),
    /// Shrink the database file of this machine's member, which serves no requests meanwhile.
    Defragment(String),
    /// Clear an alarm.
    Disarm(EtcdAlarm),
}

impl std::fmt::Display for EtcdOperation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Compact(revision) => write!(f, "etcd compaction to revision {revision}"),
            Self::Defragment(machine) => write!(f, "defragmentation of etcd member {machine}"),
            Self::Disarm(EtcdAlarm { member, kind }) => {
                write!(f, "{} alarm of etcd member {member:x}", kind.as_str())
            }
        }
    }
}
