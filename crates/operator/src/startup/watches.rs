//! Builds the watches on the infrastructure cluster.
//!
//! | Kind | Cached | Enqueues |
//! |---|---|---|
//! | GuestCluster | full, with the spec in force | itself, maintenances, classes |
//! | GuestClusterClass | full | itself, its guests |
//! | GuestClusterRollout | full | its class, the guests that it is updating |
//! | HostMaintenance | full | maintenances, GuestClusters and Clusters with machines on the host |
//! | GuestClusterBackup | spec and status | its guest and that guest's backups |
//! | backup Pod | status | its guest's backups |
//! | VirtualMachine, VMI | partial, owned | owner (invalidating its probes), maintenances |
//! | Service, EndpointSlice, migration, MigrationPolicy | partial, owned | owner |
//! | DataVolume | partial, owned | owner, or the whole namespace for a golden image; bakes and the guests of its version for a node image |
//! | PVC of an image | metadata | the same as its DataVolume |
//! | VolumeSnapshot | partial, owned | its guest and that guest's backups |
//! | ControllerRevision | metadata, and a spec that status has no room for; owned | owner |
//! | PV | `claimRef` and node affinity | owner of the PVC |
//! | PVC, Secret, NetworkPolicy | metadata, owned | owner |
//! | Deployment, ServiceAccount, Role, RoleBinding, MachineSet, Machine, TLSRoute | partial, owned | owner |
//! | launcher Pod | partial, owned | owner, maintenances |
//! | any LoadBalancer Service | addresses and ports | nothing: a guest that waits for a port requeues itself |
//! | scheduled Pod | requests and host ports | N+1 analysis |
//! | Node | partial | all clusters, maintenances, N+1 analysis |
//! | StorageClass, PriorityClass, StorageProfile, ServiceCIDR, KubeVirt, CDI | partial | all clusters |
//! | any other NetworkPolicy | selector and policy types | clusters in its namespace |
//! | ResourceQuota | spec and status | clusters in its namespace |
//! | Namespace | metadata | clusters in it or using its images |

mod triggers;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::host_maintenance::HostMaintenance;
use guestcluster_api::labels;
use guestcluster_external_apis::cdi::DataVolume;
use guestcluster_external_apis::core::{HostNode, LauncherPod, SlimVolume};
use guestcluster_external_apis::kubevirt::KubeVirt;
use guestcluster_runtime::error::is_absent;
use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::store::{NamespacedName, Store, Watch};
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client, Resource, ResourceExt};
use serde::Serialize;
use tracing::warn;

use crate::cache::capi_machines::CapiMachines;
use crate::cache::csi::CsiStores;
use crate::cache::host_pod::{self, HostPod};
use crate::cache::stores::Stores;
use crate::cache::sync::SyncGate;
use crate::cache::views::{slim, slim_volume};
use crate::cache::{backups, isolation, load_balancing, revisions};
use crate::controllers::guest_cluster::state::ClusterStates;
use crate::infra_api::Cached;
use crate::n_plus_one::Analyzer;
use crate::timing::DEBOUNCE;
use guestcluster_planner::model::resolved::ResolvedGuest;
use triggers::{HostChanges, Triggers};

/// A class is enqueued by every change of its guests.
const CLASS_DEBOUNCE: Duration = Duration::from_secs(1);
const DISCOVERY_RETRY: Duration = Duration::from_secs(2);

/// All watches on the infrastructure cluster.
pub struct Watches {
    /// The stores that the watches fill.
    pub stores: Stores,
    /// Futures that the caller must poll.
    pub feeds: Vec<BoxFuture<'static, ()>>,
    /// Stores that must sync before reconciling.
    pub gates: Vec<SyncGate>,
    /// Guests whose backups need a reconcile.
    pub backups: Queue<NamespacedName>,
    /// Classes that need a reconcile.
    pub classes: Queue<NamespacedName>,
}

impl Debug for Watches {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watches")
            .field("feeds", &self.feeds.len())
            .finish_non_exhaustive()
    }
}

/// The controllers' work queues.
#[derive(Clone, Debug)]
pub struct Queues {
    /// Guest clusters.
    pub clusters: Queue<NamespacedName>,
    /// Maintenances.
    pub maintenances: Queue<NamespacedName>,
}

