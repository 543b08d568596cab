//! Builds a Cluster's observed state from the stores and a guest probe.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::labels;
use guestcluster_api::names::{CONTROL_PLANE_PRIORITY_CLASS, secrets};
use guestcluster_cluster_api::serve::action::RETRY_BACKOFF;
use guestcluster_cluster_api::serve::observed::{
    Guest, Infra, Machine, Observed, Refusal, UserData,
};
use guestcluster_cluster_api::{capi as names, serve};
use guestcluster_external_apis::capk::{KubevirtCluster, KubevirtMachine};
use guestcluster_external_apis::core::LauncherPod;
use guestcluster_planner::fleet::maintenance;
use guestcluster_planner::model::n_plus_one::Feasibility;
use guestcluster_planner::model::observed::Probe;
use guestcluster_runtime::clock::{Instant, monotonic};
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::api::core::v1::Secret;
use kube::core::PartialObjectMeta;
use kube::{Resource, ResourceExt};

use super::external_infra::Location;
use super::infra_cluster::InfraCluster;
use super::state::ClusterState;
use super::{Context, PROBE_TTL};
use crate::cache::capi_stores::{cluster_of, of_cluster, owner};
use crate::cache::{drains, load_balancing};
use crate::guest::api::{Connection, EVICTION_RETRY, GuestApi, NodeFilter};

/// Present on hosts that can run VMs. KubeVirt sets it to `false` while a host is down.
const SCHEDULABLE_LABEL: &str = "kubevirt.io/schedulable";

impl Context {
    /// Returns `None` if the Cluster has no KubevirtCluster or KubevirtMachine.
    pub(super) async fn observe(
        &self,
        key: &NamespacedName,
        state: &mut ClusterState,
    ) -> Option<Observed> {
        let cluster = self.stores.clusters.get(key);
        let infra = self.kubevirt_cluster(key);
        let objects = of_cluster(&self.stores.infra_machines, key);
        if infra.is_none() && objects.is_empty() {
            return None;
        }
        let mut locations = BTreeMap::new();
        let mut machine = |object: &Arc<KubevirtMachine>| {
            let location = machine_location(key, infra.as_ref(), object);
            let cached = locations.entry(location).or_insert_with_key(|location| {
                ClusterObjects::new(self.infra_cluster(key, location.as_ref()), key)
            });
            self.observe_machine(object, cached, state)
        };
        let mut observed = Observed {
            schema: self.schemas().0,
            contract: self.schemas().1,
            namespace: key.namespace.to_string(),
            name: key.name.to_string(),
            cluster: cluster.map(|cluster| (*cluster).clone()),
            machines: objects
                .values()
                .map(|object| (object.name_any(), machine(object)))
                .collect(),
            forced: maintenance::forced_hosts(self.maintenances.all().iter().map(AsRef::as_ref)),
            draining_hosts: self.hosts_in_maintenance(),
            refused: state.rejections.get("").map(refusal),
            ..Observed::default()
        };
        if let Some(infra) = &infra {
            self.observe_endpoint(key, infra, &mut observed);
        }
        observed.infra = infra;
        let class = NamespacedName::new("", CONTROL_PLANE_PRIORITY_CLASS);
        observed.has_priority_class = self.priority_classes.get(&class).is_some();
        observed.rejections = state.failed_writes.rejections(monotonic());
        state.expire(|name| observed.machines.contains_key(name), monotonic());
        self.look_up(key, &mut observed, &mut state.lookups).await;
        if serve::needs_guest_probe(&observed) {
            let filter = NodeFilter {
                names: observed.node_names().map(str::to_owned).collect(),
                ..NodeFilter::default()
            };
            observed.guest = self.probe_guest(key, &filter, state).await;
        }
        if serve::needs_extras(&observed) {
            observed.extras = self.extras(key).await;
        }
        Some(observed)
    }

