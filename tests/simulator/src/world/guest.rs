//! Simulates the guest: machine power, etcd membership, Nodes and tokens.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels::Role;
use guestcluster_api::spec::Cni;
use guestcluster_planner::facts::node_update::parse_taint;
use guestcluster_planner::model::action::FirstBoot;
use guestcluster_planner::model::node_update::{NodeUpdate, format_taint};
use guestcluster_planner::model::observed::{GuestNode, GuestPod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::World;
use super::kubevirt::role_of;

pub(super) const TOKEN_TTL: SignedDuration = SignedDuration::from_mins(15);

/// The state stored in the guest's etcd.
#[derive(Clone, Debug, Default)]
pub(super) struct Guest {
    /// Identifies the `kubeadm init` run that created the guest.
    pub(super) epoch: u64,
    pub(super) members: Vec<Member>,
    pub(super) nodes: BTreeMap<String, GuestNode>,
    pub(super) tokens: BTreeMap<String, Timestamp>,
    pub(super) cni: Option<String>,
    /// Whether `kubeadm init` has finished.
    pub(super) complete: bool,
    /// The ID of the last elected leader.
    pub(super) leader: Option<u64>,
    /// Digest of kubeadm's configuration.
    pub(super) configuration: Option<String>,
    /// The SANs in kubeadm's configuration.
    pub(super) sans: BTreeSet<String>,
    /// The API address that joining machines discover.
    pub(super) server: Option<String>,
    pub(super) admin_group: Option<String>,
    pub(super) published_keys: guestcluster_planner::model::keys::Keys,
    pub(super) retired_keys: guestcluster_planner::model::keys::Keys,
    pub(super) traces: super::invariants::servers::Traces,
    pub(super) is_kube_proxy_stopped: bool,
    /// Version of the add-ons.
    pub(super) addons: Option<String>,
    pub(super) services:
        Vec<guestcluster_planner::model::load_balancers::guest_service::GuestService>,
    pub(super) applied: std::sync::Arc<super::addons::Applied>,
    /// Names of the approved certificate requests.
    pub(super) approved: std::collections::BTreeSet<String>,
    /// Pods by Node.
    pub(super) pods: BTreeMap<String, Vec<GuestPod>>,
    /// UIDs of the Nodes that were cordoned before their drain.
    pub(super) cordoned_before: BTreeSet<String>,
}

/// A member of etcd.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) id: u64,
    pub(super) machine: String,
    pub(super) learner: bool,
    pub(super) started: bool,
}

/// A machine's disk contents and kubeadm state.
#[derive(Clone, Debug)]
pub(super) struct Machine {
    pub(super) stage: Stage,
    pub(super) boot: Option<FirstBoot>,
    /// Whether kubeadm is running or about to start.
    pub(super) kubeadm: bool,
    /// Whether the bootstrap script still waits for its token.
    pub(super) waits: bool,
    pub(super) epoch: u64,
    pub(super) console: Vec<String>,
    pub(super) token: Option<String>,
    pub(super) since: Timestamp,
    /// The Kubernetes version in its image.
    pub(super) version: String,
    /// The SANs of its API server certificate.
    pub(super) sans: BTreeSet<String>,
    /// When the certificates that kubeadm issued expire.
    pub(super) expires: Timestamp,
    /// An adopted machine's etcd peer address: the IP of its first launcher Pod.
    pub(super) address: Option<String>,
}

/// Bootstrap progress, which persists across restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// kubeadm has not started.
    Fresh,
    /// kubeadm has started.
    Started,
    /// A worker has finished discovery, or a control-plane machine is an etcd learner.
    Joining,
    /// The etcd member is a voter.
    Voter,
    /// The Node exists.
    Node,
    /// kubeadm has finished.
    Done,
}

impl World {
    /// Returns a guest Node for editing.
    pub fn node_mut(&mut self, name: &str) -> Option<&mut GuestNode> {
        self.guest.nodes.get_mut(name)
    }

    /// Returns the Pods of a guest Node for editing.
    pub fn pods_mut(&mut self, node: &str) -> &mut Vec<GuestPod> {
        self.guest.pods.entry(node.to_owned()).or_default()
    }

