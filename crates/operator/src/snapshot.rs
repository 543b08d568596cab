//! Reads the inputs of the planner and the N+1 analysis once, for the kubectl plugin.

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
        })
    }

    /// Limits a guest's scheduling requirements to the hosts of its CPU architecture.
    pub fn select_architecture(&self, desired: &mut Desired) {
        architecture::select_for_guest(&self.stores, desired);
    }

    /// Returns the fleet without these guests and their `maxPerHost`.
    pub fn fleet_without(&self, guests: &[NamespacedName]) -> Fleet {
        let mut clusters = self.stores.clusters.all();
        clusters.retain(|cluster| !guests.contains(&NamespacedName::of(cluster.as_ref())));
        fleet(&self.stores, clusters, &self.capi, &Settings::default())
    }

    /// Reads a guest's machines and the infrastructure. `others` is the rest of the fleet.
    pub async fn observe(
        &self,
        client: &Client,
        cluster: &ResolvedGuest,
        desired: &Desired,
        others: Fleet,
    ) -> Result<Observed, ListError> {
        let namespace = &desired.identity.namespace;
        let stores = Stores {
            hosts: self.stores.hosts.clone(),
            host_pods: self.stores.host_pods.clone(),
            clusters: self.stores.clusters.clone(),
            namespaces: list(all(client)).await?,
            kubevirts: list(all(client)).await?,
            service_cidrs: list(all(client)).await?,
            storage_classes: list(all(client)).await?,
            priority_classes: list(all(client)).await?,
            quotas: list(Watch::new(Api::namespaced(client.clone(), namespace))).await?,
            services: list(owned(client, desired)).await?,
            // Read-only roles exclude Secrets. Status has most of what their metadata records.
            secrets: list_if_permitted(owned(client, desired)).await?,
            load_balancers: list_if_permitted(all(client).fields(load_balancing::SELECTOR)).await?,
            ..machine_stores(client, desired).await?
        };
        let mut observed = without_probes(&stores, cluster, desired);
        observed.infra.usage = self.usage.clone();
        observed.fleet = Some(FleetView {
            analysis: None,
            fleet: Arc::new(others),
        });
        Ok(observed)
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
    let stores = machine_stores(client, desired).await?;
    Ok(without_probes(&stores, cluster, desired))
}

async fn machine_stores(client: &Client, desired: &Desired) -> Result<Stores, ListError> {
    let launchers = format!("{}={}", labels::KUBEVIRT_APP, labels::KUBEVIRT_LAUNCHER);
    Ok(Stores {
        vms: list(owned(client, desired)).await?,
        vmis: list(owned(client, desired)).await?,
        launchers: list(owned(client, desired).labels(&launchers)).await?,
        disks: list(owned(client, desired)).await?,
        ..Stores::default()
    })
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

fn owned<K: Namespaced>(client: &Client, desired: &Desired) -> Watch<K> {
    Watch::new(Api::namespaced(client.clone(), &desired.identity.namespace))
        .labels(&format!("{}={}", labels::CLUSTER, desired.identity.name))
        .indexed_by(labels::CLUSTER_UID)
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
