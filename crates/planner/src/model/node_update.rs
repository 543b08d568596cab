//! Changes to the labels and taints of a Node.

use std::collections::BTreeSet;

use guestcluster_api::spec::Taint;

use super::desired::Pool;

/// A change to one guest Node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeUpdate {
    /// Name of the Node.
    pub node: String,
    /// Keys of the labels to remove.
    pub remove_labels: Vec<String>,
    /// Taints to remove, whatever their value.
    pub remove_taints: Vec<Taint>,
    /// Taints to add, or to give a new value.
    pub set_taints: Vec<Taint>,
    /// New value of the `guestcluster.dev/from-pool` annotation.
    pub from_pool: String,
    /// Also make the Node schedulable.
    pub uncordon: bool,
}

impl NodeUpdate {
    /// Returns whether an existing taint is removed or overwritten.
    pub fn drops(&self, key: &str, effect: &str) -> bool {
        let mut changed = self.remove_taints.iter().chain(&self.set_taints);
        changed.any(|taint| taint.key == key && taint.effect == effect)
    }
}

/// Formats a taint as `key=value:effect`.
pub fn format_taint(taint: &Taint) -> String {
    let value = taint.value.as_deref().unwrap_or_default();
    format!("{}={value}:{}", taint.key, taint.effect)
}

/// Recognizes the conventional keys of taints that a CNI, CSI or cloud agent removes.
pub(crate) fn is_startup_taint(taint: &Taint) -> bool {
    ["not-ready", "uninitialized", "startup-taint"]
        .iter()
        .any(|part| taint.key.contains(part))
}

/// Returns the `guestcluster.dev/from-pool` annotation of an up-to-date worker.
pub(crate) fn from_pool(pool: &Pool) -> String {
    let taints = pool.node_taints.iter().map(format_taint);
    let entries: BTreeSet<_> = pool.node_labels.keys().cloned().chain(taints).collect();
    Vec::from_iter(entries).join(",")
}