    /// Adds the endpoint Service and the zones of its infrastructure cluster.
    fn observe_endpoint(
        &self,
        key: &NamespacedName,
        infra: &KubevirtCluster,
        observed: &mut Observed,
    ) {
        let location = service_location(key, infra);
        let infra_cluster = self.infra_cluster(key, location.as_ref());
        observed.infra_cluster = infra_of(&infra_cluster);
        if let Ok(infra_cluster) = &infra_cluster {
            let namespace =
                serve::service_namespace(observed.infra_cluster.namespace(&key.namespace), infra);
            let name = NamespacedName::new(namespace, &names::endpoint_service(&key.name));
            let service = infra_cluster.services.get(&name);
            observed.service = service.map(|service| (*service).clone());
            observed.conflicting_cluster = self.conflicting_cluster(key, infra);
        }
        // Nodes of external clusters are not watched.
        if location.is_none() {
            observed.zones = self.zones();
            observed.load_balancing = load_balancing::of_site(&self.site.stores, &self.site.limits);
        }
    }

    /// Returns the local or external cluster, or the reason it is unavailable.
    pub(super) fn infra_cluster(
        &self,
        key: &NamespacedName,
        location: Option<&Location>,
    ) -> Result<Arc<InfraCluster>, String> {
        match location {
            None => Ok(Arc::clone(&self.local)),
            Some(location) => self.external.get(location, key),
        }
    }

    fn kubevirt_cluster(&self, key: &NamespacedName) -> Option<KubevirtCluster> {
        let store = &self.stores.infra_clusters;
        if let Some(cluster) = self.stores.clusters.get(key) {
            let reference = &cluster.spec.infrastructure_ref;
            let is_ours =
                reference.kind == "KubevirtCluster" && reference.api_group == names::INFRASTRUCTURE;
            let name = NamespacedName::new(&key.namespace, &reference.name);
            let found = store.get(&name).filter(|_| is_ours)?;
            // Wait until Cluster API has set the owner reference.
            let is_owned = owner(found.as_ref(), "Cluster") == Some(&*key.name);
            return is_owned.then(|| (*found).clone());
        }
        let all = of_cluster(store, key);
        all.into_values().next().map(|found| (*found).clone())
    }

    fn observe_machine(
        &self,
        object: &KubevirtMachine,
        cached: &ClusterObjects,
        state: &ClusterState,
    ) -> Machine {
        let namespace = object.namespace().unwrap_or_default();
        let owner = owner(object, "Machine").map(|name| NamespacedName::new(&namespace, name));
        let owner = owner.and_then(|name| self.stores.machines.get(&name));
        let mut machine = Machine {
            object: object.clone(),
            owner: owner.map(|owner| (*owner).clone()),
            infra_cluster: infra_of(&cached.infra_cluster),
            refused: state.rejections.get(&object.name_any()).map(refusal),
            restore_refused: state
                .restore_rejections
                .get(&object.name_any())
                .map(refusal),
            ..Machine::default()
        };
        let Ok(infra_cluster) = &cached.infra_cluster else {
            return machine;
        };
        let key = NamespacedName::new(machine.vm_namespace(), machine.name());
        machine.vm = infra_cluster.vms.get(&key).map(|vm| (*vm).clone());
        machine.vmi = infra_cluster.vmis.get(&key).map(|vmi| (*vmi).clone());
        let local = machine
            .vmi
            .as_ref()
            .filter(|_| machine.infra_cluster == Infra::Here);
        machine.eviction = local.and_then(|vmi| drains::eviction(&self.site.stores, vmi));
        machine.launcher = cached.launcher(&key);
        machine.user_data = cached.user_data(infra_cluster, &machine);
        machine
    }

    /// Returns the zones of all KubeVirt hosts, including hosts that are down.
    fn zones(&self) -> BTreeSet<String> {
        self.hosts.fold(BTreeSet::new(), |mut zones, host| {
            if host.labels().contains_key(SCHEDULABLE_LABEL)
                && let Some(zone) = host.labels().get(labels::ZONE)
            {
                zones.insert(zone.clone());
            }
            zones
        })
    }

