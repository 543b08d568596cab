//! What is known of a Cluster besides what is watched. Nothing here must survive a restart.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use guestcluster_bridge::serve::{Action, Guest};
use guestcluster_planner::observed::Probe;
use guestcluster_shell::NamespacedName;
use guestcluster_shell::clock::Instant;

use super::lookups::Lookups;

/// Since when words wait to be told of a machine, or, without a name, of the cluster itself.
pub type Untold = BTreeMap<Option<String>, Instant>;

/// What is known of one Cluster.
#[derive(Debug, Default)]
pub struct Memory {
    /// What its guest said, and when.
    pub guest: Option<(Instant, Probe<Guest>)>,
    /// Evictions that were refused, by UID of the Pod: when, and why.
    pub refusals: BTreeMap<String, (Instant, String)>,
    /// Words that wait to be told.
    pub untold: Untold,
    /// What was done in the last visit.
    pub done: Vec<Action>,
    /// Why a virtual machine could last not be made or deleted, or its first-boot document not be made, by its
    /// name, and when; by no name what was said against the Service.
    pub refused: BTreeMap<String, (Instant, String)>,
    /// When and why the user-data Secret of an existing VM could not be restored, by machine.
    pub restore_refused: BTreeMap<String, (Instant, String)>,
    /// Cached reads, by machine.
    pub lookups: BTreeMap<String, Lookups>,
}

/// What is known of all Clusters.
#[derive(Debug, Default)]
pub struct Memories(Mutex<BTreeMap<NamespacedName, Memory>>);

impl Memories {
    /// Takes what is known of a Cluster, which is visited by one at a time.
    pub fn take(&self, key: &NamespacedName) -> Memory {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.remove(key).unwrap_or_default()
    }

    /// Puts it back.
    pub fn put(&self, key: &NamespacedName, memory: Memory) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.insert(key.clone(), memory);
    }
}
