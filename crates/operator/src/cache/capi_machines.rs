//! Exposes Cluster API machines to host maintenance and the N+1 analysis.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use guestcluster_capacity::Requests;
use guestcluster_cluster_api::serve::observed::Machine;
use guestcluster_cluster_api::{capi as names, serve};
use guestcluster_external_apis::core::LauncherPod;
use guestcluster_external_apis::kubevirt::{VirtualMachine, VirtualMachineInstance};
use guestcluster_planner::facts::inventory;
use guestcluster_planner::fleet::maintenance::EvictionStatus;
use guestcluster_planner::model::desired::placement_requirements;
use guestcluster_planner::model::n_plus_one::FleetMachine;
use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::store::{NamespacedName, Store};
use kube::ResourceExt;

use crate::cache::capi_stores::{Stores, cluster_of, owner};
use crate::capk_detection::CapkDetector;

/// A shared handle to the cached Cluster API machines.
#[derive(Clone, Debug, Default)]
pub struct CapiMachines(Arc<RwLock<State>>);

#[derive(Clone, Debug, Default)]
enum State {
    /// The provider is disabled, or its CRDs are not installed.
    #[default]
    Absent,
    Syncing,
    Synced(Arc<Caches>),
}

#[derive(Clone, Debug)]
pub(crate) struct Caches {
    pub stores: Stores,
    pub vms: Store<VirtualMachine>,
    pub vmis: Store<VirtualMachineInstance>,
    pub launchers: Store<LauncherPod>,
    pub queue: Queue<NamespacedName>,
    pub capk: CapkDetector,
}

/// A machine as host maintenance sees it.
#[derive(Debug, Default)]
pub struct MachineView {
    /// The VirtualMachine.
    pub vm: Option<Arc<VirtualMachine>>,
    /// The VMI.
    pub vmi: Option<Arc<VirtualMachineInstance>>,
    /// `control-plane` or `worker`.
    pub role: String,
    /// Eviction progress, from the machine's status.
    pub eviction: EvictionStatus,
}

impl CapiMachines {
    /// Creates an empty handle, which is syncing if the provider is enabled.
    pub fn new(provider_enabled: bool) -> Self {
        let machines = Self::default();
        machines.set_expected(provider_enabled);
        machines
    }

    /// Records whether Cluster API machines can exist.
    pub(crate) fn set_expected(&self, expected: bool) {
        self.set(if expected {
            State::Syncing
        } else {
            State::Absent
        });
    }

    pub(crate) fn set_synced(&self, caches: Caches) {
        self.set(State::Synced(Arc::new(caches)));
    }

    /// Returns whether the stores are still syncing.
    pub fn is_syncing(&self) -> bool {
        matches!(self.state(), State::Syncing)
    }

    /// Returns whether the stores have synced.
    pub fn is_synced(&self) -> bool {
        matches!(self.state(), State::Synced(_))
    }

    /// Maps the active launcher Pods on a host to their Cluster and machine.
    pub fn launchers_on(&self, host: &str) -> BTreeMap<NamespacedName, (NamespacedName, String)> {
        let State::Synced(caches) = self.state() else {
            return BTreeMap::new();
        };
        caches.launchers.fold(BTreeMap::new(), |mut found, pod| {
            if pod.spec.node_name.as_deref() == Some(host)
                && !inventory::is_terminated(pod)
                && let Some(machine) = machine_of(pod)
            {
                found.insert(NamespacedName::of(pod.as_ref()), machine);
            }
            found
        })
    }

    /// Looks up a machine by the name of its KubevirtMachine.
    pub fn get(&self, cluster: &NamespacedName, name: &str) -> Option<MachineView> {
        let State::Synced(caches) = self.state() else {
            return None;
        };
        let (machine, cluster) = caches.machine(cluster, name)?;
        let key = NamespacedName::new(machine.vm_namespace(), name);
        let is_paused = cluster.is_some_and(|cluster| cluster.spec.paused)
            || machine.object.annotations().contains_key(names::PAUSED);
        let drain_status = if let Some(reason) = caches.capk.blocker() {
            EvictionStatus::Blocked(reason)
        } else if is_paused {
            EvictionStatus::Blocked("its Cluster or its KubevirtMachine is paused".to_owned())
        } else {
            let status = machine.object.status.as_ref();
            status.map_or_default(serve::eviction_status)
        };
        Some(MachineView {
            vm: caches.vms.get(&key),
            vmi: caches.vmis.get(&key),
            role: machine.role().as_str().to_owned(),
            eviction: drain_status,
        })
    }

