//! Simulates how the status of a worker's Node lags behind its kubelet.
//!
//! A kubelet writes the status when it starts, and then only renews its Lease. The Node keeps that
//! status, also across a restart, until the Lease has been silent for the grace period.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::World;

/// The default of kube-controller-manager's `--node-monitor-grace-period`.
const GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(50);
/// From the power-on of a machine that has booted before until its kubelet runs.
const RESTART_TIME: SignedDuration = SignedDuration::from_secs(12);

#[derive(Clone, Debug, Default)]
pub(super) struct Kubelets {
    /// When each worker's kubelet starts, or has started.
    starts: BTreeMap<String, Timestamp>,
    /// Since when the node controller has missed the Lease of a Ready Node.
    silent: BTreeMap<String, Timestamp>,
}

impl World {
    pub(super) fn start_kubelet(&mut self, name: &str, is_restart: bool) {
        let start = self.now + RESTART_TIME * i32::from(is_restart);
        self.kubelets.starts.insert(name.to_owned(), start);
    }

    pub(super) fn kubelet_runs(&self, name: &str) -> bool {
        self.powered(name) && self.kubelets.starts.get(name) <= Some(&self.now)
    }

    /// Whether the Node's status is from the machine's current boot.
    pub(super) fn has_reported(&self, name: &str) -> bool {
        let node = self.guest.nodes.get(name);
        node.is_some_and(|node| node.last_heartbeat.as_ref() >= self.kubelets.starts.get(name))
    }

    /// A node controller that starts gives every Node the whole grace period.
    pub(super) fn stop_node_controller(&mut self) {
        self.kubelets.silent.clear();
    }

    pub(super) fn update_worker_node(&mut self, name: &str, is_healthy: bool) {
        let (runs, now) = (self.kubelet_runs(name), self.now);
        let has_reported = self.has_reported(name);
        let Some(node) = self.guest.nodes.get_mut(name) else {
            return;
        };
        if runs {
            node.ready = is_healthy;
            if !has_reported {
                node.last_heartbeat = Some(now);
            }
        } else if node.ready {
            let since = self.kubelets.silent.entry(name.to_owned()).or_insert(now);
            node.ready = now.duration_since(*since) < GRACE_PERIOD;
        }
        if runs || !node.ready {
            self.kubelets.silent.remove(name);
        }
    }

    /// Hashes the timers that are running.
    pub(super) fn write_kubelets(&self, hasher: &mut impl Hasher) {
        let starting = self
            .kubelets
            .starts
            .iter()
            .filter(|(_, at)| **at > self.now);
        for (name, time) in starting.chain(&self.kubelets.silent) {
            if self.has_node(name) {
                (name, self.now.duration_since(*time)).hash(hasher);
            }
        }
    }
}
