//! The pure decision logic of leader election.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;

use super::Candidate;
use crate::clock::Instant;

/// The lease as we last read or wrote it.
#[derive(Clone, Debug)]
pub struct ObservedLease {
    /// The Lease, if it exists.
    pub lease: Option<Lease>,
    /// When we first observed this version. The holder wrote it earlier, so it is safe to count the
    /// expiry from here.
    pub since: Instant,
}

impl ObservedLease {
    /// Records a read at `now`. Keeps `since` if the version is unchanged, or if we still hold the
    /// Lease, because only our own successful writes extend it.
    #[must_use]
    pub fn update(self, lease: Option<Lease>, now: Instant, me: &Candidate) -> Self {
        let arrived = Self { lease, since: now };
        let stays_ours = self.is_held_by(me) && arrived.is_held_by(me);
        if stays_ours || arrived.lease.is_some() && self.version() == arrived.version() {
            Self {
                since: self.since,
                ..arrived
            }
        } else {
            arrived
        }
    }

    /// Returns true if `me` is the holder.
    pub(crate) fn is_held_by(&self, me: &Candidate) -> bool {
        self.holder() == Some(&me.identity)
    }

    fn version(&self) -> Option<&str> {
        self.lease.as_ref()?.metadata.resource_version.as_deref()
    }

    /// Returns the holder. A released Lease has none.
    pub fn holder(&self) -> Option<&str> {
        let spec = self.lease.as_ref()?.spec.as_ref()?;
        spec.holder_identity
            .as_deref()
            .filter(|holder| !holder.is_empty())
    }

    /// Returns the Lease's duration, falling back to ours.
    fn duration(&self, me: &Candidate) -> Duration {
        let seconds = self
            .lease
            .as_ref()
            .and_then(|lease| lease.spec.as_ref()?.lease_duration_seconds)
            .and_then(|seconds| u64::try_from(seconds).ok());
        seconds.map_or(me.timing.duration, Duration::from_secs)
    }
}

/// A candidate's next action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseAction {
    /// Create the missing Lease as its holder.
    Create,
    /// Acquire a released or expired Lease.
    Take,
    /// Renew our Lease.
    Renew,
    /// Wait until this time.
    Wait(Instant),
    /// Release our Lease on shutdown.
    Release,
}

/// Decides the next action of `me`.
pub fn next(
    now: Instant,
    observed: &ObservedLease,
    me: &Candidate,
    shutting_down: bool,
) -> LeaseAction {
    let next_poll = now + me.timing.retry;
    match observed.holder() {
        Some(_) if observed.is_held_by(me) => {
            let due = observed.since + me.timing.retry;
            if shutting_down {
                LeaseAction::Release
            } else if now >= due {
                LeaseAction::Renew
            } else {
                LeaseAction::Wait(due)
            }
        }
        _ if shutting_down => LeaseAction::Wait(next_poll),
        Some(_) => {
            let expires = observed.since + observed.duration(me);
            // Keep polling, to notice renewals.
            if now >= expires {
                LeaseAction::Take
            } else {
                LeaseAction::Wait(expires.min(next_poll))
            }
        }
        None if observed.lease.is_none() => LeaseAction::Create,
        None => LeaseAction::Take,
    }
}

/// Returns the Lease to write for an action, preserving unrelated fields.
pub(super) fn updated_lease(
    observed: &ObservedLease,
    me: &Candidate,
    step: LeaseAction,
    wall: Timestamp,
) -> Lease {
    let mut lease = observed.lease.clone().unwrap_or_default();
    let before = lease.spec.take().unwrap_or_default();
    lease.spec = Some(match step {
        LeaseAction::Release => LeaseSpec {
            holder_identity: Some(String::new()),
            lease_duration_seconds: Some(1),
            renew_time: Some(MicroTime(wall)),
            ..before
        },
        LeaseAction::Create | LeaseAction::Take => LeaseSpec {
            holder_identity: Some(me.identity.clone()),
            lease_duration_seconds: Some(whole_seconds(me.timing.duration)),
            acquire_time: Some(MicroTime(wall)),
            renew_time: Some(MicroTime(wall)),
            lease_transitions: Some(match step {
                LeaseAction::Create => 0,
                _ => before
                    .lease_transitions
                    .unwrap_or_default()
                    .saturating_add(1),
            }),
            ..before
        },
        LeaseAction::Renew | LeaseAction::Wait(_) => LeaseSpec {
            lease_duration_seconds: Some(whole_seconds(me.timing.duration)),
            renew_time: Some(MicroTime(wall)),
            ..before
        },
    });
    lease
}

