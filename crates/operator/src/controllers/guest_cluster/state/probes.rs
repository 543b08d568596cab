//! Probe results that tolerate brief failures.

use std::time::Duration;

use guestcluster_planner::model::observed::{Etcd, Guest, Probe};
use guestcluster_runtime::clock::Instant;

/// Consecutive probe failures that are ignored.
pub const TOLERATED_FAILURES: u32 = 2;

/// The latest probe results of a guest.
#[derive(Debug, Default)]
pub struct Probes {
    /// The API server probe.
    pub guest: ProbeState<Guest>,
    /// The etcd probe.
    pub etcd: ProbeState<Etcd>,
    /// The external endpoint probe.
    pub endpoint: ProbeState<()>,
    /// etcd members responded, but none had a leader.
    pub quorum_lost: bool,
    /// Consecutive probes that found no leader.
    pub leaderless: u32,
    /// `kubeadm init` has finished.
    pub init_finished: bool,
    /// Time of the last probe.
    pub probed_at: Option<Instant>,
    /// How long it took.
    pub duration: Duration,
    /// How long the guest API probes take.
    pub latency: guestcluster_planner::model::latency::Latency,
    /// How long `/readyz` took in the last probe, if it passed.
    pub readyz: Option<Duration>,
}

impl Probes {
    /// Quorum counts as lost only after several probes, because members that have just started need a
    /// moment to elect a leader.
    pub(crate) fn record_leader(&mut self, is_missing: bool) {
        self.leaderless = if is_missing {
            self.leaderless.saturating_add(1)
        } else {
            0
        };
        self.quorum_lost = self.leaderless > TOLERATED_FAILURES;
    }

    /// Makes the next probe due if the last one began before `time`, and returns whether it did.
    pub(crate) fn expire_before(&mut self, time: Instant) -> bool {
        self.probed_at.take_if(|asked| *asked < time).is_some()
    }

    /// Returns whether any probe is masking a recent failure.
    pub fn is_unconfirmed(&self) -> bool {
        self.guest.is_unconfirmed() || self.etcd.is_unconfirmed() || self.endpoint.is_unconfirmed()
    }

    /// Returns whether any probe failed with no earlier result to mask that, as after a restart.
    pub(crate) fn has_unmasked_failure(&self) -> bool {
        self.guest.has_unmasked_failure()
            || self.etcd.has_unmasked_failure()
            || self.endpoint.has_unmasked_failure()
    }
}

/// A probe result that tolerates brief failures.
#[derive(Debug)]
pub struct ProbeState<T> {
    /// The effective result.
    pub answer: Probe<T>,
    /// Consecutive failures.
    pub failures: u32,
}

impl<T> Default for ProbeState<T> {
    fn default() -> Self {
        Self {
            answer: Probe::NotProbed,
            failures: 0,
        }
    }
}

impl<T> ProbeState<T> {
    /// Records a result. Up to two failures keep the previous result, so that a lost packet does
    /// not flap status.
    pub fn record(&mut self, result: Probe<T>) {
        let failed = matches!(result, Probe::Unreachable(_));
        self.failures = if failed {
            self.failures.saturating_add(1)
        } else {
            0
        };
        if !self.is_unconfirmed() {
            self.answer = result;
        }
    }

    /// Returns whether the effective result is masking a recent failure.
    pub fn is_unconfirmed(&self) -> bool {
        self.is_tolerated() && self.answer.known().is_some()
    }

    fn has_unmasked_failure(&self) -> bool {
        self.is_tolerated() && self.answer.known().is_none()
    }

    fn is_tolerated(&self) -> bool {
        (1..=TOLERATED_FAILURES).contains(&self.failures)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_result_until_third_failure() {
        let mut probe = ProbeState::default();
        probe.record(Probe::Known("here"));
        for _ in 0..TOLERATED_FAILURES {
            probe.record(Probe::Unreachable("lost".to_owned()));
            assert!(probe.is_unconfirmed());
            assert_eq!(probe.answer, Probe::Known("here"));
        }
        probe.record(Probe::Unreachable("lost".to_owned()));
        assert!(!probe.is_unconfirmed());
        assert_eq!(probe.answer, Probe::Unreachable("lost".to_owned()));
        probe.record(Probe::Known("back"));
        assert_eq!((probe.answer, probe.failures), (Probe::Known("back"), 0));
    }

    #[test]
    fn an_election_is_no_quorum_loss() {
        let mut probes = Probes::default();
        let lost = [true, false, true, true, true, false].map(|is_missing| {
            probes.record_leader(is_missing);
            probes.quorum_lost
        });
        assert_eq!(lost, [false, false, false, false, true, false]);
    }

    #[test]
    fn first_failure_counts_without_previous_result() {
        let mut probe = ProbeState::<()>::default();
        probe.record(Probe::Unreachable("not yet".to_owned()));
        assert_eq!(probe.answer, Probe::Unreachable("not yet".to_owned()));
    }
}