    /// Lists scheduled machines for the N+1 analysis. `requests` looks up a Pod's requests.
    pub fn fleet(
        &self,
        requests: impl Fn(&NamespacedName) -> Option<Requests>,
    ) -> Vec<FleetMachine> {
        let State::Synced(caches) = self.state() else {
            return Vec::new();
        };
        let mut fleet = BTreeMap::<_, FleetMachine>::new();
        for pod in caches.launchers.all() {
            let (Some(host), false) = (&pod.spec.node_name, inventory::is_terminated(&pod)) else {
                continue;
            };
            let Some((cluster, name)) = machine_of(&pod) else {
                continue;
            };
            let Some(requests) = requests(&NamespacedName::of(pod.as_ref())) else {
                continue;
            };
            let Some((mut machine, _)) = caches.machine(&cluster, &name) else {
                continue;
            };
            let vmi = caches
                .vmis
                .get(&NamespacedName::new(machine.vm_namespace(), &name));
            machine.vmi = vmi.map(Arc::unwrap_or_clone);
            let mut requirements = placement_requirements(&serve::placement(&machine));
            requirements.shared_cpu = serve::shares_cpus(&machine);
            let guest = cluster.to_string();
            let entry = fleet.entry((cluster, name.clone()));
            let entry = entry.or_insert_with(|| FleetMachine {
                name: format!("{}/{name}", machine.vm_namespace()),
                hosts: Vec::new(),
                requests,
                requirements,
                pool_requirements: None,
                apart: serve::virtual_machine::requires_anti_affinity(&machine)
                    .then(|| guest.clone()),
                tenant: machine.object.namespace().unwrap_or_default(),
                guest,
            });
            entry.hosts.push(host.clone());
        }
        fleet.into_values().collect()
    }

    pub(crate) fn vmis(&self) -> Vec<Arc<VirtualMachineInstance>> {
        match self.state() {
            State::Synced(caches) => caches.vmis.all(),
            State::Absent | State::Syncing => Vec::new(),
        }
    }

    /// Lists the PVCs that move with a machine, each with the machine's name.
    pub(crate) fn kept_claims(&self) -> Vec<(NamespacedName, String)> {
        let State::Synced(caches) = self.state() else {
            return Vec::new();
        };
        let mut claims = Vec::new();
        let launchers = caches.launchers.all();
        for (cluster, name) in launchers.iter().filter_map(|pod| machine_of(pod)) {
            let Some((mut machine, _)) = caches.machine(&cluster, &name) else {
                continue;
            };
            let key = NamespacedName::new(machine.vm_namespace(), &name);
            machine.vm = caches.vms.get(&key).map(Arc::unwrap_or_clone);
            machine.vmi = caches.vmis.get(&key).map(Arc::unwrap_or_clone);
            for pvc in serve::kept_claims(&machine) {
                claims.push((NamespacedName::new(&key.namespace, &pvc), name.clone()));
            }
        }
        claims
    }

    /// Enqueues the Clusters that have machines on a host.
    pub fn enqueue_clusters_on(&self, host: &str) {
        if let State::Synced(caches) = self.state() {
            for (cluster, _) in self.launchers_on(host).into_values() {
                caches.queue.add(cluster);
            }
        }
    }

    fn set(&self, state: State) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = state;
    }

    fn state(&self) -> State {
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

impl Caches {
    fn machine(
        &self,
        cluster: &NamespacedName,
        name: &str,
    ) -> Option<(
        Machine,
        Option<Arc<guestcluster_external_apis::capi::Cluster>>,
    )> {
        let name = NamespacedName::new(&cluster.namespace, name);
        let object = self.stores.infra_machines.get(&name)?;
        let in_cluster = cluster_of(object.as_ref()).as_ref() == Some(cluster);
        let owner = owner(object.as_ref(), "Machine");
        let owner = owner.map(|owner| NamespacedName::new(&cluster.namespace, owner));
        let owner = owner.and_then(|owner| self.stores.machines.get(&owner));
        let machine = Machine {
            object: (*object).clone(),
            owner: owner.map(|owner| (*owner).clone()),
            ..Machine::default()
        };
        in_cluster.then(|| (machine, self.stores.clusters.get(cluster)))
    }
}

fn machine_of(pod: &LauncherPod) -> Option<(NamespacedName, String)> {
    let machine = pod.labels().get(names::MACHINE_NAME)?;
    Some((cluster_of(pod)?, machine.clone()))
}
