//! Runs the N+1 analysis for all guests together, because they compete for spare capacity.
//!
//! # Guarantees
//! - One background task recomputes it, and only when guests, hosts or Pod requests change.
//! - It uses at most a tenth of one CPU.
//! - A guest is enqueued only if its own result changed.

mod handler_restarts;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_capacity::{Host, Usage};
use guestcluster_planner::facts::n_plus_one;
use guestcluster_planner::fleet::drains::Drains;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::n_plus_one::{Analysis, Feasibility, Fleet, FleetView};
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::store::NamespacedName;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::{debug, error};

use crate::cache::architecture;
use crate::cache::capacity::{allocations, hosts, usage};
use crate::cache::capi_machines::CapiMachines;
use crate::cache::drains::drains;
use crate::cache::stores::Stores;
use crate::mutex::lock;
use guestcluster_planner::model::resolved::ResolvedGuest;
use handler_restarts::HandlerRestarts;

const DEBOUNCE: Duration = Duration::from_millis(500);
/// After each run, sleep this many times its duration.
const IDLE_FACTOR: u32 = 9;

/// A shared handle to the N+1 analysis.
#[derive(Clone, Debug, Default)]
pub struct Analyzer {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    changed: Notify,
    latest: Mutex<Option<Snapshot>>,
}

#[derive(Clone, Debug)]
struct Snapshot {
    /// When the inputs were last confirmed to be current.
    observed_at: Instant,
    inputs: Arc<Inputs>,
    results: Arc<Analysis>,
}

#[derive(Debug, PartialEq)]
struct Inputs {
    /// False until the Cluster API stores have synced.
    includes_capi: bool,
    fleet: Arc<Fleet>,
    hosts: Vec<Host>,
    usage: Usage,
    drains: Drains,
}

impl Inputs {
    fn collect(stores: &Stores, capi: &CapiMachines, settings: &Settings) -> Self {
        let includes_capi = capi.is_synced();
        let fleet = fleet(stores, stores.clusters.all(), capi, settings);
        Self {
            includes_capi,
            fleet: Arc::new(fleet),
            hosts: hosts(stores),
            usage: usage(stores),
            drains: drains(stores, capi),
        }
    }
}

/// Collects the machines of `clusters` and of Cluster API.
pub(crate) fn fleet(
    stores: &Stores,
    clusters: Vec<Arc<ResolvedGuest>>,
    capi: &CapiMachines,
    settings: &Settings,
) -> Fleet {
    let mut fleet = Fleet::default();
    for cluster in clusters {
        let is_live = cluster.metadata.deletion_timestamp.is_none();
        // Machines of a cluster with an invalid spec move only in a forced drain.
        let Ok(mut desired) = Desired::of(&cluster, settings) else {
            continue;
        };
        architecture::select_for_guest(stores, &mut desired);
        if let Some(status) = cluster.status.as_ref().filter(|_| is_live) {
            let key = NamespacedName::of(cluster.as_ref());
            n_plus_one::add_guest(
                &mut fleet,
                &desired,
                status,
                &allocations(stores, &key, &desired.identity.uid),
            );
        }
    }

    let requests = |pod: &_| stores.host_pods.get(pod).map(|pod| pod.requests.clone());
    for mut machine in capi.fleet(requests) {
        architecture::select_for_machine(stores, &mut machine);
        fleet.machines.push(machine);
    }
    fleet
}

impl Analyzer {
    /// Signals that an input may have changed.
    pub(crate) fn invalidate(&self) {
        self.shared.changed.notify_one();
    }

    /// Returns whether all machines fit without `host`, if that was analyzed at or after `since` with
    /// exactly these drains. An older analysis may have given the same capacity to another drain.
    pub(crate) fn drain_result(&self, host: &str, since: Instant, drains: &Drains) -> Feasibility {
        self.result(host, |latest| {
            latest.observed_at >= since && latest.inputs.drains == *drains
        })
    }

    /// Returns the latest result of each drain, by host.
    pub(crate) fn drains(&self) -> BTreeMap<String, Feasibility> {
        let latest = lock(&self.shared.latest).clone();
        latest.map_or_default(|latest| latest.results.drains.clone())
    }

