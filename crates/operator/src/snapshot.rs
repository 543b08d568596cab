//! Reads the inputs of the planner and the N+1 analysis once, for the kubectl plugin.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;

use guestcluster_api::labels;
use guestcluster_capacity::{Host, Usage};
use guestcluster_cluster_api::capi::MACHINE_NAME;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::n_plus_one::{Fleet, FleetView};
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::error::is_absent;
use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::store::{NamespacedName, Store, Watch};
use kube::{Api, Client};

use crate::cache::capi_machines::{Caches, CapiMachines};
use crate::cache::host_snapshots::HostSnapshots;
use crate::cache::stores::Stores;
use crate::cache::{architecture, capacity, capi_stores, host_pod, load_balancing};
use crate::capk_detection::CapkDetector;
use crate::controllers::guest_cluster::observe::cached::without_probes;
use crate::infra_api::{Cached, Namespaced};
use crate::n_plus_one::fleet;
use crate::timing::DEBOUNCE;

/// A failed list request.
#[derive(Debug, thiserror::Error)]
#[error("cannot list {resource}")]
pub struct ListError {
    /// The plural resource name.
    pub resource: String,
    source: Box<kube::Error>,
}

impl ListError {
    /// Returns whether RBAC denied the request.
    pub fn is_forbidden(&self) -> bool {
        matches!(&*self.source, kube::Error::Api(status) if status.is_forbidden())
    }
}

/// The hosts and the machines of all guests.
#[derive(Debug)]
pub struct Snapshot {
    /// All machines that need a host, including Cluster API's.
    pub fleet: Fleet,
    /// All hosts.
    pub hosts: Vec<Host>,
    /// Requests of all Pods, by host.
    pub usage: Usage,
    stores: Stores,
    capi: CapiMachines,
    host_snapshots: HostSnapshots,
}

impl Snapshot {
    /// Lists Nodes, Pods and guests in all namespaces.
    pub async fn read(client: &Client) -> Result<Self, ListError> {
        let pods = all(client)
            .fields(host_pod::ACTIVE_PODS_SELECTOR)
            .indexed_by(labels::CLUSTER_UID)
            .slim(host_pod::slim_pod);
        let stores = Stores {
            hosts: list(all(client)).await?,
            host_pods: list(pods).await?,
            // Without it, only guests that do not run yet lack an architecture.
            kubevirts: list_if_permitted(all(client)).await?,
            clusters: list(all(client)).await?,
            ..Stores::default()
        };
        let capi = capi_machines(client).await?;
        Ok(Self {
            fleet: fleet(&stores, stores.clusters.all(), &capi, &Settings::default()),
            hosts: capacity::hosts(&stores),
            usage: capacity::usage(&stores),
            stores,
            capi,
            host_snapshots: HostSnapshots::default(),
        })
    }

    /// Limits a guest's scheduling requirements to the hosts of its CPU architecture.
    pub fn select_architecture(&self, desired: &mut Desired) {
        architecture::select_for_guest(&self.stores, desired);
    }

    /// Returns the fleet without these guests and their `maxPerHost`.
    pub fn fleet_without(&self, guests: &BTreeSet<NamespacedName>) -> Fleet {
        let mut clusters = self.stores.clusters.all();
        clusters.retain(|cluster| !guests.contains(&NamespacedName::of(cluster.as_ref())));
        fleet(&self.stores, clusters, &self.capi, &Settings::default())
    }

    /// Also lists what [`Self::observe`] needs, for the guests of one namespace or of all.
    pub async fn with_guests(
        mut self,
        client: &Client,
        namespace: Option<&str>,
    ) -> Result<Self, ListError> {
        let owners = Owners(client, namespace, labels::CLUSTER);
        self.stores = Stores {
            hosts: self.stores.hosts,
            host_pods: self.stores.host_pods,
            clusters: self.stores.clusters,
            namespaces: list(all(client)).await?,
            kubevirts: list(all(client)).await?,
            service_cidrs: list(all(client)).await?,
            storage_classes: list(all(client)).await?,
            storage_profiles: list_if_permitted(all(client)).await?,
            priority_classes: list(all(client)).await?,
            quotas: list(owners.neighbours()).await?,
            services: list(owners.objects()).await?,
            // Read-only roles exclude Secrets. Status has most of what their metadata records.
            secrets: list_if_permitted(owners.objects()).await?,
            load_balancers: list_if_permitted(all(client).fields(load_balancing::SELECTOR)).await?,
            ..owners.machines().await?
        };
        Ok(self)
    }