/// The optional APIs that are installed. Startup does not wait for a missing API, and its watch
/// picks it up later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Installed {
    /// HostMaintenance, whose CRD may be installed separately.
    pub maintenance: bool,
    /// KubeVirt.
    pub kubevirt: bool,
    /// KubeVirt's MigrationPolicy.
    pub migration_policies: bool,
    /// CDI.
    pub cdi: bool,
    /// ServiceCIDR, which came with Kubernetes 1.33.
    pub service_cidrs: bool,
    /// MachineSet and Machine.
    pub machine_sets: bool,
    /// The Gateway API's TLSRoute.
    pub routes: bool,
    /// VolumeSnapshot.
    pub snapshots: bool,
}

impl Installed {
    /// Runs API discovery, retrying until it succeeds.
    pub async fn discover(client: &Client) -> Self {
        Self {
            maintenance: serves_resource(client, "guestcluster.dev/v1alpha1", "hostmaintenances")
                .await,
            kubevirt: serves_resource(client, "kubevirt.io/v1", "virtualmachines").await,
            migration_policies: serves_resource(
                client,
                "migrations.kubevirt.io/v1alpha1",
                "migrationpolicies",
            )
            .await,
            cdi: serves_resource(client, "cdi.kubevirt.io/v1beta1", "datavolumes").await,
            service_cidrs: serves_resource(client, "networking.k8s.io/v1", "servicecidrs").await,
            machine_sets: serves_resource(client, "guestcluster.dev/v1alpha1", "machinesets").await,
            routes: serves_resource(client, "gateway.networking.k8s.io/v1", "tlsroutes").await,
            snapshots: serves_resource(client, "snapshot.storage.k8s.io/v1", "volumesnapshots")
                .await,
        }
    }
}

async fn serves_resource(client: &Client, group_version: &str, plural: &str) -> bool {
    loop {
        match client.list_api_group_resources(group_version).await {
            Ok(list) => {
                return list
                    .resources
                    .iter()
                    .any(|resource| resource.name == plural);
            }
            Err(error) if is_absent(&error) => return false,
            Err(error) => warn!(%error, group_version, "API discovery failed"),
        }
        tokio::time::sleep(DISCOVERY_RETRY).await;
    }
}

impl Watches {
    /// Builds all watches. Changes enqueue reconciles in `queues`.
    pub fn build(
        client: &Client,
        queues: &Queues,
        states: &ClusterStates,
        analyzer: &Analyzer,
        capi_machines: &CapiMachines,
        installed: Installed,
    ) -> Self {
        let clusters = Watch::new(Api::all(client.clone()));
        let (clusters, clusters_feed) = clusters.split();
        let maintenances = Watch::new(Api::<HostMaintenance>::all(client.clone()));
        let (maintenances, maintenances_feed) = maintenances.split();
        let triggers = Triggers {
            backups: Queue::new(DEBOUNCE),
            classes: Queue::new(CLASS_DEBOUNCE),
            queues: queues.clone(),
            maintenances: maintenances.clone(),
            states: states.clone(),
            analyzer: analyzer.clone(),
            capi_machines: capi_machines.clone(),
            clusters: clusters.clone(),
        };
        let mut builder = Builder {
            client,
            triggers: triggers.clone(),
            feeds: Vec::new(),
            gates: Vec::new(),
        };
        builder.gate("GuestCluster", &clusters);
        builder.feeds.push(
            clusters_feed
                .run(move |c: &ResolvedGuest| triggers.cluster(c))
                .boxed(),
        );
        if installed.maintenance {
            builder.gate("HostMaintenance", &maintenances);
        }
        let triggers = builder.triggers.clone();
        builder.feeds.push(
            maintenances_feed
                .run(move |m: &HostMaintenance| triggers.maintenance(m))
                .boxed(),
        );
        let stores = builder.stores(clusters, maintenances, installed);
        Self {
            stores,
            feeds: builder.feeds,
            gates: builder.gates,
            backups: builder.triggers.backups,
            classes: builder.triggers.classes,
        }
    }
}

struct Builder<'a> {
    client: &'a Client,
    triggers: Triggers,
    feeds: Vec<BoxFuture<'static, ()>>,
    gates: Vec<SyncGate>,
}