    /// Returns the latest result for `host`, if it includes Cluster API machines. It lags changes
    /// by seconds.
    pub(crate) fn latest_result(&self, host: &str) -> Feasibility {
        self.result(host, |latest| latest.inputs.includes_capi)
    }

    /// Returns the cached result if usable, and otherwise requests a run.
    fn result(&self, host: &str, is_usable: impl FnOnce(&Snapshot) -> bool) -> Feasibility {
        let latest = lock(&self.shared.latest).clone().filter(is_usable);
        if latest.is_none() {
            self.invalidate();
        }
        let result = latest.and_then(|latest| {
            let Analysis { drains, hosts, .. } = &*latest.results;
            drains.get(host).or_else(|| hosts.get(host)).cloned()
        });
        result.unwrap_or_default()
    }

    /// Counts the hosts that fail the N+1 check. `None` before the first run.
    pub(crate) fn failing_hosts(&self) -> Option<usize> {
        let latest = lock(&self.shared.latest).clone();
        latest.map(|latest| latest.results.failing_hosts())
    }

    /// Returns the results for one guest.
    pub fn view(&self, guest: &NamespacedName) -> Option<FleetView> {
        let latest = lock(&self.shared.latest).clone()?;
        Some(FleetView {
            analysis: latest.results.guests.get(&guest.to_string()).cloned(),
            fleet: Arc::clone(&latest.inputs.fleet),
        })
    }

    /// Reruns the analysis on every change. The stores must have synced.
    pub(crate) async fn run_forever(
        self,
        stores: Stores,
        capi: CapiMachines,
        settings: Settings,
        queue: Queue<NamespacedName>,
    ) {
        self.invalidate();
        let (mut restarts, mut hidden_until) = (HandlerRestarts::default(), None);
        loop {
            let changed = self.shared.changed.notified();
            match hidden_until {
                Some(deadline) => drop(tokio::time::timeout_at(deadline, changed).await),
                None => changed.await,
            }
            tokio::time::sleep(DEBOUNCE).await;
            let started = monotonic();
            let mut inputs = Inputs::collect(&stores, &capi, &settings);
            hidden_until = restarts.hide(&mut inputs.hosts, started);
            let previous = lock(&self.shared.latest).clone();
            match previous {
                Some(previous) if *previous.inputs == inputs => self.set(Snapshot {
                    observed_at: started,
                    ..previous
                }),
                previous => {
                    self.recompute(inputs, started, previous.as_ref(), &queue)
                        .await;
                }
            }
            let elapsed = monotonic().saturating_duration_since(started);
            tokio::time::sleep(elapsed * IDLE_FACTOR).await;
        }
    }

    fn set(&self, latest: Snapshot) {
        *lock(&self.shared.latest) = Some(latest);
    }

    async fn recompute(
        &self,
        inputs: Inputs,
        observed_at: Instant,
        previous: Option<&Snapshot>,
        queue: &Queue<NamespacedName>,
    ) {
        let analyze = move || {
            let Inputs {
                fleet,
                hosts,
                usage,
                drains,
                ..
            } = &inputs;
            let results = Analysis {
                drains: drains.analyze(fleet, hosts, usage),
                ..n_plus_one::analyze(fleet, hosts, usage)
            };
            (inputs, results)
        };
        let (inputs, results) = match tokio::task::spawn_blocking(analyze).await {
            Ok(output) => output,
            Err(error) => {
                error!(%error, "N+1 analysis failed");
                return;
            }
        };
        let results = match previous {
            Some(previous) => results.with_stable_messages(&previous.results),
            None => results,
        };
        let changed = changed_guests(previous.map(|previous| &*previous.results), &results);
        debug!(
            short = results.failing_hosts(),
            guests = changed.len(),
            "N+1 analysis finished"
        );
        self.set(Snapshot {
            observed_at,
            inputs: Arc::new(inputs),
            results: Arc::new(results),
        });
        for guest in changed {
            queue.add(guest);
        }
    }
}

