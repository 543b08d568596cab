//! Cluster API infrastructure provider: reconciles a Cluster with all its machines.
//!
//! # Guarantees
//! - Nothing is reconciled until the CAPK controller manager is known not to be running.
//! - Planning waits until the stores reflect our own writes.
//! - A write starts only if the leader Lease outlasts its timeout.
//! - An unchanged Cluster causes no writes and no guest probes.

mod execute;
mod external_infra;
mod extra_resources;
mod guest_clients;
mod infra_cluster;
mod lookups;
mod observe;
mod patch;
mod provider;
mod state;
mod templates;
mod user_data;

use std::sync::Arc;
use std::time::Duration;

use guestcluster_api::host_maintenance::HostMaintenance;
use guestcluster_cluster_api::serve;
use guestcluster_cluster_api::serve::action::Plan;
use guestcluster_cluster_api::serve::observed::{Observed, Schema};
use guestcluster_external_apis::core::HostNode;
use guestcluster_runtime::apply::{StatusWrite, Writer};
use guestcluster_runtime::clock::{monotonic, now};
use guestcluster_runtime::expectations::Expectations;
use guestcluster_runtime::queue::{Queue, Requeue};
use guestcluster_runtime::store::{NamespacedName, Store};
use k8s_openapi::api::scheduling::v1::PriorityClass;
use k8s_openapi::jiff::Timestamp;
use kube::core::PartialObjectMeta;
use kube::core::object::HasStatus;
use serde::Serialize;
use tracing::{debug, info};

use crate::cache::capi_stores::{Queues, Stores};
use crate::cache::stores::{STALE_CACHE_RETRY, Stores as SiteStores, is_behind};
use crate::capk_detection::CapkDetector;
use crate::error::Error;
use crate::infra_api::Namespaced;
use crate::n_plus_one::Analyzer;
use crate::secrets::SecretReader;
use crate::writes::leader::Leader;
use external_infra::ExternalClusters;
use guest_clients::GuestClients;
use infra_cluster::InfraCluster;
pub(crate) use provider::{Provider, require_crds, run};
use state::{ClusterState, ClusterStates, PendingStatus};

/// How long a guest probe result is reused.
const PROBE_TTL: Duration = Duration::from_secs(1);
/// Requeue delay while the CAPK controller may be running.
const CAPK_RETRY: Duration = Duration::from_secs(10);
/// How long progress-only status changes are batched.
const STATUS_DELAY: Duration = Duration::from_secs(10);

/// Tells the provider how the management cluster drains hosts and assigns addresses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Site {
    pub(crate) stores: SiteStores,
    pub(crate) limits: guestcluster_planner::model::load_balancers::limits::Limits,
}

/// State shared by all reconciles.
struct Context {
    /// Schema of the CAPK CRDs, and the contract that they declare.
    schemas: std::sync::Mutex<(Schema, Schema)>,
    stores: Stores,
    queue: Queue<NamespacedName>,
    /// The management cluster, which is also the default infrastructure cluster.
    local: Arc<InfraCluster>,
    external: ExternalClusters,
    hosts: Store<HostNode>,
    site: Site,
    priority_classes: Store<PartialObjectMeta<PriorityClass>>,
    maintenances: Store<HostMaintenance>,
    analyzer: Analyzer,
    /// Our writes that the stores may not reflect yet.
    expectations: Expectations,
    states: ClusterStates,
    writer: Writer,
    status_writer: Writer,
    /// Applies a timeout to guest API calls.
    guest_calls: Writer,
    secrets: SecretReader,
    guests: GuestClients,
    capk: CapkDetector,
    leader: Leader,
}

