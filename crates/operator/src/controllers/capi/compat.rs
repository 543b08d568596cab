//! The released field names, for outside callers only.

use guestcluster_api::HostMaintenance;
use guestcluster_foreign::core::HostNode;
use guestcluster_shell::apply::Writer;
use guestcluster_shell::health::Health;
use guestcluster_shell::shutdown::Shutdown;
use guestcluster_shell::store::Store;
use k8s_openapi::api::scheduling::v1::PriorityClass;
use kube::Client;
use kube::core::PartialObjectMeta;

use crate::cache::capi_machines::CapiMachines;
use crate::n_plus_one::Analyzer;
use crate::secrets::SecretReader;
use crate::writes::leader::Leader;

/// The provider's dependencies.
pub struct ProviderConfig {
    /// Client for the management cluster.
    pub client: Client,
    /// PriorityClasses.
    pub priority_classes: Store<PartialObjectMeta<PriorityClass>>,
    /// Hosts.
    pub hosts: Store<HostNode>,
    /// HostMaintenances.
    pub maintenances: Store<HostMaintenance>,
    /// Shares the provider's machines with the other controllers.
    pub bridged: CapiMachines,
    /// The N+1 analyzer.
    pub forecast: Analyzer,
    /// Reads Secrets.
    pub secrets: SecretReader,
    /// Writers for objects, status and guests, in that order.
    pub writers: [Writer; 3],
    /// Leader election state.
    pub leader: Leader,
}

impl std::fmt::Debug for ProviderConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProviderConfig").finish_non_exhaustive()
    }
}

/// Runs the Cluster API provider until shutdown.
pub async fn serve(config: ProviderConfig, health: &Health, shutdown: &Shutdown) {
    let mut site = super::Site::default();
    site.stores.hosts = config.hosts.clone();
    site.stores.maintenances = config.maintenances.clone();
    let provider = super::Provider {
        client: config.client,
        priority_classes: config.priority_classes,
        hosts: config.hosts,
        site,
        maintenances: config.maintenances,
        bridged: config.bridged,
        analyzer: config.forecast,
        secrets: config.secrets,
        writers: config.writers,
        leader: config.leader,
    };
    super::run(provider, health, shutdown).await;
}
