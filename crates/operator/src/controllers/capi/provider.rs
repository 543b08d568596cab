//! Starts the provider's watches, reconcile loops and health checks.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_api::host_maintenance::HostMaintenance;
use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_external_apis::core::HostNode;
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::health::Health;
use guestcluster_runtime::queue::{Limits, Loop};
use guestcluster_runtime::shutdown::Shutdown;
use guestcluster_runtime::store::{NamespacedName, Store};
use k8s_openapi::api::scheduling::v1::PriorityClass;
use kube::Client;
use kube::core::PartialObjectMeta;
use tracing::{info, warn};

use super::templates::discover_schemas;
use super::{
    CapkDetector, ClusterStates, Context, ExternalClusters, GuestClients, InfraCluster, Queues,
    Stores,
};
use crate::cache::capi_machines::{Caches, CapiMachines};
use crate::cache::capi_stores::Watches;
use crate::cache::sync::wait_for_sync;
use crate::mutex::lock;
use crate::n_plus_one::Analyzer;
use crate::secrets::SecretReader;
use crate::timing::{DEBOUNCE, STALL_TIMEOUT};
use crate::writes::leader::Leader;

const CRD_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The provider's dependencies.
pub(crate) struct Provider {
    /// Client for the management cluster.
    pub client: Client,
    /// PriorityClasses.
    pub priority_classes: Store<PartialObjectMeta<PriorityClass>>,
    /// Hosts.
    pub hosts: Store<HostNode>,
    /// The rest of the management cluster.
    pub site: super::Site,
    /// HostMaintenances.
    pub maintenances: Store<HostMaintenance>,
    /// Shares the provider's machines with the other controllers.
    pub capi_machines: CapiMachines,
    /// The N+1 analyzer.
    pub analyzer: Analyzer,
    /// Reads Secrets.
    pub secrets: SecretReader,
    /// Writers for objects, status and guests, in that order.
    pub writers: [Writer; 3],
    /// Leader election state.
    pub leader: Leader,
}

/// Shared with the readiness check.
#[derive(Clone, Debug, Default)]
struct NotReadyReason(Arc<Mutex<Option<String>>>);

impl NotReadyReason {
    fn set(&self, reason: Option<&str>) {
        let mut current = lock(&self.0);
        if current.as_deref() == reason {
            return;
        }
        if let Some(reason) = reason {
            info!(reason, "Cluster API provider is not ready");
        }
        *current = reason.map(str::to_owned);
    }

    fn get(&self) -> Option<String> {
        lock(&self.0).clone()
    }
}

/// Runs the Cluster API provider until shutdown.
pub(crate) async fn run(config: Provider, health: &Health, shutdown: &Shutdown) {
    let (not_ready, capk) = (NotReadyReason::default(), CapkDetector::default());
    let (startup, detector) = (not_ready.clone(), capk.clone());
    health.check("capk-provider", move || {
        let blocker = startup.get().or_else(|| detector.blocker());
        blocker.map_or(Ok(()), Err)
    });
    let (schema, contract) = tokio::select! {
        found = wait_for_crds(&config.client, &not_ready, |found| config.capi_machines.set_expected(found)) => found,
        _ = shutdown.requested() => return,
    };
    info!(?schema, ?contract, "serving Cluster API");
    let watch = capk.clone().watch(config.client.clone());
    let queues = Queues::new(DEBOUNCE);
    let [writer, status_writer, guest_calls] = config.writers;
    let mut watches = Watches::new(&config.client, None, &queues);
    let stores = Stores::new(&mut watches);
    let local = InfraCluster::local(&config.client, &stores, &mut watches, &writer);
    let context = Context {
        schemas: Mutex::new((schema, contract)),
        queue: queues.clusters.clone(),
        expectations: stores.expectations(),
        stores,
        local: Arc::new(local),
        external: ExternalClusters::new(config.secrets.clone(), writer.clone(), queues.clone()),
        hosts: config.hosts,
        site: config.site,
        priority_classes: config.priority_classes,
        maintenances: config.maintenances,
        analyzer: config.analyzer,
        states: ClusterStates::default(),
        writer,
        status_writer,
        guest_calls,
        guests: GuestClients::new(config.secrets.clone()),
        secrets: config.secrets,
        capk,
        leader: config.leader,
    };
    let feeds = futures::future::join_all(watches.feeds);
    let work = async {
        not_ready.set(Some("waiting for Cluster API caches to sync"));
        wait_for_sync(&watches.gates).await;
        not_ready.set(None);
        config.capi_machines.set_synced(Caches {
            stores: context.stores.clone(),
            vms: context.local.vms.clone(),
            vmis: context.local.vmis.clone(),
            launchers: context.local.launchers.clone(),
            queue: queues.clusters.clone(),
            capk: context.capk.clone(),
        });
        run_controllers(&context, &config.client, queues, health, shutdown).await;
    };
    tokio::select! {
        // Only `work` completes, on shutdown.
        _ = feeds => {}
        () = watch => {}
        () = work => {}
    }
}

/// Fails readiness until the returned future has found the CRDs. Every replica needs this, because
/// only the leader runs [`serve`].
pub(crate) fn require_crds(client: Client, health: &Health) -> impl Future<Output = ()> + use<> {
    let not_ready = NotReadyReason::default();
    not_ready.set(Some("looking for the Cluster API CRDs"));
    let reason = not_ready.clone();
    health.check("cluster-api", move || reason.get().map_or(Ok(()), Err));
    async move {
        wait_for_crds(&client, &not_ready, |_| ()).await;
        not_ready.set(None);
    }
}

/// Waits for the CAPK CRDs and returns their schema and contract versions.
async fn wait_for_crds(
    client: &Client,
    not_ready: &NotReadyReason,
    on_result: impl Fn(bool),
) -> (Schema, Schema) {
    loop {
        let found = discover_schemas(client).await;
        if let Ok(found) = &found {
            on_result(found.is_ok());
        }
        match found {
            Ok(Ok(found)) => return found,
            Ok(Err(missing)) => not_ready.set(Some(missing)),
            Err(error) => {
                warn!(%error, "cannot read the Cluster API CRDs");
                not_ready.set(Some("cannot read the Cluster API CRDs"));
            }
        }
        tokio::time::sleep(CRD_POLL_INTERVAL).await;
    }
}

async fn run_controllers(
    context: &Context,
    client: &Client,
    queues: Queues,
    health: &Health,
    shutdown: &Shutdown,
) {
    let follow = context.follow_crds(client, queues.templates.clone());
    let clusters = Loop::new(queues.clusters, Limits::default())
        .fair_by(|key| &key.namespace)
        .heartbeat(health.heartbeat("capk-provider", STALL_TIMEOUT));
    let templates = Loop::new(queues.templates, Limits::default());
    let reconcile_cluster = |key: NamespacedName| async move { context.reconcile(&key).await };
    let reconcile_template =
        |key: NamespacedName| async move { context.reconcile_template(&key).await };
    let loops = futures::future::join(
        clusters.run(shutdown, reconcile_cluster),
        templates.run(shutdown, reconcile_template),
    );
    tokio::select! {
        _ = loops => {}
        () = follow => {}
    }
}