impl Context {
    async fn reconcile(&self, key: &NamespacedName) -> Result<Requeue, Error> {
        if self.capk.blocker().is_some() {
            return Ok(Requeue::After(CAPK_RETRY));
        }
        let infra_clusters = [&[Arc::clone(&self.local)][..], &self.external.used_by(key)].concat();
        if is_behind(&self.expectations, key)
            || infra_clusters
                .iter()
                .any(|infra_cluster| infra_cluster.is_behind(key))
        {
            return Ok(Requeue::After(STALE_CACHE_RETRY));
        }
        let unreadable = infra_clusters
            .iter()
            .find_map(|infra_cluster| infra_cluster.unreadable(key));
        if let Some(reason) = self.stores.unreadable(key).or(unreadable) {
            return Err(Error::Unreadable(reason));
        }
        let mut state = self.states.take(key);
        let Some(observed) = self.observe(key, &mut state).await else {
            self.expectations.forget(key);
            self.local.forget(key);
            self.external.forget(key);
            self.guests.forget(key);
            return Ok(Requeue::Gone);
        };
        let outcome = Box::pin(self.plan_and_execute(key, &observed, &mut state)).await;
        self.states.put(key, state);
        outcome
    }

    async fn plan_and_execute(
        &self,
        key: &NamespacedName,
        observed: &Observed,
        state: &mut ClusterState,
    ) -> Result<Requeue, Error> {
        let now = now();
        let until = |at: Timestamp| Duration::try_from(at.duration_since(now)).unwrap_or_default();
        let plan = serve::plan(observed, now);
        let next = plan.next_requeue(&std::mem::take(&mut state.last_actions), now);
        let done = self.execute(key, observed, &plan, state).await;
        // Report status even if an action failed.
        let reported = self.report(key, observed, &plan, state).await;
        // Errors are retried with backoff, which must not delay the other machines.
        if let (true, Some(at)) = (done.is_err() || reported.is_err(), plan.requeue_at) {
            self.queue.add_after(key.clone(), until(at));
        }
        let done = done?;
        state.last_actions = plan.actions;
        if done.is_empty() {
            debug!(cluster = %key, "nothing to do");
        } else {
            info!(cluster = %key, actions = done.join(" "), "reconciled Cluster");
        }
        let postponed = reported.map_err(|error| error.after(done.len()))?;
        let wait = next.map(until).into_iter().chain(postponed).min();
        Ok(wait.map_or(Requeue::OnChange, Requeue::After))
    }

    /// Writes changed statuses. Returns the time until a postponed write is due.
    async fn report(
        &self,
        key: &NamespacedName,
        observed: &Observed,
        plan: &Plan,
        state: &mut ClusterState,
    ) -> Result<Option<Duration>, Error> {
        let pending = &mut state.pending_status;
        if let (Some(infra), Some(status)) = (&observed.infra, &plan.cluster) {
            self.write_status(key, infra, status, None, pending).await?;
        }
        for (name, status) in &plan.machines {
            if let Some(machine) = observed.machines.get(name) {
                let object = &machine.object;
                self.write_status(key, object, status, Some(name), pending)
                    .await?;
            }
        }
        pending.retain(|name, _| {
            let is_planned = |name: &String| plan.machines.contains_key(name);
            name.as_ref().is_none_or(is_planned)
        });
        let first = pending.values().min();
        let age = first.map(|since| monotonic().saturating_duration_since(*since));
        Ok(age.map(|age| STATUS_DELAY.saturating_sub(age)))
    }

    /// Writes a changed status. Progress-only changes wait for [`STATUS_DELAY`].
    async fn write_status<K>(
        &self,
        key: &NamespacedName,
        object: &K,
        status: &K::Status,
        machine: Option<&String>,
        pending: &mut PendingStatus,
    ) -> Result<(), Error>
    where
        K: Namespaced + HasStatus,
        K::Status: Serialize + PartialEq,
    {
        let (before, time) = (object.status(), monotonic());
        let name = machine.cloned();
        if before != Some(status) {
            let since = *pending.entry(name.clone()).or_insert(time);
            let is_recent = time.saturating_duration_since(since) < STATUS_DELAY;
            // No controller acts on the status of a terminating object.
            let is_deleting = object.meta().deletion_timestamp.is_some();
            if is_recent && (is_deleting || serve::is_progress(before, status)) {
                return Ok(());
            }
            self.leader.check()?;
            let api = self.local.api::<K>(&key.namespace);
            let written = self.status_writer.apply_status(&api, object, status);
            if let StatusWrite::Written(written) = written.await? {
                self.expectations.wrote(key, written.as_ref(), monotonic());
            }
        }
        pending.remove(&name);
        Ok(())
    }
}