    /// Returns the hosts being drained, each with its N+1 result.
    fn hosts_in_maintenance(&self) -> BTreeMap<String, (CapacityPolicy, Feasibility)> {
        let all = self.maintenances.all();
        let all = maintenance::draining_hosts(all.iter().map(AsRef::as_ref));
        let analyze = |(host, policy): (String, _)| {
            let analysis = self.analyzer.latest_result(&host);
            (host, (policy, analysis))
        };
        all.into_iter().map(analyze).collect()
    }

    /// Finds a Cluster of the same name whose Service would collide with this Cluster's.
    fn conflicting_cluster(&self, key: &NamespacedName, infra: &KubevirtCluster) -> Option<String> {
        let location = |key: &NamespacedName, infra: &KubevirtCluster| {
            let location = service_location(key, infra);
            let local = serve::service_namespace(&key.namespace, infra).to_owned();
            (location.is_none().then_some(local), location)
        };
        let own = location(key, infra);
        let all = self.stores.infra_clusters.labelled(&key.name);
        all.iter().find_map(|infra| {
            let other = cluster_of(infra.as_ref())?;
            (other != *key && other.name == key.name && location(&other, infra) == own)
                .then(|| other.to_string())
        })
    }

    /// Reads the guest's Nodes and the Pods to evict, at most once per [`PROBE_TTL`].
    async fn probe_guest(
        &self,
        key: &NamespacedName,
        filter: &NodeFilter,
        state: &mut ClusterState,
    ) -> Probe<Guest> {
        let name = secrets::kubeconfig(&key.name);
        let Some(secret) = self
            .stores
            .secrets
            .get(&NamespacedName::new(&key.namespace, &name))
        else {
            return Probe::NotProbed;
        };
        let time = monotonic();
        if let Some((probed_at, result)) = &state.guest
            && time.saturating_duration_since(*probed_at) < PROBE_TTL
        {
            return result.clone();
        }
        let version = secret.resource_version().unwrap_or_default();
        let result = match self.guests.client(key, &name, &version).await {
            Ok(client) => {
                let guest = GuestApi {
                    connection: Connection::Client(client),
                    calls: &self.guest_calls,
                };
                guest.probe_drains(filter).await
            }
            Err(error) => Err(error),
        };
        let mut result = match result {
            Ok((nodes, pods, servers)) => Probe::Known(Guest {
                nodes,
                pods,
                servers,
            }),
            Err(error) => Probe::Unreachable(error.explain()),
        };
        if let Probe::Known(guest) = &mut result {
            for pod in guest.pods.values_mut().flatten() {
                let refusal = state.denied_evictions.get(&pod.uid);
                pod.refused = refusal.map(|(_, reason)| reason.clone());
                pod.due = refusal
                    .is_none_or(|(at, _)| time.saturating_duration_since(*at) >= EVICTION_RETRY);
            }
        }
        state.guest = Some((time, result.clone()));
        result
    }
}

/// Returns the external location of a machine's VM, or `None` if it is local.
pub(super) fn machine_location(
    key: &NamespacedName,
    infra: Option<&KubevirtCluster>,
    machine: &KubevirtMachine,
) -> Option<Location> {
    let template = machine.spec.virtual_machine_template.metadata.as_ref();
    let namespace = template.and_then(|meta| meta.namespace.as_deref());
    let secret = serve::observed::infra_secret(infra, machine)?;
    Some(Location::new(secret, &key.namespace, namespace))
}

/// Returns the external location of the endpoint Service, or `None` if it is local.
pub(super) fn service_location(key: &NamespacedName, infra: &KubevirtCluster) -> Option<Location> {
    let spec = &infra.spec;
    let namespace = &spec.control_plane_service_template.metadata.namespace;
    let secret = spec.infra_cluster_secret_ref.as_ref()?;
    Some(Location::new(secret, &key.namespace, namespace.as_deref()))
}

