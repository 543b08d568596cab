//! Tells from a Lease whether its controller works, without trusting the guest's clock.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_runtime::clock::Instant;
use k8s_openapi::api::coordination::v1::LeaseSpec;
use k8s_openapi::jiff::Timestamp;

/// Longer than a handover between members, whose Lease lasts 15 s by default.
const MIN_SILENCE: Duration = Duration::from_secs(30);

/// Returns false if a controller's flags leave its usual Lease behind.
pub(super) fn is_used(flags: &BTreeMap<String, String>) -> bool {
    flags
        .get("leader-elect")
        .is_none_or(|value| value == "true")
        && !flags
            .keys()
            .any(|flag| flag == "config" || flag.starts_with("leader-elect-resource"))
}

/// The history of one Lease.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    /// The last renewal, and when it was first seen.
    last: Option<(Timestamp, Instant)>,
    /// It looks expired by our clock, and only another read can tell.
    pub is_suspect: bool,
}

impl Renewals {
    /// Returns whether the renewals have stopped, or `None` until that is known.
    pub(super) fn is_stale(
        &mut self,
        lease: Option<&LeaseSpec>,
        time: Instant,
        now: Timestamp,
    ) -> Option<bool> {
        let Some((lease, renewed)) = lease.and_then(|own| Some((own, own.renew_time.as_ref()?.0)))
        else {
            *self = Self::default();
            return Some(false);
        };
        let duration = lease.lease_duration_seconds.unwrap_or_default();
        let duration = Duration::from_secs(duration.try_into().unwrap_or_default());
        let previous = self.last;
        let since = previous
            .filter(|(last, _)| *last == renewed)
            .map(|(_, at)| at);
        self.last = Some((renewed, since.unwrap_or(time)));
        let is_stale = since.is_some_and(|since| time >= since + duration.max(MIN_SILENCE));
        let looks_expired =
            Duration::try_from(now.duration_since(renewed)).is_ok_and(|age| age > duration);
        // A renewal since the last suspicion shows that only the guest's clock is behind.
        let is_cleared = self.is_suspect && since.is_none();
        self.is_suspect = looks_expired && !is_stale && !is_cleared;
        (!self.is_suspect).then_some(is_stale)
    }
}

#[cfg(test)]
mod tests {
    use guestcluster_runtime::clock::monotonic;
    use rstest::rstest;
    use serde_json::json;

    use super::*;

    /// Each read is our time and the renewal's, in seconds.
    #[rstest]
    #[case::renewed(15, &[(100, 99), (160, 159)], "ok ok")]
    #[case::stopped(15, &[(100, 99), (160, 120), (170, 120), (190, 120)], "ok ? ? stale")]
    #[case::recovers(15, &[(100, 99), (160, 99), (170, 169)], "ok stale ok")]
    #[case::clock_behind(15, &[(100, 10), (110, 20), (170, 80)], "? ok ?")]
    #[case::clock_ahead(15, &[(100, 900), (160, 900)], "ok stale")]
    #[case::long_lease(137, &[(100, 99), (160, 99), (240, 99)], "ok ok stale")]
    fn judges_by_renewals(
        #[case] duration: i32,
        #[case] reads: &[(u32, i64)],
        #[case] expected: &str,
    ) {
        let (mut renewals, start) = (Renewals::default(), monotonic());
        let at = |second| Timestamp::from_second(second).unwrap();
        let verdicts = reads.iter().map(|&(now, renewed)| {
            let lease = json!({ "leaseDurationSeconds": duration, "renewTime": format!("{:.6}", at(renewed)) });
            let time = start + Duration::from_secs(now.into());
            match renewals.is_stale(Some(&serde_json::from_value(lease).unwrap()), time, at(now.into())) {
                Some(true) => "stale",
                Some(false) => "ok",
                None => "?",
            }
        });
        assert_eq!(verdicts.collect::<Vec<_>>().join(" "), expected);
    }

    #[test]
    fn a_controller_without_election_is_not_judged() {
        let flags = |flag: &str, value: &str| [(flag.to_owned(), value.to_owned())].into();
        assert!(is_used(&flags("leader-elect", "true")) && is_used(&flags("v", "2")));
        assert!(!is_used(&flags("leader-elect", "false")));
        assert!(!is_used(&flags("leader-elect-resource-name", "own")));
    }
}
