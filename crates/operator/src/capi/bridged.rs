//! Machines of Cluster API's guests, for the rest of the operator: it empties their hosts as well, and
//! asks whether they would find others.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use guestcluster_bridge::capi as names;
use guestcluster_bridge::serve::{self, Machine};
use guestcluster_capacity::Requests;
use guestcluster_foreign::core::LauncherPod;
use guestcluster_foreign::kubevirt::{VirtualMachine, VirtualMachineInstance};
use guestcluster_planner::chain;
use guestcluster_planner::foresight::FleetMachine;
use guestcluster_planner::maintenance::Word;
use guestcluster_planner::wanted::placed;
use guestcluster_shell::NamespacedName;
use guestcluster_shell::queue::Queue;
use kube::ResourceExt;

use super::rival::Rival;
use super::site::Site;
use super::stores::{Stores, cluster_of, owner};

/// What is known of them. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Bridged(Arc<RwLock<State>>);

#[derive(Clone, Debug, Default)]
enum State {
    /// There are none: Cluster API is not served, or its provider's kinds are not there.
    #[default]
    Absent,
    /// Which there are is not known yet.
    Awaited,
    /// They are those of these stores.
    Known(Known),
}

/// Where to look for them.
#[derive(Clone, Debug)]
pub(super) struct Known {
    pub stores: Stores,
    pub here: Arc<Site>,
    pub queue: Queue<NamespacedName>,
    pub rival: Rival,
}

/// One of them, found by the name of its KubevirtMachine.
#[derive(Debug, Default)]
pub struct Body {
    /// Its VM.
    pub vm: Option<Arc<VirtualMachine>>,
    /// Its instance.
    pub instance: Option<Arc<VirtualMachineInstance>>,
    /// `control-plane` or `worker`.
    pub role: String,
    /// What its status says of its way off the host.
    pub word: Word,
}

impl Bridged {
    /// None, or, where Cluster API is served, not known yet.
    pub fn new(is_served: bool) -> Self {
        let bridged = Self::default();
        bridged.is_there(is_served);
        bridged
    }

    /// Tells whether there may be any.
    pub(super) fn is_there(&self, may_be: bool) {
        self.set(if may_be {
            State::Awaited
        } else {
            State::Absent
        });
    }

    /// Tells where they are, now that the stores are full.
    pub(super) fn are_known(&self, known: Known) {
        self.set(State::Known(known));
    }

    /// Whether it is not known yet which there are.
    pub fn is_awaited(&self) -> bool {
        matches!(self.state(), State::Awaited)
    }

    /// Whether they can be seen.
    pub fn is_known(&self) -> bool {
        matches!(self.state(), State::Known(_))
    }

    /// Launcher Pods on a host that are not over, each with its Cluster and its machine.
    pub fn on(&self, host: &str) -> BTreeMap<NamespacedName, (NamespacedName, String)> {
        let State::Known(known) = self.state() else {
            return BTreeMap::new();
        };
        known.here.launchers.fold(BTreeMap::new(), |mut here, pod| {
            if pod.spec.node_name.as_deref() == Some(host)
                && !chain::is_over(pod)
                && let Some(machine) = machine_of(pod)
            {
                here.insert(NamespacedName::of(pod.as_ref()), machine);
            }
            here
        })
    }

    /// A machine of a Cluster; none if there is no such KubevirtMachine.
    pub fn body(&self, cluster: &NamespacedName, name: &str) -> Option<Body> {
        let State::Known(known) = self.state() else {
            return None;
        };
        let (machine, cluster) = known.machine(cluster, name)?;
        let place = NamespacedName::new(machine.vm_namespace(), name);
        let is_paused = cluster.is_some_and(|cluster| cluster.spec.paused)
            || machine.object.annotations().contains_key(names::PAUSED);
        let word = if let Some(why) = known.rival.obstacle() {
            Word::Stays(why)
        } else if is_paused {
            Word::Stays("its Cluster or its KubevirtMachine is paused".to_owned())
        } else {
            let status = machine.object.status.as_ref();
            status.map(serve::word).unwrap_or_default()
        };
        Some(Body {
            vm: known.here.vms.get(&place),
            instance: known.here.instances.get(&place),
            role: machine.role().as_str().to_owned(),
            word,
        })
    }

    /// All that have a host, as machines that would need another one. `requests` tells what a Pod holds.
    pub fn fleet(
        &self,
        requests: impl Fn(&NamespacedName) -> Option<Requests>,
    ) -> Vec<FleetMachine> {
        let State::Known(known) = self.state() else {
            return Vec::new();
        };
        let mut fleet = BTreeMap::<_, FleetMachine>::new();
        for pod in known.here.launchers.all() {
            let (Some(host), false) = (&pod.spec.node_name, chain::is_over(&pod)) else {
                continue;
            };
            let Some((cluster, name)) = machine_of(&pod) else {
                continue;
            };
            let Some(requests) = requests(&NamespacedName::of(pod.as_ref())) else {
                continue;
            };
            let Some((mut machine, _)) = known.machine(&cluster, &name) else {
                continue;
            };
            let vmi = known
                .here
                .instances
                .get(&NamespacedName::new(machine.vm_namespace(), &name));
            machine.instance = vmi.map(Arc::unwrap_or_clone);
            let mut requirements = placed(&serve::placement(&machine));
            requirements.shared_cpu = serve::shares_cpus(&machine);
            let guest = cluster.to_string();
            let entry = fleet.entry((cluster, name.clone()));
            let entry = entry.or_insert_with(|| FleetMachine {
                name: format!("{}/{name}", machine.vm_namespace()),
                hosts: Vec::new(),
                requests,
                requirements,
                apart: serve::stands_apart(&machine).then(|| guest.clone()),
                tenant: machine.object.namespace().unwrap_or_default(),
                guest,
            });
            entry.hosts.push(host.clone());
        }
        fleet.into_values().collect()
    }

    /// Has the Clusters visited that have machines on a host.
    pub fn wake(&self, host: &str) {
        if let State::Known(known) = self.state() {
            for (cluster, _) in self.on(host).into_values() {
                known.queue.add(cluster);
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

impl Known {
    fn machine(
        &self,
        cluster: &NamespacedName,
        name: &str,
    ) -> Option<(Machine, Option<Arc<guestcluster_foreign::capi::Cluster>>)> {
        let name = NamespacedName::new(&cluster.namespace, name);
        let object = self.stores.infra_machines.get(&name)?;
        let is_of = cluster_of(object.as_ref()).as_ref() == Some(cluster);
        let owner = owner(object.as_ref(), "Machine");
        let owner = owner.map(|owner| NamespacedName::new(&cluster.namespace, owner));
        let owner = owner.and_then(|owner| self.stores.machines.get(&owner));
        let machine = Machine {
            object: (*object).clone(),
            owner: owner.map(|owner| (*owner).clone()),
            ..Machine::default()
        };
        is_of.then(|| (machine, self.stores.clusters.get(cluster)))
    }
}

/// The Cluster and the machine that a launcher Pod names.
fn machine_of(pod: &LauncherPod) -> Option<(NamespacedName, String)> {
    let machine = pod.labels().get(names::MACHINE_NAME)?;
    Some((cluster_of(pod)?, machine.clone()))
}
