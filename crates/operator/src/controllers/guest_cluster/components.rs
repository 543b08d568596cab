//! Notices when the guest's own components stop working, and finds the cause.

mod leases;
mod symptoms;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt;
use guestcluster_planner::model::observed::{Components, Observed, Refusal};
use guestcluster_runtime::clock::{Instant, monotonic, now};
use tokio::task::JoinHandle;

use super::guest_clients::GuestClients;
use super::scope::Scope;
use super::targets::api_client_key;
use crate::guest::api::dry_run::{self, Symptom};
use crate::guest::api::leases::CONTROLLERS;
use crate::guest::api::{Connection, GuestApi};
use crate::guest::client_cache::ClientKey;
use crate::guest::patient::CALL_TIMEOUT;
use crate::task::on_worker;

const READ_INTERVAL: Duration = Duration::from_secs(10);
/// A symptom that lasts this long is no ordinary boot or shutdown.
const OVERDUE_AFTER: Duration = Duration::from_secs(50);
const DRY_RUN_INTERVAL: Duration = Duration::from_secs(20);

/// What is remembered between reconciles, while the guest is reachable.
#[derive(Debug, Default)]
pub struct Watch {
    found: Components,
    read: Option<Instant>,
    leases: [leases::Renewals; CONTROLLERS.len()],
    /// Whether each Lease was stale when that was last known.
    verdicts: [Option<bool>; CONTROLLERS.len()],
    /// When each symptom was first seen.
    symptoms: BTreeMap<Symptom, Instant>,
    /// The dry runs take up to half a minute, so a later reconcile collects them.
    dry_runs: Option<JoinHandle<Option<Refusal>>>,
    tried: Option<Instant>,
}

impl Watch {
    /// Returns how soon to look again, even at a guest that seems settled.
    pub(super) fn recheck(&self) -> Option<Duration> {
        let is_open = self.dry_runs.is_some() || self.leases.iter().any(|own| own.is_suspect);
        is_open.then_some(READ_INTERVAL)
    }

    /// A missing mirror Pod stops a replacement, so an old list must not stand for its absence.
    fn lacks_a_voter(&self, observed: &Observed) -> bool {
        let members = observed
            .etcd
            .known()
            .into_iter()
            .flat_map(|own| &own.members);
        let mut voters = members.filter(|own| !own.learner && !own.name.is_empty());
        let pods = self.found.etcd_pods.as_ref();
        pods.is_some_and(|pods| voters.any(|own| !pods.contains(&own.name)))
    }

    async fn read_leases(
        &mut self,
        guests: GuestClients<'_>,
        target: ClientKey,
        scope: &Scope<'_>,
    ) {
        let settings = &scope.desired.control_plane;
        let used = [&settings.controller_manager, &settings.scheduler]
            .map(|own| leases::is_used(&own.extra_args));
        let (clients, calls) = (guests.cache.clone(), guests.calls.clone());
        let reads = on_worker(async move {
            let (way, calls) = (Connection::Cached(&clients, &target), &calls);
            let (guest, mut leases) = (
                GuestApi {
                    connection: way,
                    calls,
                },
                Vec::new(),
            );
            for (name, is_used) in CONTROLLERS.into_iter().zip(used) {
                leases.push(if is_used {
                    guest.lease(name).await
                } else {
                    Ok(None)
                });
            }
            leases
        });
        for (index, lease) in reads.await.into_iter().enumerate() {
            let Ok(lease) = lease else { continue };
            let verdict = self.leases[index].is_stale(lease.as_ref(), monotonic(), now());
            self.record(index, verdict);
        }
    }

    /// With a clock that is behind, a Lease has a verdict only at every other read, and the Leases
    /// need not have theirs at the same one.
    fn record(&mut self, index: usize, verdict: Option<bool>) {
        self.verdicts[index] = verdict.or(self.verdicts[index]);
        if self.verdicts.iter().all(Option::is_some) {
            let all = CONTROLLERS.into_iter().zip(self.verdicts);
            let stale = all.filter_map(|(name, is_stale)| is_stale?.then_some(name));
            self.found.leaderless = Some(stale.collect());
        }
    }

    async fn list_pods(&mut self, guests: GuestClients<'_>, target: ClientKey) {
        let (clients, calls) = (guests.cache.clone(), guests.calls.clone());
        let list = on_worker(async move {
            let (way, calls) = (Connection::Cached(&clients, &target), &calls);
            GuestApi {
                connection: way,
                calls,
            }
            .etcd_pods()
            .await
        });
        if let Ok(nodes) = list.await {
            self.found.etcd_pods = Some(nodes);
        }
    }

