//! Notices an outage in a guest whose machines are all Ready.

use std::time::Duration;

use guestcluster_planner::model::observed::Observed;
use guestcluster_runtime::clock::{Instant, monotonic};

use super::guest_clients::GuestClients;
use super::scope::Scope;
use super::targets::api_client_key;
use crate::guest::api::components::Failure;
use crate::guest::api::essentials::Findings;

/// Just below the shortest requeue delay of a settled cluster.
const INTERVAL: Duration = Duration::from_secs(45);
/// A failure counts if it is still there after this time, which a Pod needs to start or to move.
const CONFIRM_AFTER: Duration = Duration::from_secs(30);
const KUBELET: usize = 2;

/// What the checks have found.
#[derive(Debug, Default)]
pub struct Check {
    read: Option<Instant>,
    /// The failure of each check, and whether it was found twice.
    failures: [Option<(Failure, bool)>; 4],
    /// Selects the Node whose kubelet is asked.
    round: usize,
}

impl Check {
    /// Returns how soon to look again, even at a guest that seems settled.
    pub(super) fn recheck(&self) -> Option<Duration> {
        let mut failures = self.failures.iter().flatten();
        failures
            .any(|(_, is_confirmed)| !is_confirmed)
            .then_some(CONFIRM_AFTER)
    }

    fn record(&mut self, findings: Findings) {
        for (known, finding) in self.failures.iter_mut().zip(findings) {
            let Some(finding) = finding else { continue };
            *known = match (known.take(), finding) {
                // Times and ports in a repeated error would rewrite status.
                (Some((old, _)), Some(new)) if old.key == new.key => Some((old, true)),
                (old, new) => new.map(|new| (new, old.is_some())),
            };
        }
        self.round += usize::from(self.failures[KUBELET].is_none());
    }

    /// Returns `None` while the only failures are unconfirmed, so that the last condition stands.
    fn outages(&self) -> Option<Vec<String>> {
        let confirmed = self
            .failures
            .iter()
            .flatten()
            .filter(|(_, is_confirmed)| *is_confirmed);
        let outages: Vec<_> = confirmed.map(|(own, _)| own.message.clone()).collect();
        self.read
            .filter(|_| !outages.is_empty() || self.recheck().is_none())?;
        Some(outages)
    }
}

/// Runs the checks if they are due, and returns the outages.
pub(super) async fn observe(
    guests: GuestClients<'_>,
    scope: &Scope<'_>,
    observed: &Observed,
    check: &mut Check,
) -> Option<Vec<String>> {
    let guest = observed.guest.known().filter(|_| scope.is_initialised());
    let Some((guest, target)) = guest.zip(api_client_key(scope, observed)) else {
        *check = Check::default();
        return None;
    };
    let nodes = guest
        .nodes
        .iter()
        .filter(|(name, node)| node.ready && observed.vms.contains_key(*name));
    let nodes: Vec<_> = nodes.map(|(name, _)| name.as_str()).collect();
    let interval = check.recheck().unwrap_or(INTERVAL);
    let is_due = check.read.is_none_or(|read| monotonic() >= read + interval);
    // Other conditions report a guest without Nodes, and a failover must not wait for a timeout.
    if is_due && !nodes.is_empty() && observed.unreachable.is_empty() && observed.silent.is_empty()
    {
        let (api, node) = (guests.api(&target), nodes[check.round % nodes.len()]);
        let read = Box::pin(api.essentials(guest, node, scope.desired));
        check.record(guests.states.await_guest(scope.key, read).await);
        check.read = Some(monotonic());
    }
    check.outages()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_what_fails_twice_and_keeps_its_first_words() {
        let mut check = Check {
            read: Some(monotonic()),
            ..Check::default()
        };
        let mut dns = |finding: Option<Option<&str>>| {
            let failure = |text: &str| Failure {
                message: text.to_owned(),
                key: "dns".to_owned(),
            };
            check.record([finding.map(|own| own.map(failure)), None, None, None]);
            check.outages().map(|all| all.concat())
        };
        assert_eq!(dns(Some(Some("at 1"))), None);
        assert_eq!(dns(Some(None)).unwrap(), "");
        assert_eq!(dns(Some(Some("at 2"))), None);
        assert_eq!(dns(Some(Some("at 3"))).unwrap(), "at 2");
        assert_eq!(dns(None).unwrap(), "at 2");
        assert_eq!(dns(Some(None)).unwrap(), "");
    }
}
