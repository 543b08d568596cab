//! In-memory state of each Cluster. It is safe to lose on restart.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use guestcluster_cluster_api::serve::action::Action;
use guestcluster_cluster_api::serve::observed::Guest;
use guestcluster_planner::model::observed::Probe;
use guestcluster_runtime::clock::Instant;
use guestcluster_runtime::store::NamespacedName;

use super::lookups::Lookups;
use crate::mutex::lock;
use crate::timing::DENIAL_TTL;
use crate::writes::failed_writes::FailedWrites;

/// When each status write was first postponed, by machine. `None` is the KubevirtCluster.
pub type PendingStatus = BTreeMap<Option<String>, Instant>;

#[derive(Debug, Default)]
pub struct ClusterState {
    /// The last guest probe.
    pub guest: Option<(Instant, Probe<Guest>)>,
    /// Time and reason, by Pod UID.
    pub denied_evictions: BTreeMap<String, (Instant, String)>,
    pub pending_status: PendingStatus,
    pub last_actions: Vec<Action>,
    /// The last rejected VM or user-data write, by machine. The empty key is the Service.
    pub rejections: BTreeMap<String, (Instant, String)>,
    /// When and why the user-data Secret of an existing VM could not be restored, by machine.
    pub restore_rejections: BTreeMap<String, (Instant, String)>,
    /// All other writes that failed.
    pub failed_writes: FailedWrites,
    /// Cached reads, by machine.
    pub lookups: BTreeMap<String, Lookups>,
    /// When the last slow write to the guest ended.
    slow_write: Option<Instant>,
}

/// A write to the guest that takes this long has met a webhook.
const SLOW_WRITE: Duration = Duration::from_secs(5);

impl ClusterState {
    pub fn record_guest_write(&mut self, started: Instant, now: Instant) {
        if now >= started + SLOW_WRITE {
            self.slow_write = Some(now);
        }
    }

    /// Returns how long an action must wait. A slow write ends its plan, whose probe is then old. The
    /// guest's writes pause, so that the next plan gets to its other actions.
    pub fn delay(&self, action: &Action, planned: Instant, now: Instant) -> Option<Duration> {
        let ended = self.slow_write?;
        if ended > planned {
            return Some(Duration::ZERO);
        }
        let is_in_guest = matches!(
            action,
            Action::SetNodeProviderId { .. } | Action::SetDrain { .. } | Action::Evict { .. }
        );
        (ended + SLOW_WRITE)
            .checked_duration_since(now)
            .filter(|_| is_in_guest)
    }

    /// Drops old eviction denials, and the rejections of machines that no longer exist.
    pub fn expire(&mut self, exists: impl Fn(&str) -> bool, now: Instant) {
        self.denied_evictions
            .retain(|_, (at, _)| now.saturating_duration_since(*at) < DENIAL_TTL);
        self.rejections
            .retain(|name, _| name.is_empty() || exists(name));
        self.restore_rejections.retain(|name, _| exists(name));
    }
}

#[derive(Debug, Default)]
pub struct ClusterStates(Mutex<BTreeMap<NamespacedName, ClusterState>>);

impl ClusterStates {
    /// Takes a Cluster's state for the duration of one reconcile.
    pub fn take(&self, key: &NamespacedName) -> ClusterState {
        lock(&self.0).remove(key).unwrap_or_default()
    }

    pub fn put(&self, key: &NamespacedName, state: ClusterState) {
        lock(&self.0).insert(key.clone(), state);
    }
}

#[cfg(test)]
mod tests {
    use guestcluster_runtime::clock::monotonic;

    use super::*;

    #[test]
    fn forgets_old_denials_and_deleted_machines() {
        let (mut state, now) = (ClusterState::default(), monotonic());
        let entry = |name: &str, at| (name.to_owned(), (at, "denied".to_owned()));
        state
            .denied_evictions
            .extend([entry("old", now), entry("new", now + DENIAL_TTL)]);
        state
            .rejections
            .extend(["", "gone", "kept"].map(|name| entry(name, now)));
        state.expire(|name| name == "kept", now + DENIAL_TTL);
        assert!(state.denied_evictions.keys().eq(["new"]));
        assert!(state.rejections.keys().eq(["", "kept"]));
    }

    #[test]
    fn a_slow_write_ends_its_plan_and_lets_the_next_one_go_first() {
        let (mut state, start) = (
            ClusterState::default(),
            guestcluster_runtime::clock::monotonic(),
        );
        let at = |seconds| start + Duration::from_secs(seconds);
        let (node, uid) = (String::new(), String::new());
        let (write, other) = (
            Action::SetDrain {
                node,
                uid,
                since: None,
            },
            Action::ForgetZones,
        );
        state.record_guest_write(at(0), at(1));
        assert_eq!(state.delay(&write, at(0), at(1)), None);
        state.record_guest_write(at(1), at(31));
        assert_eq!(state.delay(&other, at(0), at(31)), Some(Duration::ZERO));
        assert_eq!(state.delay(&other, at(32), at(32)), None);
        assert!(state.delay(&write, at(32), at(32)).is_some());
        assert_eq!(state.delay(&write, at(40), at(40)), None);
    }
}