fn infra_of(infra_cluster: &Result<Arc<InfraCluster>, String>) -> Infra {
    match infra_cluster {
        Ok(infra_cluster) => match &infra_cluster.namespace {
            Some(namespace) => Infra::Elsewhere(namespace.clone()),
            None => Infra::Here,
        },
        Err(reason) => Infra::Unknown(reason.clone()),
    }
}

/// The cached Pods and Secrets of one Cluster in one location.
struct ClusterObjects {
    infra_cluster: Result<Arc<InfraCluster>, String>,
    pods: BTreeMap<(String, String), Arc<LauncherPod>>,
    secrets: BTreeMap<(String, String), Arc<PartialObjectMeta<Secret>>>,
}

impl ClusterObjects {
    fn new(infra_cluster: Result<Arc<InfraCluster>, String>, key: &NamespacedName) -> Self {
        let connected = infra_cluster.as_ref().ok();
        Self {
            pods: connected.map_or_else(BTreeMap::new, |infra_cluster| {
                of_cluster(&infra_cluster.launchers, key)
            }),
            secrets: connected.map_or_else(BTreeMap::new, |infra_cluster| {
                of_cluster(&infra_cluster.secrets, key)
            }),
            infra_cluster,
        }
    }

    /// Finds a machine's user-data Secret by label, or by name if CAPK created it.
    fn user_data(&self, infra_cluster: &InfraCluster, machine: &Machine) -> Option<UserData> {
        let namespace = machine.vm_namespace();
        let mut labelled = Self::for_machine(&self.secrets, namespace, machine.name());
        let by_name = || {
            let owner = machine.owner.as_ref()?;
            let bootstrap = owner.spec.bootstrap.data_secret_name.as_deref()?;
            let name = NamespacedName::new(namespace, &names::user_data_secret(bootstrap));
            infra_cluster.secrets.get(&name)
        };
        let secret = labelled.next().cloned().or_else(by_name)?;
        Some(user_data(&secret))
    }

    /// Selects the objects labelled with the machine in its VM's namespace.
    fn for_machine<'a, K: Resource>(
        all: &'a BTreeMap<(String, String), Arc<K>>,
        namespace: &'a str,
        machine: &'a str,
    ) -> impl Iterator<Item = &'a Arc<K>> {
        all.values().filter(move |object| {
            object.meta().namespace.as_deref() == Some(namespace)
                && object.labels().get(names::MACHINE_NAME).map(String::as_str) == Some(machine)
        })
    }

    /// Returns the machine's newest launcher Pod.
    fn launcher(&self, key: &NamespacedName) -> Option<LauncherPod> {
        let pods = Self::for_machine(&self.pods, &key.namespace, &key.name);
        let newest = pods.max_by_key(|pod| pod.metadata.creation_timestamp.clone());
        newest.map(|pod| (**pod).clone())
    }
}

fn refusal((at, reason): &(Instant, String)) -> Refusal {
    Refusal {
        why: reason.clone(),
        is_due: monotonic().saturating_duration_since(*at) >= RETRY_BACKOFF.unsigned_abs(),
    }
}

fn user_data(secret: &PartialObjectMeta<Secret>) -> UserData {
    UserData {
        name: secret.name_any(),
        uid: secret.uid().unwrap_or_default(),
        resource_version: secret.resource_version().unwrap_or_default(),
        is_scrubbed: [labels::SCRUBBED, names::FOR_EACH_START]
            .iter()
            .all(|annotation| secret.annotations().contains_key(*annotation)),
        joined: secret.annotations().get(names::JOINED).cloned(),
        address: secret
            .annotations()
            .get(names::KNOWN_ADDRESS)
            .and_then(|address| address.parse().ok()),
        machine: secret.labels().get(names::MACHINE_NAME).cloned(),
        content: None,
    }
}