    /// Returns a guest's machines and the infrastructure.
    pub fn observe(
        &self,
        cluster: &ResolvedGuest,
        desired: &Desired,
        fleet: Arc<Fleet>,
    ) -> Observed {
        let mut observed = without_probes(&self.stores, &self.host_snapshots, cluster, desired);
        observed.infra.usage = self.usage.clone();
        observed.fleet = Some(FleetView {
            analysis: None,
            fleet,
        });
        observed
    }
}

/// Lists the hosts.
pub async fn hosts(client: &Client) -> Result<Vec<Host>, ListError> {
    Ok(capacity::hosts(&Stores {
        hosts: list(all(client)).await?,
        ..Stores::default()
    }))
}

/// Reads a guest's VMs, VMIs, launcher Pods and DataVolumes. Needs no cluster-wide permission.
pub async fn machines(
    client: &Client,
    cluster: &ResolvedGuest,
    desired: &Desired,
) -> Result<Observed, ListError> {
    let selector = format!("{}={}", labels::CLUSTER, desired.identity.name);
    let owner = Owners(client, Some(&desired.identity.namespace), &selector);
    let (stores, snapshots) = (owner.machines().await?, HostSnapshots::default());
    Ok(without_probes(&stores, &snapshots, cluster, desired))
}

/// The guests in a namespace, or in all, whose objects match a label selector.
struct Owners<'a>(&'a Client, Option<&'a str>, &'a str);

impl Owners<'_> {
    fn neighbours<K: Namespaced>(&self) -> Watch<K> {
        match self.1 {
            Some(namespace) => Watch::new(Api::namespaced(self.0.clone(), namespace)),
            None => all(self.0),
        }
    }

    fn objects<K: Namespaced>(&self) -> Watch<K> {
        self.neighbours()
            .labels(self.2)
            .indexed_by(labels::CLUSTER_UID)
    }

    async fn machines(&self) -> Result<Stores, ListError> {
        let launchers = format!("{}={}", labels::KUBEVIRT_APP, labels::KUBEVIRT_LAUNCHER);
        Ok(Stores {
            vms: list(self.objects()).await?,
            vmis: list(self.objects()).await?,
            launchers: list(self.objects().labels(&launchers)).await?,
            disks: list(self.objects()).await?,
            ..Stores::default()
        })
    }
}

async fn capi_machines(client: &Client) -> Result<CapiMachines, ListError> {
    let machines = CapiMachines::default();
    let launchers = list(all(client).labels(MACHINE_NAME)).await?;
    if !launchers.is_empty() {
        machines.set_synced(Caches {
            stores: capi_stores::Stores {
                machines: list(all(client)).await?,
                infra_machines: list(all(client)).await?,
                ..capi_stores::Stores::default()
            },
            vms: Store::default(),
            vmis: list(all(client).labels(MACHINE_NAME)).await?,
            launchers,
            queue: Queue::new(DEBOUNCE),
            capk: CapkDetector::default(),
        });
    }
    Ok(machines)
}

fn all<K: Cached>(client: &Client) -> Watch<K> {
    Watch::new(Api::all(client.clone()))
}

async fn list_if_permitted<K: Cached>(watch: Watch<K>) -> Result<Store<K>, ListError> {
    match list(watch).await {
        Err(error) if error.is_forbidden() => Ok(Store::default()),
        result => result,
    }
}

/// A kind without a CRD has no objects.
async fn list<K: Cached>(watch: Watch<K>) -> Result<Store<K>, ListError> {
    match Box::pin(watch.list()).await {
        Err(error) if is_absent(&error) => Ok(Store::default()),
        result => result.map_err(|error| ListError {
            resource: K::plural(&()).into_owned(),
            source: Box::new(error),
        }),
    }
}

#[cfg(test)]
mod tests;