impl Builder<'_> {
    fn stores(
        &mut self,
        clusters: Store<ResolvedGuest>,
        maintenances: Store<HostMaintenance>,
        installed: Installed,
    ) -> Stores {
        let disks = self.disks(installed.cdi);
        let load_balancers = Watch::new(self.all()).fields(load_balancing::SELECTOR);
        let foreign_policies = Watch::new(self.all()).labels(&format!("!{}", labels::CLUSTER));
        Stores {
            clusters,
            maintenances,
            backups: self.backups(),
            backup_storage: backups::StorageChecks::default(),
            backup_pods: self.backup_pods(),
            classes: self.add(Watch::new(self.all()), false, Triggers::class),
            rollouts: self.add(Watch::new(self.all()), false, Triggers::rollout),
            vms: self.packed(Triggers::machine, installed.kubevirt),
            vmis: self.packed(Triggers::machine, installed.kubevirt),
            migrations: self.owned(Triggers::child, installed.kubevirt),
            migration_policies: self.owned(Triggers::child, installed.migration_policies),
            volumes: self.volumes(&disks),
            disks,
            node_images: self.images(&[labels::DISK_BAKED], installed.cdi),
            image_claims: self.images(&[labels::DISK_BAKED, labels::DISK_GOLDEN], true),
            network_policies: self.packed(Triggers::child, true),
            foreign_policies: self.add(foreign_policies, true, Triggers::in_namespace),
            host_addresses: isolation::HostAddresses::default(),
            revisions: self.add(
                self.owned_watch().slim(revisions::slim).packed(),
                true,
                Triggers::child,
            ),
            claims: self.packed(Triggers::child, true),
            secrets: self.packed(Triggers::child, true),
            services: self.packed(Triggers::child, true),
            slices: self.packed(Triggers::child, true),
            csi: CsiStores {
                service_accounts: self.owned(Triggers::child, true),
                roles: self.owned(Triggers::child, true),
                role_bindings: self.owned(Triggers::child, true),
                deployments: self.owned(Triggers::child, true),
            },
            machine_sets: self.owned(Triggers::child, installed.machine_sets),
            machines: self.owned(Triggers::child, installed.machine_sets),
            routes: self.owned(Triggers::child, installed.routes),
            snapshots: self.owned(Triggers::snapshot, installed.snapshots),
            launchers: self.launchers(),
            load_balancers: self.add(load_balancers, true, |_, _| {}),
            load_balancing: load_balancing::Detected::default(),
            host_pods: self.host_pods(),
            hosts: self.hosts(),
            storage_classes: self.global(true),
            quotas: self.add(Watch::new(self.all()).slim(slim), true, Triggers::quota),
            priority_classes: self.global(true),
            service_cidrs: self.global(installed.service_cidrs),
            namespaces: self.add(Watch::new(self.all()), true, |triggers, namespace| {
                triggers.namespace(namespace);
            }),
            kubevirts: self.global::<KubeVirt>(installed.kubevirt),
            cdis: self.global(false),
            storage_profiles: self.global(installed.cdi),
        }
    }

    /// Watches a kind that clusters own.
    fn owned<K: Cached>(&mut self, on_change: fn(&Triggers, &K), must_sync: bool) -> Store<K> {
        self.add(self.owned_watch(), must_sync, on_change)
    }

    /// Watches an owned kind that is numerous, and that no guest's reconcile reads in full.
    fn packed<K>(&mut self, on_change: fn(&Triggers, &K), must_sync: bool) -> Store<K>
    where
        K: Cached + Serialize,
    {
        self.add(self.owned_watch().packed(), must_sync, on_change)
    }

    fn owned_watch<K: Cached>(&self) -> Watch<K> {
        Watch::new(self.all())
            .labels(labels::CLUSTER)
            .indexed_by(labels::CLUSTER_UID)
            .slim(slim)
    }

    /// A tenant can make each object a megabyte, so pages are small.
    fn backups(&mut self) -> Store<GuestClusterBackup> {
        let watch = Watch::new(self.all())
            .slim(crate::cache::guest_backups::slim)
            .page_size(20);
        self.add(watch, false, Triggers::backup)
    }

    fn backup_pods(&mut self) -> Store<Pod> {
        let watch = Watch::new(self.all::<Pod>())
            .labels(labels::BACKUP_TASK)
            .indexed_by(labels::BACKUP_OF)
            .slim(|pod| pod.spec = None);
        self.add(watch, false, Triggers::backup_pod)
    }

    fn launchers(&mut self) -> Store<LauncherPod> {
        let selector = format!(
            "{},{}={}",
            labels::CLUSTER,
            labels::KUBEVIRT_APP,
            labels::KUBEVIRT_LAUNCHER
        );
        let watch = Watch::new(self.all())
            .labels(&selector)
            .indexed_by(labels::CLUSTER_UID)
            .slim(slim)
            .packed();
        self.add(watch, true, Triggers::launcher)
    }

    /// Disks, and golden images, which belong to no cluster.
    fn disks(&mut self, must_sync: bool) -> Store<DataVolume> {
        let watch = Watch::new(self.all())
            .labels(labels::DISK)
            .indexed_by(labels::CLUSTER_UID)
            .slim(slim)
            .packed();
        self.add(watch, must_sync, Triggers::disk)
    }

    fn images<K: Cached>(&mut self, purposes: &[&str], must_sync: bool) -> Store<K> {
        let selector = format!("{} in ({})", labels::DISK, purposes.join(","));
        let watch = Watch::new(self.all()).labels(&selector).slim(slim);
        self.add(watch, must_sync, Triggers::image)
    }

    /// Startup does not wait for PVs: they are optional, and RBAC may forbid listing them.
    fn volumes(&mut self, disks: &Store<DataVolume>) -> Store<SlimVolume> {
        let watch = Watch::new(self.all::<SlimVolume>())
            .slim(slim_volume)
            .indexed_with(|volume| Some(&volume.spec.claim_ref.as_ref()?.namespace));
        let (store, feed) = watch.split();
        let (triggers, disks) = (self.triggers.clone(), disks.clone());
        // If the DataVolume is not cached yet, its own event enqueues the cluster.
        let on_change = move |volume: &SlimVolume| {
            let pvc = volume.spec.claim_ref.as_ref();
            let pvc = pvc.map(|pvc| NamespacedName::new(&pvc.namespace, &pvc.name));
            if let Some(disk) = pvc.and_then(|pvc| disks.get(&pvc)) {
                triggers.disk(&disk);
            }
        };
        self.feeds.push(feed.run(on_change).boxed());
        store
    }

    /// Watches a kind that affects all clusters.
    fn global<K: Cached>(&mut self, must_sync: bool) -> Store<K> {
        self.add(Watch::new(self.all()), must_sync, |triggers, _: &K| {
            triggers.all_clusters();
        })
    }

    /// Watches Nodes, ignoring kubelet heartbeats.
    fn hosts(&mut self) -> Store<HostNode> {
        let (store, feed) = Watch::new(self.all::<HostNode>()).split();
        self.gate("Node", &store);
        let (triggers, cached, mut changes) =
            (self.triggers.clone(), store.clone(), HostChanges::default());
        let on_change = move |host: &HostNode| {
            let is_gone = cached.get(&NamespacedName::of(host)).is_none();
            if changes.has_changed(host, is_gone) {
                triggers.all_maintenances();
                triggers.capi_machines.enqueue_clusters_on(&host.name_any());
                triggers.analyzer.invalidate();
                triggers.all_clusters();
            }
        };
        self.feeds.push(feed.run(on_change).boxed());
        store
    }

    /// Watches all active Pods. They change constantly, so they trigger only the N+1 analysis. A
    /// cluster waiting for capacity requeues itself.
    ///
    /// Launcher Pods have a second watch that includes pending and terminated Pods. A single
    /// unfiltered watch would also cache every finished Job.
    fn host_pods(&mut self) -> Store<HostPod> {
        let watch = Watch::new(self.all())
            .fields(host_pod::ACTIVE_PODS_SELECTOR)
            .indexed_by(labels::CLUSTER_UID)
            .slim(host_pod::slim_pod);
        self.add(watch, true, |triggers, _: &HostPod| {
            triggers.analyzer.invalidate();
        })
    }

    fn add<K: Cached>(
        &mut self,
        watch: Watch<K>,
        must_sync: bool,
        on_change: fn(&Triggers, &K),
    ) -> Store<K> {
        let (store, feed) = watch.split();
        if must_sync {
            self.gate(&K::kind(&()), &store);
        }
        let triggers = self.triggers.clone();
        self.feeds.push(
            feed.run(move |object: &K| on_change(&triggers, object))
                .boxed(),
        );
        store
    }

    fn gate<K: Send + Sync + 'static>(&mut self, kind: &str, store: &Store<K>) {
        self.gates.push(SyncGate {
            kind: kind.to_owned(),
            store: Arc::new(store.clone()),
        });
    }

    fn all<K: Resource<DynamicType = ()>>(&self) -> Api<K> {
        Api::all(self.client.clone())
    }
}