/// Rounds up, so that standbys never wait less than we assume.
fn whole_seconds(duration: Duration) -> i32 {
    let up = u64::from(duration.subsec_nanos() > 0);
    i32::try_from(duration.as_secs().saturating_add(up)).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use kube::api::ObjectMeta;
    use rstest::rstest;

    use super::*;
    use crate::clock::monotonic;
    use crate::lease::Timing;

    fn me() -> Candidate {
        Candidate {
            identity: "me".to_owned(),
            timing: Timing::default(),
        }
    }

    fn lease(holder: &str, seconds: i32, version: &str) -> Lease {
        Lease {
            metadata: ObjectMeta {
                resource_version: Some(version.to_owned()),
                ..ObjectMeta::default()
            },
            spec: Some(LeaseSpec {
                holder_identity: Some(holder.to_owned()),
                lease_duration_seconds: Some(seconds),
                ..LeaseSpec::default()
            }),
        }
    }

    #[derive(Debug, PartialEq, Eq)]
    enum Expected {
        Create,
        Take,
        Renew,
        WaitUntilSecond(u64),
        Release,
    }

    /// The Lease is observed at second 0 and lasts 15 s. We decide at second `at` and poll every 4
    /// s.
    #[rstest]
    #[case::missing(None, 0, false, Expected::Create)]
    #[case::released(Some(""), 0, false, Expected::Take)]
    #[case::held(Some("other"), 0, false, Expected::WaitUntilSecond(4))]
    #[case::nearly_expired(Some("other"), 13, false, Expected::WaitUntilSecond(15))]
    #[case::expired(Some("other"), 15, false, Expected::Take)]
    #[case::mine_and_fresh(Some("me"), 1, false, Expected::WaitUntilSecond(4))]
    #[case::mine_and_due(Some("me"), 4, false, Expected::Renew)]
    #[case::mine_and_late(Some("me"), 60, false, Expected::Renew)]
    #[case::mine_on_shutdown(Some("me"), 1, true, Expected::Release)]
    #[case::held_on_shutdown(Some("other"), 60, true, Expected::WaitUntilSecond(64))]
    #[case::missing_on_shutdown(None, 0, true, Expected::WaitUntilSecond(4))]
    fn action_depends_on_holder_and_time(
        #[case] holder: Option<&str>,
        #[case] at: u64,
        #[case] shutting_down: bool,
        #[case] expected: Expected,
    ) {
        let start = monotonic();
        let observed = ObservedLease {
            lease: holder.map(|holder| lease(holder, 15, "1")),
            since: start,
        };
        let step = next(
            start + Duration::from_secs(at),
            &observed,
            &me(),
            shutting_down,
        );
        let step = match step {
            LeaseAction::Create => Expected::Create,
            LeaseAction::Take => Expected::Take,
            LeaseAction::Renew => Expected::Renew,
            LeaseAction::Wait(until) => Expected::WaitUntilSecond((until - start).as_secs()),
            LeaseAction::Release => Expected::Release,
        };
        assert_eq!(step, expected);
    }

    #[test]
    fn only_new_version_resets_timer() {
        let start = monotonic();
        let later = start + Duration::from_secs(9);
        let first = ObservedLease {
            lease: Some(lease("other", 15, "1")),
            since: start,
        };
        let same = first
            .clone()
            .update(Some(lease("other", 15, "1")), later, &me());
        let renewed = first.update(Some(lease("other", 15, "2")), later, &me());
        assert_eq!((same.since, renewed.since), (start, later));
    }

    #[test]
    fn own_lease_keeps_last_write_time() {
        let start = monotonic();
        let later = start + Duration::from_secs(9);
        let mine = ObservedLease {
            lease: Some(lease("me", 30, "1")),
            since: start,
        };
        assert_eq!(
            mine.clone()
                .update(Some(lease("me", 30, "2")), later, &me())
                .since,
            start
        );
        assert_eq!(
            mine.update(Some(lease("other", 30, "2")), later, &me())
                .since,
            later
        );
    }

    #[test]
    fn takeover_counts_transition_and_keeps_metadata() {
        let mut held = lease("other", 15, "7");
        held.metadata.labels = Some([("a".to_owned(), "b".to_owned())].into());
        let observed = ObservedLease {
            lease: Some(held),
            since: monotonic(),
        };
        let taken = updated_lease(&observed, &me(), LeaseAction::Take, Timestamp::UNIX_EPOCH);
        let spec = taken.spec.unwrap();
        assert_eq!(spec.holder_identity.as_deref(), Some("me"));
        assert_eq!(
            (spec.lease_transitions, spec.lease_duration_seconds),
            (Some(1), Some(30))
        );
        assert_eq!(taken.metadata.resource_version.as_deref(), Some("7"));
        assert_eq!(taken.metadata.labels.unwrap()["a"], "b");
    }

    #[test]
    fn duration_rounds_up() {
        assert_eq!(whole_seconds(Duration::from_millis(14_001)), 15);
        assert_eq!(whole_seconds(Duration::from_secs(15)), 15);
    }
}