    pub(super) fn set_drain(
        &mut self,
        name: &str,
        uid: &str,
        since: Option<Timestamp>,
    ) -> Result<(), String> {
        let known = self.guest.nodes.get_mut(name).filter(|n| n.uid == uid);
        let (node, cordoned) = (
            known.ok_or("no such Node")?,
            &mut self.guest.cordoned_before,
        );
        if !node.unschedulable {
            cordoned.remove(uid);
        } else if node.drained_since.is_none() {
            cordoned.insert(uid.to_owned());
        }
        node.unschedulable = since.is_some() || cordoned.remove(uid);
        node.drained_since = since;
        Ok(())
    }

    pub(super) fn update_node(&mut self, update: &NodeUpdate) -> Result<(), String> {
        let node = self.node_mut(&update.node).ok_or("no such Node")?;
        node.labels
            .retain(|key, _| !update.remove_labels.contains(key));
        let taints = &mut node.full_taints;
        taints.retain(|text| parse_taint(text).is_some_and(|t| !update.drops(&t.key, &t.effect)));
        taints.extend(update.set_taints.iter().map(format_taint));
        node.unschedulable &= !update.uncordon;
        node.from_pool = Some(update.from_pool.clone());
        Ok(())
    }

    /// Returns the taints that the kubelet registers its Node with.
    pub(super) fn kubelet_taints(&self, name: &str) -> BTreeSet<String> {
        let secret = self
            .objects
            .secrets
            .get(&guestcluster_api::names::user_data_secret(name));
        let from_pool = secret.and_then(|secret| secret.from_pool.as_deref());
        let entries = from_pool.unwrap_or_default().split(',');
        entries
            .filter(|entry| entry.contains(':'))
            .map(str::to_owned)
            .collect()
    }

    pub(super) fn power_on(&mut self, name: &str) {
        let now = self.now;
        let machine = self.machines.entry(name.to_owned()).or_insert(Machine {
            stage: Stage::Fresh,
            boot: None,
            kubeadm: true,
            epoch: 0,
            console: Vec::new(),
            token: None,
            since: now,
            waits: false,
            version: String::new(),
            sans: BTreeSet::new(),
            expires: Timestamp::MAX,
            address: None,
        });
        machine.console.clear();
        let stage = machine.stage;
        match stage {
            Stage::Fresh => machine.kubeadm = true,
            Stage::Done => machine
                .console
                .push("guestcluster: machine restarted".to_owned()),
            _ => {
                machine.kubeadm = false;
                let line = "guestcluster: bootstrap failed: the first boot was interrupted";
                machine.console.push(line.to_owned());
            }
        }
        if role_of(name) == Role::Worker {
            self.start_kubelet(name, stage >= Stage::Node);
        } else {
            self.check_old_member(name);
        }
        self.record(format!("{name} powers on at stage {stage:?}"));
    }

    pub(super) fn powered(&self, name: &str) -> bool {
        let runs = self
            .objects
            .vmis
            .get(name)
            .is_some_and(|i| i.phase == "Running");
        let halted = self.is_on_dead_host(name) || self.frozen.contains(name);
        runs && !halted && self.machines.contains_key(name)
    }

    /// Whether the member is running and reachable at its Service or, if adopted, its original IP.
    pub(super) fn etcd_runs(&self, member: &Member) -> bool {
        let name = &member.machine;
        let machine = self.machines.get(name);
        let is_accepted = |m: &Machine| m.epoch == self.guest.epoch && self.now < m.expires;
        let on = self.powered(name) && machine.is_some_and(is_accepted);
        let address = self.objects.vmis.get(name).and_then(|i| i.address.as_ref());
        let routed = self.objects.services.get(name).and_then(|service| {
            let own = self.objects.slices.get(name).map(|slice| &slice.addresses);
            own.or(service.selected.as_ref())?.first()
        });
        let known = machine.and_then(|machine| machine.address.as_ref());
        on && member.started && address.is_some() && known.or(routed) == address
    }

    pub(super) fn has_quorum(&self) -> bool {
        let voters = || self.guest.members.iter().filter(|member| !member.learner);
        voters().filter(|member| self.etcd_runs(member)).count() * 2 > voters().count()
    }

    pub(super) fn is_adopted(&self, name: &str) -> bool {
        self.machines
            .get(name)
            .is_some_and(|machine| machine.address.is_some())
    }

    /// Whether the machine is a voting etcd member.
    pub fn is_voter(&self, name: &str) -> bool {
        self.guest
            .members
            .iter()
            .any(|member| member.machine == name && !member.learner)
    }

