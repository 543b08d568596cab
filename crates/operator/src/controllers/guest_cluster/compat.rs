//! The released field names, for outside callers only.

use guestcluster_planner::desired::Settings;
use guestcluster_shell::NamespacedName;
use guestcluster_shell::apply::Writer;
use guestcluster_shell::events::Events;
use guestcluster_shell::expectations::Expectations;
use guestcluster_shell::metrics::ReconcileMetrics;
use guestcluster_shell::queue::Requeue;
use kube::Client;

use super::state::ClusterStates;
use crate::cache::stores::Stores;
use crate::error::Error;
use crate::guest::client_cache::ClientCache;
use crate::n_plus_one::Analyzer;
use crate::secrets::SecretReader;
use crate::secrets::key_pool::KeyPool;
use crate::writes::leader::Leader;

/// State shared by all GuestCluster reconciles.
pub struct Context {
    /// Client for the infrastructure cluster.
    pub client: Client,
    /// Cached infrastructure objects.
    pub stores: Stores,
    /// Our writes that the stores may not reflect yet.
    pub ledger: Expectations,
    /// In-memory state of each cluster.
    pub memories: ClusterStates,
    /// Planner settings.
    pub settings: Settings,
    /// Writes objects.
    pub writer: Writer,
    /// Writes the status.
    pub status_writer: Writer,
    /// Applies a timeout to guest API calls.
    pub guest_calls: Writer,
    /// Reads Secrets.
    pub secrets: SecretReader,
    /// The guest client cache.
    pub doors: ClientCache,
    /// Pre-generated service account keys.
    pub keys: KeyPool,
    /// Leader election state.
    pub leader: Leader,
    /// Publishes events.
    pub events: Events,
    /// The N+1 analyzer.
    pub forecast: Analyzer,
    /// Reconcile metrics.
    pub metrics: ReconcileMetrics,
}

impl std::fmt::Debug for Context {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context")
            .field("stores", &self.stores)
            .finish_non_exhaustive()
    }
}

impl Context {
    /// Reconciles a GuestCluster.
    pub async fn reconcile(&self, key: &NamespacedName) -> Result<Requeue, Error> {
        let controller = super::Controller {
            client: self.client.clone(),
            stores: self.stores.clone(),
            expectations: self.ledger.clone(),
            states: self.memories.clone(),
            settings: self.settings.clone(),
            writer: self.writer.clone(),
            status_writer: self.status_writer.clone(),
            guest_calls: self.guest_calls.clone(),
            secrets: self.secrets.clone(),
            clients: self.doors.clone(),
            keys: self.keys.clone(),
            leader: self.leader.clone(),
            events: self.events.clone(),
            analyzer: self.forecast.clone(),
            metrics: self.metrics.clone(),
        };
        Box::pin(controller.reconcile(key)).await
    }
}