fn changed_guests(previous: Option<&Analysis>, results: &Analysis) -> Vec<NamespacedName> {
    let before = |guest: &String| previous.and_then(|previous| previous.guests.get(guest));
    let changed = results.guests.iter();
    let changed = changed.filter(|(guest, analysis)| before(guest) != Some(*analysis));
    changed
        .filter_map(|(guest, _)| guest.split_once('/'))
        .map(|(namespace, name)| NamespacedName::new(namespace, name))
        .collect()
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::n_plus_one::{GuestAnalysis, Loss};

    use super::*;

    fn results(guests: [(&str, &[&str]); 2]) -> Analysis {
        let loss = |host: &&str| ((*host).to_owned(), Loss::default());
        let analysis = |hosts: &[&str]| GuestAnalysis {
            losses: hosts.iter().map(loss).collect(),
            ..GuestAnalysis::default()
        };
        let guests = guests.map(|(guest, hosts)| (guest.to_owned(), analysis(hosts)));
        Analysis {
            guests: guests.into(),
            ..Analysis::default()
        }
    }

    #[test]
    fn enqueues_only_guests_with_changed_results() {
        let before = results([("a/one", &[]), ("b/two", &["host-1"])]);
        let after = results([("a/one", &["host-2"]), ("b/two", &["host-1"])]);
        assert_eq!(changed_guests(Some(&before), &before), []);
        assert_eq!(
            changed_guests(Some(&before), &after),
            [NamespacedName::new("a", "one")]
        );
        assert_eq!(changed_guests(None, &after).len(), 2);
    }

    #[test]
    fn result_is_unknown_before_first_run() {
        let analyzer = Analyzer::default();
        assert_eq!(
            analyzer.drain_result("host-1", monotonic(), &Drains::default()),
            Feasibility::NotAnalyzed
        );
        assert_eq!(analyzer.failing_hosts(), None);
        assert!(analyzer.view(&NamespacedName::new("a", "one")).is_none());
    }

    /// Everything fits without `host-1`.
    fn analysis(observed_at: Instant, includes_capi: bool) -> Snapshot {
        let hosts = [("host-1".to_owned(), Feasibility::Fits)];
        Snapshot {
            observed_at,
            inputs: Arc::new(Inputs {
                includes_capi,
                fleet: Arc::default(),
                hosts: Vec::new(),
                usage: Usage::default(),
                drains: Drains::default(),
            }),
            results: Arc::new(Analysis {
                hosts: hosts.into(),
                ..Analysis::default()
            }),
        }
    }

    #[test]
    fn ignores_result_older_than_request() {
        let analyzer = Analyzer::default();
        let (observed_at, later) = (monotonic(), monotonic() + Duration::from_secs(1));
        analyzer.set(analysis(observed_at, true));
        assert_eq!(
            analyzer.drain_result("host-1", observed_at, &Drains::default()),
            Feasibility::Fits
        );
        assert_eq!(
            analyzer.drain_result("host-1", later, &Drains::default()),
            Feasibility::NotAnalyzed
        );
        analyzer.set(analysis(later, true));
        assert_eq!(
            analyzer.drain_result("host-1", later, &Drains::default()),
            Feasibility::Fits
        );
    }

    #[test]
    fn ignores_result_that_missed_a_drain() {
        let (analyzer, time) = (Analyzer::default(), monotonic());
        analyzer.set(analysis(time, true));
        let mut drains = Drains::default();
        assert_eq!(
            analyzer.drain_result("host-1", time, &drains),
            Feasibility::Fits
        );
        drains.started.insert("host-2".to_owned());
        assert_eq!(
            analyzer.drain_result("host-1", time, &drains),
            Feasibility::NotAnalyzed
        );
    }

    #[test]
    fn latest_result_requires_capi_machines() {
        let analyzer = Analyzer::default();
        analyzer.set(analysis(monotonic(), false));
        assert_eq!(analyzer.latest_result("host-1"), Feasibility::NotAnalyzed);
        analyzer.set(analysis(monotonic(), true));
        assert_eq!(analyzer.latest_result("host-1"), Feasibility::Fits);
    }
}
