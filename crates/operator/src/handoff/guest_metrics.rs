//! Where each guest's metrics can be read.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::store::NamespacedName;

use crate::guest::client_cache::ClientKey;
use crate::mutex::lock;

/// The servers of one guest. All names are those of our machines, never the guest's choice.
#[derive(Clone, Debug)]
pub(crate) struct Targets {
    pub members: Vec<(String, ClientKey)>,
    pub api: Option<ClientKey>,
    pub nodes: Vec<String>,
}

/// Passes the targets from the GuestCluster controller. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct MetricTargets {
    guests: Arc<Mutex<BTreeMap<NamespacedName, Targets>>>,
    pub(crate) queue: Queue<NamespacedName>,
}

impl MetricTargets {
    /// Starts, updates or stops the readings of a guest. One that is due is taken now.
    pub fn set(&self, key: &NamespacedName, targets: Option<Targets>) {
        match targets {
            Some(targets) => lock(&self.guests).insert(key.clone(), targets),
            None => lock(&self.guests).remove(key),
        };
        self.queue.add(key.clone());
    }

    pub fn get(&self, key: &NamespacedName) -> Option<Targets> {
        lock(&self.guests).get(key).cloned()
    }
}
