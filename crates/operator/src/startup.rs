//! Starts the watches, leader election and controllers, and runs them until shutdown.

pub mod args;
mod contexts;
mod election;
pub(crate) mod gauges;
mod pod_mtu;
mod tasks;
pub(crate) mod watches;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use guestcluster_api::labels::managers;
use guestcluster_planner::model::desired::Settings;
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::client::connect;
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::events::Events;
use guestcluster_runtime::health::Health;
use guestcluster_runtime::kubeconfig;
use guestcluster_runtime::metrics::Metrics;
use guestcluster_runtime::queue::{Limits, Loop, Queue};
use guestcluster_runtime::shutdown::{self, Cause, Shutdown};
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::api::core::v1::Pod;
use kube::config::Kubeconfig;
use kube::{Api, Client, Config};
use tracing::{info, warn};

use crate::cache::capi_machines::CapiMachines;
use crate::cache::sync::{SyncGate, wait_for_sync};
use crate::controllers::guest_cluster::state::ClusterStates;
use crate::controllers::guest_cluster::{Controller, etcd};
use crate::controllers::{addons, backup, baking, capi, class, guest_metrics, host_maintenance};
use crate::guest::client_cache::ClientCache;
use crate::n_plus_one::Analyzer;
use crate::secrets::SecretReader;
use crate::secrets::key_pool::KeyPool;
use crate::timing::{DEBOUNCE, STALL_TIMEOUT};
use crate::writes::leader::API_TIMEOUT;
use args::Args;
use election::Election;
use tasks::Tasks;
use watches::{Installed, Queues, Watches};

/// Used as the Lease name and the event source.
const NAME: &str = "guestcluster-operator";
const GUEST_API_TIMEOUT: Duration = Duration::from_millis(2500);

/// Runs the operator until a signal, a lost Lease or a task failure.
///
/// # Errors
/// If startup fails.
pub async fn run(args: Args) -> anyhow::Result<Cause> {
    let client = client()?;
    let (stop, shutdown) = shutdown::channel();
    let (mut tasks, diagnostics) = (Tasks::new(&stop), Diagnostics::new());
    let watching = diagnostics.register_discovery_check();
    tasks.serve(&args, &client, &diagnostics, &shutdown).await?;

    let installed = tokio::select! {
        installed = Installed::discover(&client) => installed,
        cause = shutdown.requested() => return Ok(cause),
    };
    let args = with_own_image(args, &client).await?;
    let (queues, identity) = (queues(), identity(&args));
    let states = ClusterStates::with_queue(queues.clusters.clone());
    let (analyzer, capi) = (Analyzer::default(), CapiMachines::new(args.capk_provider));
    let watches = Watches::build(&client, &queues, &states, &analyzer, &capi, installed);
    diagnostics.register_stores(&watches, &queues.clusters, &analyzer);
    watching.store(true, Ordering::Relaxed);
    let (keys, fill_keys) = KeyPool::new();
    let election = Election::start(&args, &client, &identity, &stop)?;
    let writer = Writer::new(managers::OPERATOR, API_TIMEOUT);
    let secrets = SecretReader::new(client.clone(), writer.clone());
    tasks.watch(watches.feeds);
    let context = Controller {
        expectations: watches.stores.expectations(),
        stores: watches.stores,
        states,
        settings: settings(&args),
        writer,
        status_writer: Writer::new(managers::STATUS, API_TIMEOUT),
        guest_calls: Writer::new(managers::GUEST, GUEST_API_TIMEOUT),
        clients: ClientCache::new(secrets.clone()),
        secrets,
        keys,
        leader: election.leader.clone(),
        events: Events::new(client.clone(), NAME, &identity),
        analyzer,
        metrics: diagnostics.metrics.reconcile(),
        client,
    };
    diagnostics.register_leader_gauges(&context, watches.gates.clone());
    if wait_until_ready(&context, &watches.gates, &shutdown).await {
        tasks.fill_keys(fill_keys);
        tasks.monitor_hosts(&context, &queues.clusters);
        tasks.analyze(&context, &queues.clusters, &capi);
        let hosts = contexts::maintenance(&context, capi, &identity);
        let (health, guests) = (&diagnostics.health, queues.clusters.clone());
        let (addons, baking) = (contexts::addons(&context), contexts::baking(&context));
        let (class, backup) = (contexts::class(&context), contexts::backup(&context));
        tokio::join!(
            addons::run(&addons, guests.clone(), health, &shutdown),
            run_controllers(&args, &diagnostics, queues, &context, &hosts, &shutdown),
            baking::run(&baking, &guests, health, &shutdown),
            class::run(&class, watches.classes, health, &shutdown),
            backup::run(&backup, watches.backups, &guests, health, &shutdown),
        );
    }
    let cause = shutdown.requested().await;
    election.release().await;
    Ok(cause)
}

