//! Asks the guest about the machines on hosts that the operator cannot reach.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use guestcluster_planner::model::observed::Observed;
use guestcluster_runtime::clock::{Instant, monotonic, now};
use k8s_openapi::jiff::Timestamp;
use tokio::time::timeout;

use super::guest_clients::GuestClients;
use super::scope::Scope;
use super::targets::api_client_key;

/// A kubelet renews its Lease every 10 s.
const SILENCE: Duration = Duration::from_secs(12);
/// The longest from a host's failure to the first read of a Lease.
const DETECTION: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_secs(1);
/// Once each kubelet has been heard or given up.
const SLOW_INTERVAL: Duration = Duration::from_secs(10);

/// The Leases of the suspects.
#[derive(Debug, Default)]
pub struct Watch {
    leases: BTreeMap<String, Renewals>,
    read: Option<Instant>,
}

#[derive(Debug, Default)]
struct Renewals {
    /// The last renewal, and when it happened at the latest.
    last: Option<(Timestamp, Instant)>,
    /// It has renewed during this suspicion.
    is_heard: bool,
    is_silent: bool,
    is_marked: bool,
}

impl Renewals {
    fn record(&mut self, renewed: Timestamp, time: Instant, now: Timestamp) {
        let since = match self.last {
            Some((last, since)) if last == renewed => since,
            Some(_) => {
                (self.is_heard, self.is_marked) = (true, false);
                time
            }
            // A host that has just failed explains no older renewal, so the guest's clock is behind.
            None => {
                let age = Duration::try_from(now.duration_since(renewed)).ok();
                let age = age.filter(|age| *age <= SILENCE + DETECTION);
                // Only a second read can tell a small skew from a failure.
                let age = age
                    .unwrap_or_default()
                    .min(SILENCE.saturating_sub(INTERVAL));
                time.checked_sub(age).unwrap_or(time)
            }
        };
        (self.last, self.is_silent) = (Some((renewed, since)), time >= since + SILENCE);
    }
}

impl Watch {
    /// Returns how soon to read again.
    pub(super) fn recheck(&self) -> Option<Duration> {
        let interval = |own: &Renewals| {
            if own.is_heard || own.is_marked {
                SLOW_INTERVAL
            } else {
                INTERVAL
            }
        };
        self.leases.values().map(interval).min()
    }

    /// Returns whether the guest is about to find a Node NotReady.
    pub(super) fn has_silent(&self) -> bool {
        self.leases.values().any(|own| own.is_silent)
    }

    /// Records that the machine's Pods are marked, so that they are marked once for each silence.
    pub(super) fn mark(&mut self, machine: &str) {
        if let Some(own) = self.leases.get_mut(machine) {
            own.is_marked = true;
        }
    }
}

/// Returns [`Observed::silent`]. A failed read keeps the previous result.
pub(super) async fn observe(
    guests: GuestClients<'_>,
    scope: &Scope<'_>,
    observed: &Observed,
    watch: &mut Watch,
) -> BTreeMap<String, bool> {
    let mut suspects = guests.states.hosts.suspects(scope.key);
    // The infrastructure may give the host up before the guest gives up the Node.
    let is_given_up = |name: &&String| observed.vms.get(*name).is_some_and(|vm| !vm.ready);
    let silent = watch.leases.iter().filter(|(_, own)| own.is_silent);
    suspects.extend(silent.map(|(name, _)| name).filter(is_given_up).cloned());
    let nodes = observed.guest.known().map(|guest| &guest.nodes);
    suspects.retain(|name| {
        nodes
            .and_then(|all| all.get(name))
            .is_some_and(|node| node.ready)
    });
    watch.leases.retain(|name, _| suspects.contains(name));
    for name in suspects {
        watch.leases.entry(name).or_default();
    }
    let is_due = watch
        .read
        .is_none_or(|read| monotonic() >= read + INTERVAL / 2);
    if is_due
        && !watch.leases.is_empty()
        && let Some(target) = api_client_key(scope, observed)
    {
        let guest = &guests.api(&target);
        let reads = watch.leases.iter_mut().map(|(name, own)| async move {
            match timeout(INTERVAL, guest.node_renewal(name)).await {
                Ok(Ok(Some(renewed))) => own.record(renewed, monotonic(), now()),
                other => tracing::info!(node = name, result = ?other, "cannot read a Node's Lease"),
            }
        });
        guests.states.await_guest(scope.key, join_all(reads)).await;
        watch.read = Some(monotonic());
    }
    let silent = watch.leases.iter().filter(|(_, own)| own.is_silent);
    silent
        .map(|(name, own)| (name.clone(), own.is_marked))
        .collect()
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    /// Each read is our time and the renewal's, in seconds.
    #[rstest]
    #[case::dead(&[(103, 95), (106, 95), (107, 95)], "--x")]
    #[case::alive(&[(103, 95), (105, 105), (116, 115), (126, 125)], "----")]
    #[case::false_alarm_heals(&[(103, 95), (108, 95), (109, 109), (119, 119)], "-x--")]
    #[case::clock_behind(&[(103, 35), (110, 35), (113, 45), (123, 55)], "----")]
    #[case::dead_with_clock_behind(&[(103, 35), (114, 35), (115, 35)], "--x")]
    #[case::dead_with_clock_ahead(&[(103, 900), (115, 900)], "-x")]
    fn judges_by_renewals(#[case] reads: &[(u32, i64)], #[case] expected: &str) {
        let (mut renewals, start) = (Renewals::default(), monotonic());
        let at = |second| Timestamp::from_second(second).unwrap();
        let verdicts = reads.iter().map(|&(now, renewed)| {
            renewals.record(
                at(renewed),
                start + Duration::from_secs(now.into()),
                at(now.into()),
            );
            if renewals.is_silent { 'x' } else { '-' }
        });
        assert_eq!(verdicts.collect::<String>(), expected);
    }
}
