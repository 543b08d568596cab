//! What all reconciles share, and the parts of it that are handed to a step or feature.

use guestcluster_planner::model::desired::Settings;
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::events::Events;
use guestcluster_runtime::expectations::Expectations;
use guestcluster_runtime::metrics::ReconcileMetrics;
use kube::Client;

use super::guest_clients::GuestClients;
use super::state::ClusterStates;
use super::status::Reporter;
use crate::cache::stores::Stores;
use crate::guest::client_cache::ClientCache;
use crate::infra_api::InfraApi;
use crate::n_plus_one::Analyzer;
use crate::secrets::SecretReader;
use crate::secrets::key_pool::KeyPool;
use crate::writes::leader::Leader;
use crate::writes::status::StatusWriter;

/// State shared by all GuestCluster reconciles.
pub(crate) struct Controller {
    /// Client for the infrastructure cluster.
    pub client: Client,
    /// Cached infrastructure objects.
    pub stores: Stores,
    /// Our writes that the stores may not reflect yet.
    pub expectations: Expectations,
    /// In-memory state of each cluster.
    pub states: ClusterStates,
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
    pub clients: ClientCache,
    /// Pre-generated service account keys.
    pub keys: KeyPool,
    /// Leader election state.
    pub leader: Leader,
    /// Publishes events.
    pub events: Events,
    /// The N+1 analyzer.
    pub analyzer: Analyzer,
    /// Reconcile metrics.
    pub metrics: ReconcileMetrics,
}

impl Controller {
    pub(crate) const fn infra(&self) -> InfraApi<'_> {
        InfraApi {
            client: &self.client,
            writer: &self.writer,
        }
    }

    pub(super) const fn guests(&self) -> GuestClients<'_> {
        GuestClients {
            cache: &self.clients,
            calls: &self.guest_calls,
            states: &self.states,
        }
    }

    pub(super) const fn reporter(&self) -> Reporter<'_> {
        Reporter {
            client: &self.client,
            status: StatusWriter {
                writer: &self.status_writer,
                leader: &self.leader,
                expectations: &self.expectations,
            },
            events: &self.events,
        }
    }
}