/// Defaults `--image` to this Pod's image. A flag in the chart would miss the image overrides of
/// clusterctl and Kustomize.
async fn with_own_image(mut args: Args, client: &Client) -> anyhow::Result<Args> {
    if let (None, Some(name)) = (&args.image, &args.identity) {
        let pods = Api::<Pod>::namespaced(client.clone(), &args.lease_namespace);
        let pod = pods
            .get_opt(name)
            .await
            .context("cannot read the operator's Pod")?;
        let mut containers = pod
            .and_then(|pod| pod.spec)
            .into_iter()
            .flat_map(|spec| spec.containers);
        args.image = containers
            .find(|container| container.name == "manager")
            .and_then(|container| container.image);
    }
    Ok(args)
}

fn queues() -> Queues {
    Queues {
        clusters: Queue::new(DEBOUNCE),
        maintenances: Queue::new(DEBOUNCE),
    }
}

/// The in-cluster API is never proxied: a `NO_PROXY` that is injected into Pods often omits its address.
fn config() -> anyhow::Result<Config> {
    let from_file = || {
        let file = Kubeconfig::read().map_err(|error| kubeconfig::describe(&error));
        anyhow::Ok(kubeconfig::resolve(
            &file.map_err(anyhow::Error::msg)?,
            None,
        )?)
    };
    from_file().or_else(|error| {
        Config::incluster().with_context(|| {
            format!("cannot load a kubeconfig ({error}) or the in-cluster configuration")
        })
    })
}

fn client() -> anyhow::Result<Client> {
    let mut config = config()?;
    config.apply_debug_overrides();
    let agent = concat!("guestcluster-operator/", env!("CARGO_PKG_VERSION"));
    config.headers.push((
        http::header::USER_AGENT,
        http::HeaderValue::from_static(agent),
    ));
    connect(&config).context("cannot create the Kubernetes client")
}

fn settings(args: &Args) -> Settings {
    Settings {
        infra_pod_cidrs: args.infra_pod_cidrs.clone(),
        infra_service_cidrs: args.infra_service_cidrs.clone(),
        infra_overlay_ports: args.infra_overlay_ports.clone(),
        infra_pod_mtu: args.infra_pod_mtu.or_else(pod_mtu::detect),
        infra_keeps_vm_addresses: args.infra_keeps_vm_addresses,
        operator_namespace: args.lease_namespace.clone(),
        unhealthy_after: Some(args.unhealthy_after),
        image: args.image.clone(),
        etcd_repository: args.etcd_repository.clone(),
        csi: args.csi.clone().into(),
        default_images: guestcluster_planner::model::default_images::DefaultImages::default(),
        load_balancers: guestcluster_planner::model::load_balancers::limits::Limits {
            max_per_guest: args.max_load_balancers,
            max_ports_per_guest: args.max_load_balancer_ports,
            annotations: args.load_balancer_annotations.clone(),
            force_cluster_traffic_policy: args.force_cluster_traffic_policy,
            on_hosts: args.load_balancers_on_hosts,
            reserved_host_ports: args.reserved_host_ports.clone(),
        },
        backup_proxy: args.proxy.clone().into(),
        node_images: Arc::new(args.node_images.clone()),
        helper_pods: Arc::new(args.helper_pods.clone()),
        isolation: Arc::new(args.isolation.clone()),
        gateways: args.gateways.clone(),
        autoscaler: guestcluster_planner::model::autoscaling::Images::new(
            args.autoscaler_repository.clone(),
            args.autoscaler_tags.clone(),
        ),
    }
}