    /// Returns the first overdue symptom of each kind: one cause usually explains them all.
    fn overdue(&mut self, current: Vec<Symptom>, time: Instant) -> Vec<Symptom> {
        let since = |own: Symptom| (self.symptoms.get(&own).copied().unwrap_or(time), own);
        self.symptoms = (current.into_iter().map(since))
            .map(|(at, own)| (own, at))
            .collect();
        let is_overdue = |(symptom, since): &(&Symptom, &Instant)| {
            matches!(symptom, Symptom::NoLease(_)) || time >= **since + OVERDUE_AFTER
        };
        let overdue = self.symptoms.iter().filter(is_overdue);
        let mut overdue: Vec<_> = overdue.map(|(symptom, _)| symptom.clone()).collect();
        overdue.dedup_by_key(|symptom| std::mem::discriminant(symptom));
        overdue
    }

    async fn explain(
        &mut self,
        guests: GuestClients<'_>,
        target: &ClientKey,
        overdue: Vec<Symptom>,
    ) {
        if overdue.is_empty() {
            (self.found.refusal, self.dry_runs) = (None, None);
        } else if let Some(task) = &mut self.dry_runs {
            if let Some(result) = task.now_or_never() {
                self.found.refusal = result.ok().flatten();
                (self.dry_runs, self.tried) = (None, Some(monotonic()));
            }
        } else if self
            .tried
            .is_none_or(|at| monotonic() >= at + DRY_RUN_INTERVAL)
            && let Ok(client) = guests.cache.uncached(target, CALL_TIMEOUT).await
        {
            self.dry_runs = Some(tokio::spawn(dry_run::first_refusal(client, overdue)));
        }
    }
}

/// Reads the Leases and mirror Pods if due. A failed read keeps the previous result.
pub(super) async fn observe(
    guests: GuestClients<'_>,
    scope: &Scope<'_>,
    observed: &Observed,
    watch: &mut Watch,
) -> Components {
    let is_up = scope.is_initialised() && observed.guest.known().is_some();
    let Some(target) = api_client_key(scope, observed).filter(|_| is_up) else {
        *watch = Watch::default();
        return Components::default();
    };
    let is_due = watch
        .read
        .is_none_or(|at| monotonic() >= at + READ_INTERVAL);
    if is_due || watch.lacks_a_voter(observed) {
        let read = Box::pin(async {
            if is_due {
                watch.read_leases(guests, target.clone(), scope).await;
            }
            watch.list_pods(guests, target.clone()).await;
        });
        guests.states.await_guest(scope.key, read).await;
    }
    if is_due {
        watch.read = Some(monotonic());
    }
    let is_settled = guests.states.is_settled(scope.key);
    let overdue = watch.overdue(
        symptoms::find(observed, &watch.found, is_settled),
        monotonic(),
    );
    watch.explain(guests, &target, overdue).await;
    watch.found.clone()
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::observed::{Etcd, EtcdMember, Probe};

    use super::*;

    #[test]
    fn mirror_pods_are_listed_again_for_a_new_voter() {
        let mut watch = Watch::default();
        watch.found.etcd_pods = Some(["first".to_owned()].into());
        let member = |name: &str, learner| EtcdMember {
            name: name.to_owned(),
            learner,
            ..EtcdMember::default()
        };
        let with_second = |learner| Observed {
            etcd: Probe::Known(Etcd {
                members: vec![member("first", false), member("second", learner)],
                ..Etcd::default()
            }),
            ..Observed::default()
        };
        assert!(!watch.lacks_a_voter(&with_second(true)));
        assert!(watch.lacks_a_voter(&with_second(false)));
    }

    #[test]
    fn leases_recover_at_different_reads() {
        let mut watch = Watch::default();
        let mut read = |verdicts: [Option<bool>; 2]| {
            for (index, verdict) in verdicts.into_iter().enumerate() {
                watch.record(index, verdict);
            }
            watch.found.leaderless.as_ref().map(Vec::len)
        };
        assert_eq!(read([Some(true), None]), None);
        assert_eq!(read([None, Some(true)]), Some(2));
        assert_eq!(read([Some(false), None]), Some(1));
        assert_eq!(read([None, Some(false)]), Some(0));
    }
}
