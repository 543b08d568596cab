//! Wakes the baking controller, and passes the progress of its bakes to guests.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_planner::fleet::baking::BakeKey;
use guestcluster_planner::model::action::Blocker;
use guestcluster_planner::model::baking::baked_specs;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::store::NamespacedName;

/// Every status write of a guest enqueues the controller.
const DEBOUNCE: Duration = Duration::from_millis(300);

/// The baking controller's queue, and what it reports to guests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bakes {
    pub queue: Queue<NamespacedName>,
    pub progress: Arc<Mutex<BTreeMap<BakeKey, Blocker>>>,
}

impl Bakes {
    pub(crate) fn enqueue(&self) {
        self.queue.add_after(key(), DEBOUNCE);
    }
}

/// Returns the queue's only key.
pub(crate) fn key() -> NamespacedName {
    NamespacedName::new("", "node-images")
}

/// Returns whether the guest, or its restore, needs or keeps a baked image of this version.
pub(crate) fn needs(cluster: &ResolvedGuest, version: &str) -> bool {
    let mut listed = cluster.status.iter().flat_map(|status| &status.node_images);
    baked_specs(cluster).any(|spec| spec.version == version)
        || listed.any(|image| image.version == version)
}

/// Returns whether the guest needs any baked image.
pub(crate) fn concerns(cluster: &ResolvedGuest) -> bool {
    baked_specs(cluster).next().is_some()
}