async fn run_controllers(
    args: &Args,
    diagnostics: &Diagnostics,
    queues: Queues,
    context: &Controller,
    maintenance: &host_maintenance::Controller,
    shutdown: &Shutdown,
) {
    let limits = Limits {
        concurrency: args.concurrency,
        ..Limits::default()
    };
    let clusters = Loop::new(queues.clusters, limits)
        .fair_by(|key| &key.namespace)
        .heartbeat(diagnostics.health.heartbeat("reconcile", STALL_TIMEOUT))
        .metrics(context.metrics.clone());
    let maintenances = Loop::new(queues.maintenances, Limits::default())
        .heartbeat(diagnostics.health.heartbeat("maintenance", STALL_TIMEOUT));
    let reconcile_cluster = |key: NamespacedName| async move { context.reconcile(&key).await };
    let reconcile_maintenance =
        |key: NamespacedName| async move { maintenance.reconcile(&key).await };
    let provider = async {
        if args.capk_provider {
            let config = contexts::provider(context, &maintenance.capi_machines);
            capi::run(config, &diagnostics.health, shutdown).await;
        }
    };
    let readings = guest_metrics::Context {
        clients: &context.clients,
        targets: &context.states.metric_targets,
        interval: args.guest_metrics_interval,
    };
    info!("starting controllers");
    let cancelled = tokio::join!(
        clusters.run(shutdown, reconcile_cluster),
        maintenances.run(shutdown, reconcile_maintenance),
        guest_metrics::run(readings, &diagnostics.metrics, shutdown),
        provider
    );
    let (clusters, maintenances) = (cancelled.0.len(), cancelled.1.len());
    if clusters + maintenances > 0 {
        warn!(clusters, maintenances, "reconciles cancelled by shutdown");
    }
}

/// Health checks and metrics.
struct Diagnostics {
    health: Health,
    metrics: Metrics,
}

impl Diagnostics {
    fn new() -> Self {
        Self {
            health: Health::new(),
            metrics: Metrics::new("guestcluster_operator"),
        }
    }

    /// Fails readiness until the returned flag is set.
    fn register_discovery_check(&self) -> Arc<AtomicBool> {
        let watching = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&watching);
        let check = move || {
            let missing = || "waiting for API discovery".to_owned();
            flag.load(Ordering::Relaxed)
                .then_some(())
                .ok_or_else(missing)
        };
        self.health.check("watches", check);
        watching
    }

    /// Registers the gauges that depend on running the controllers.
    fn register_leader_gauges(&self, context: &Controller, gates: Vec<SyncGate>) {
        etcd::gauges::register(&self.metrics, context.states.clone());
        let (leader, reports) = (context.leader.clone(), context.states.health.clone());
        self.metrics.collect(move |sink| {
            let now = monotonic();
            let is_active = leader.allows(now, Duration::ZERO)
                && gates.iter().all(|gate| gate.store.is_ready());
            let help = "Whether this replica holds the Lease and has synced its caches (1 or 0)";
            sink.gauge("leader", help, &[], is_active.into());
            reports.gauges(sink, now);
        });
    }

    /// Registers the gauges and a readiness check for each store.
    fn register_stores(
        &self,
        watches: &Watches,
        queue: &Queue<NamespacedName>,
        analyzer: &Analyzer,
    ) {
        gauges::register_gauges(&self.metrics, &watches.stores, queue, analyzer);
        for gate in watches.gates.clone() {
            let check = move || {
                let not_synced = || format!("waiting for the {} cache to sync", gate.kind);
                gate.store.is_ready().then_some(()).ok_or_else(not_synced)
            };
            self.health.check("stores", check);
        }
    }
}

/// Waits for leadership and synced stores. Returns `false` on shutdown.
async fn wait_until_ready(context: &Controller, gates: &[SyncGate], shutdown: &Shutdown) -> bool {
    let ready = async {
        wait_for_sync(gates).await;
        tokio::select! {
            biased;
            is_leader = context.leader.elected() => is_leader,
            never = Box::pin(context.deputize()) => match never {},
        }
    };
    tokio::select! {
        is_leader = ready => is_leader,
        _ = shutdown.requested() => false,
    }
}

/// Returns a unique identity, even if replicas share a name.
fn identity(args: &Args) -> String {
    let host = || std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let name = args
        .identity
        .clone()
        .unwrap_or_else(|| host().trim().to_owned());
    format!("{name}_{:016x}", rand::random::<u64>())
}
