//! Methods and functions with their 0.1.0 names and signatures.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_planner::desired::Settings;
use guestcluster_planner::n_plus_one::Feasibility;
use guestcluster_planner::observed::{Guest, GuestPod, Probe};
use guestcluster_shell::clock::Instant;
use guestcluster_shell::expectations::Expectations;
use guestcluster_shell::metrics::Metrics;
use guestcluster_shell::queue::Queue;
use guestcluster_shell::store::{NamespacedName, Unreadable};
use kube::core::PartialObjectMeta;
use kube::{Client, Resource};

use crate::cache::capi_machines::{CapiMachines, MachineView};
use crate::cache::stores::Stores;
use crate::controllers::guest_cluster::state::{ClusterState, ClusterStates, ProbeState, Probes};
use crate::error::Error;
use crate::guest::api::{Drains, GuestApi, NodeFilter};
use crate::guest::client_cache::{ClientCache, ClientKey};
use crate::n_plus_one::Analyzer;
use crate::startup::watches::{Installed, Queues, Watches};

impl GuestApi<'_> {
    #[doc(hidden)]
    #[deprecated = "use `probe`"]
    pub async fn observe(&self, known_tokens: &BTreeSet<String>) -> Probe<Guest> {
        self.probe(known_tokens, &NodeFilter::all()).await
    }

    #[doc(hidden)]
    #[deprecated = "use `probe_drains`"]
    pub async fn drains(&self) -> Result<Drains, Error> {
        self.probe_drains(&NodeFilter::all()).await
    }
}

impl CapiMachines {
    #[doc(hidden)]
    #[deprecated = "use `is_syncing`"]
    pub fn is_awaited(&self) -> bool {
        self.is_syncing()
    }

    #[doc(hidden)]
    #[deprecated = "use `is_synced`"]
    pub fn is_known(&self) -> bool {
        self.is_synced()
    }

    #[doc(hidden)]
    #[deprecated = "use `launchers_on`"]
    pub fn on(&self, host: &str) -> BTreeMap<NamespacedName, (NamespacedName, String)> {
        self.launchers_on(host)
    }

    #[doc(hidden)]
    #[deprecated = "use `get`"]
    pub fn body(&self, cluster: &NamespacedName, name: &str) -> Option<MachineView> {
        self.get(cluster, name)
    }

    #[doc(hidden)]
    #[deprecated = "use `enqueue_clusters_on`"]
    pub fn wake(&self, host: &str) {
        self.enqueue_clusters_on(host);
    }
}

impl ClientCache {
    #[doc(hidden)]
    #[deprecated = "use `get`"]
    pub async fn open(&self, target: &ClientKey) -> Result<Client, Error> {
        self.get(target).await
    }
}

impl Stores {
    /// Tracks GuestCluster writes until the stores reflect them.
    pub fn ledger(&self) -> Expectations {
        self.expectations()
    }

    /// The same for HostMaintenance writes.
    pub fn maintenance_ledger(&self) -> Expectations {
        self.maintenance_expectations()
    }
}

impl Analyzer {
    #[doc(hidden)]
    #[deprecated = "use `invalidate`"]
    pub fn stir(&self) {
        self.invalidate();
    }

    #[doc(hidden)]
    #[deprecated = "use `result_since`"]
    pub fn without(&self, host: &str, since: Instant) -> Feasibility {
        self.result_since(host, since)
    }

    #[doc(hidden)]
    #[deprecated = "use `latest_result`"]
    pub fn last_without(&self, host: &str) -> Feasibility {
        self.latest_result(host)
    }

    #[doc(hidden)]
    #[deprecated = "use `failing_hosts`"]
    pub fn short(&self) -> Option<usize> {
        self.failing_hosts()
    }

    #[doc(hidden)]
    #[deprecated = "use `run_forever`"]
    pub async fn run(
        self,
        (stores, bridged): (Stores, CapiMachines),
        settings: Settings,
        queue: Queue<NamespacedName>,
    ) {
        self.run_forever(stores, bridged, settings, queue).await;
    }
}

#[doc(hidden)]
#[deprecated = "use `register_gauges`"]
pub fn register(
    metrics: &Metrics,
    stores: &Stores,
    (queue, analyzer): (&Queue<NamespacedName>, &Analyzer),
) {
    crate::startup::gauges::register_gauges(metrics, stores, queue, analyzer);
}

#[doc(hidden)]
#[deprecated = "use `describe_unreadable`"]
pub fn unread<K: Resource<DynamicType = ()>>(
    (object, why): &(PartialObjectMeta<K>, Unreadable),
) -> String {
    crate::cache::stores::describe_unreadable(object, why)
}

impl<T> ProbeState<T> {
    #[doc(hidden)]
    #[deprecated = "use `record`"]
    pub fn take_in(&mut self, result: Probe<T>) {
        self.record(result);
    }

    #[doc(hidden)]
    #[deprecated = "use `is_unconfirmed`"]
    pub fn wavers(&self) -> bool {
        self.is_unconfirmed()
    }
}

impl ClusterState {
    #[doc(hidden)]
    #[deprecated = "use `record_eviction`"]
    pub fn refused(&mut self, pod: &GuestPod, reason: Option<String>, at: Instant) {
        self.record_eviction(pod, reason, at);
    }

    #[doc(hidden)]
    #[deprecated = "use `name_conflicts`"]
    pub fn taken(&mut self, now: Instant) -> BTreeMap<String, String> {
        self.name_conflicts(now)
    }
}

impl Probes {
    #[doc(hidden)]
    #[deprecated = "use `is_unconfirmed`"]
    pub fn wavers(&self) -> bool {
        self.is_unconfirmed()
    }
}

impl Installed {
    #[doc(hidden)]
    #[deprecated = "use `discover`"]
    pub async fn ask(client: &Client) -> Self {
        Self::discover(client).await
    }
}

impl Watches {
    #[doc(hidden)]
    #[deprecated = "use `build`"]
    pub fn new(
        client: &Client,
        queues: &Queues,
        (states, analyzer, bridged): (&ClusterStates, &Analyzer, &CapiMachines),
        installed: Installed,
    ) -> Self {
        Self::build(client, queues, states, analyzer, bridged, installed)
    }
}