    /// Whether the machine's API server responds.
    pub(super) fn serves(&self, name: &str) -> bool {
        let mut own = self
            .guest
            .members
            .iter()
            .filter(|m| m.machine == name && !m.learner);
        own.any(|member| self.etcd_runs(member)) && self.has_quorum()
    }

    /// Whether the guest's API responds at its endpoint.
    pub(super) fn api_reachable(&self) -> bool {
        let control_plane = |name: &&String| role_of(name) == Role::ControlPlane;
        let ready = |name: &String| self.is_in_endpoint(name);
        self.objects
            .vms
            .keys()
            .filter(control_plane)
            .any(|name| ready(name) && self.serves(name))
    }

    /// Whether the endpoint Service routes to the machine.
    pub(super) fn is_in_endpoint(&self, name: &str) -> bool {
        let launcher = self
            .objects
            .vmis
            .get(name)
            .and_then(|i| i.launcher.as_ref());
        let ready = self.objects.vms.get(name).is_some_and(|vm| vm.ready);
        ready && launcher.is_some_and(|pod| pod.serving)
    }

    /// Returns the etcd leader. Failover is instantaneous.
    pub(super) fn leader(&self) -> Option<&Member> {
        let voters = || {
            self.guest
                .members
                .iter()
                .filter(|m| !m.learner && self.etcd_runs(m))
        };
        let current = voters().find(|m| Some(m.id) == self.guest.leader);
        current
            .or_else(|| voters().next())
            .filter(|_| self.has_quorum())
    }

    pub(super) fn run_machines(&mut self) {
        self.elect();
        let names: Vec<String> = self.machines.keys().cloned().collect();
        for name in &names {
            if self.powered(name) && !self.rng.one_in(3) {
                self.boot(name);
            }
        }
        self.refresh();
    }

    /// Elects a new leader if the current one is down.
    pub(super) fn elect(&mut self) {
        self.guest.leader = self.leader().map(|member| member.id);
    }

    /// Updates VM and Node readiness, and expires tokens.
    pub(super) fn refresh(&mut self) {
        self.select_pods();
        let names: Vec<String> = self.machines.keys().cloned().collect();
        let reachable = self.api_reachable();
        for name in &names {
            let ready = match role_of(name) {
                // Adopted VMs have no readiness probe.
                Role::ControlPlane if self.is_adopted(name) => self.objects.vmis.contains_key(name),
                Role::ControlPlane => self.serves(name),
                Role::Worker => self.powered(name),
            };
            self.set_vm_ready(name, ready);
        }
        if reachable {
            self.update_nodes();
            let now = self.now;
            self.guest.tokens.retain(|_, expiry| *expiry > now);
        } else {
            self.stop_node_controller();
        }
    }

    fn update_nodes(&mut self) {
        for pods in self.guest.pods.values_mut() {
            pods.retain(|pod| !pod.deleting);
        }
        let custom_cni = self
            .cluster
            .as_ref()
            .is_some_and(|c| c.spec.addons.cni == Cni::None);
        let network = custom_cni
            || self.guest.cni.is_some()
            || self
                .in_force()
                .is_some_and(|c| c.running.addons.cni == Cni::None);
        let names: Vec<String> = self.guest.nodes.keys().cloned().collect();
        for name in names {
            let is_healthy = network && !self.broken_nodes.contains(&name);
            if role_of(&name) == Role::Worker {
                self.update_worker_node(&name, is_healthy);
                continue;
            }
            let is_lost = self.is_adopted(&name) && !self.serves(&name);
            let ready = self.powered(&name) && is_healthy && !is_lost;
            if let Some(node) = self.guest.nodes.get_mut(&name) {
                node.ready = ready;
            }
        }
    }

    /// Removes an etcd member if quorum holds before and after.
    pub(super) fn remove_member(&mut self, id: u64) -> Result<(), String> {
        if !self.has_quorum() {
            return Err("etcd has no quorum".to_owned());
        }
        let before = self.guest.members.clone();
        self.guest.members.retain(|member| member.id != id);
        if self.has_quorum() {
            return Ok(());
        }
        // etcd's own strict-reconfig-check.
        self.guest.members = before;
        Err("unhealthy cluster".to_owned())
    }
}
