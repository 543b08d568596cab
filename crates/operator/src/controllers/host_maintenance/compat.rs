//! The released field names, for outside callers only.

use guestcluster_shell::NamespacedName;
use guestcluster_shell::apply::Writer;
use guestcluster_shell::events::Events;
use guestcluster_shell::expectations::Expectations;
use guestcluster_shell::queue::Requeue;
use kube::Client;

use super::FirstSeen;
use crate::cache::capi_machines::CapiMachines;
use crate::cache::stores::Stores;
use crate::error::Error;
use crate::n_plus_one::Analyzer;
use crate::writes::leader::Leader;

/// State shared by all HostMaintenance reconciles.
pub struct Context {
    /// Client for the infrastructure cluster.
    pub client: Client,
    /// Cached infrastructure objects.
    pub stores: Stores,
    /// Our writes that the stores may not reflect yet.
    pub ledger: Expectations,
    /// Writes objects.
    pub writer: Writer,
    /// Writes the status.
    pub status_writer: Writer,
    /// The N+1 analyzer.
    pub forecast: Analyzer,
    /// Cluster API machines.
    pub bridged: CapiMachines,
    /// When each maintenance was first seen.
    pub asked: FirstSeen,
    /// Leader election state.
    pub leader: Leader,
    /// Publishes events.
    pub events: Events,
}

impl std::fmt::Debug for Context {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context")
            .field("stores", &self.stores)
            .finish_non_exhaustive()
    }
}

impl Context {
    /// Reconciles a HostMaintenance.
    pub async fn reconcile(&self, key: &NamespacedName) -> Result<Requeue, Error> {
        let controller = super::Controller {
            client: self.client.clone(),
            stores: self.stores.clone(),
            expectations: self.ledger.clone(),
            writer: self.writer.clone(),
            status_writer: self.status_writer.clone(),
            analyzer: self.forecast.clone(),
            bridged: self.bridged.clone(),
            asked: self.asked.clone(),
            leader: self.leader.clone(),
            events: self.events.clone(),
        };
        Box::pin(controller.reconcile(key)).await
    }
}
