//! Simulates `kubeadm init` and `kubeadm join`, stage by stage.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_planner::model::action::FirstBoot;
use guestcluster_planner::model::observed::{GuestNode, GuestPod};
use k8s_openapi::jiff::SignedDuration;

use super::World;
use super::guest::{Guest, Machine, Member, Stage, TOKEN_TTL};
use super::kubevirt::role_of;

/// How long kubeadm waits for the guest's API server.
const DISCOVERY_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);
/// How long kubeadm waits while etcd has another learner.
const LEARNER_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);
const CONTROL_PLANE_ROLE: &str = "node-role.kubernetes.io/control-plane";

impl World {
    fn set_stage(&mut self, name: &str, set_stage: Stage) {
        self.record(format!("{name} reaches {set_stage:?}"));
        if let Some(machine) = self.machines.get_mut(name) {
            machine.stage = set_stage;
        }
    }

    fn fail(&mut self, name: &str, step: &str) {
        self.record(format!("{name} fails: {step}"));
        if let Some(machine) = self.machines.get_mut(name) {
            machine.kubeadm = false;
            machine
                .console
                .push("guestcluster: | error execution phase".to_owned());
            machine
                .console
                .push(format!("guestcluster: bootstrap failed: {step}"));
        }
    }

    /// Advances a running machine's bootstrap by one step.
    pub(super) fn boot(&mut self, name: &str) {
        let Some(machine) = self.machines.get(name).cloned() else {
            return;
        };
        // etcd and the kubelet keep running even if kubeadm has died.
        if machine.stage >= Stage::Joining {
            self.start_member(name);
        }
        match (machine.kubeadm, machine.stage, machine.boot) {
            (true, Stage::Fresh, _) => self.read_user_data(name),
            (true, stage, Some(FirstBoot::Init)) => self.init(name, stage),
            (true, Stage::Started, Some(_)) => self.discover(name, &machine),
            (true, Stage::Joining, Some(FirstBoot::JoinControlPlane)) => self.promote(name),
            (_, Stage::Joining, Some(FirstBoot::JoinWorker))
            | (_, Stage::Voter, Some(FirstBoot::JoinControlPlane))
                if self.can_join(&machine) =>
            {
                self.register(name);
            }
            (true, Stage::Node, Some(_)) => {
                self.mark_control_plane(name);
                self.set_stage(name, Stage::Done);
            }
            _ => {}
        }
    }

    fn read_user_data(&mut self, name: &str) {
        let secret = names::user_data_secret(name);
        let scrubbed = self
            .objects
            .secrets
            .get(&secret)
            .is_none_or(|secret| secret.scrubbed);
        let Some(config) = self.objects.user_data.get(&secret).filter(|_| !scrubbed) else {
            self.fail(name, "this machine has joined before, but its disk is new");
            return;
        };
        let (boot, waits) = (config.boot, config.waits());
        if self.commands.failing.contains(name) {
            self.set_stage(name, Stage::Started);
            return self.fail(name, "preKubeadmCommands");
        }
        let token = self
            .objects
            .secrets
            .get(&secret)
            .and_then(|secret| secret.token_id.clone());
        let now = self.now;
        let version = self.images.get(name).cloned();
        if let Some(machine) = self.machines.get_mut(name) {
            machine.version = version.unwrap_or_default();
            machine.boot = Some(boot);
            machine.token = token;
            machine.waits = waits;
            machine.since = now;
        }
        self.start_gated_step(name, "etcd restore");
        self.set_stage(name, Stage::Started);
    }

    fn init(&mut self, name: &str, stage: Stage) {
        match stage {
            Stage::Started if !self.waits_at_gate(name) => {
                self.check_init(name);
                let (epoch, id) = (self.next_id(), self.next_id());
                let names = self.init_sans(name);
                let user_data = self.objects.secrets.get(&names::user_data_secret(name));
                let server = user_data.and_then(|secret| secret.server.clone());
                let machine = name.to_owned();
                let member = Member {
                    id,
                    machine,
                    learner: false,
                    started: true,
                };
                let empty = Guest {
                    epoch,
                    members: vec![member],
                    sans: names,
                    server,
                    ..Guest::default()
                };
                let Some(guest) = self.restored_or(empty) else {
                    return;
                };
                self.guest = guest;
                self.start_gated_step(name, "kubeadm init");
                self.enter_epoch(name);
                self.set_stage(name, Stage::Voter);
            }
            Stage::Voter if self.serves(name) => self.register(name),
            Stage::Node if self.serves(name) => {
                self.mark_control_plane(name);
                let token = self.machines.get(name).and_then(|m| m.token.clone());
                let expiry = self.now + TOKEN_TTL;
                self.guest.tokens.extend(token.map(|token| (token, expiry)));
                self.guest.complete = true;
                self.set_stage(name, Stage::Done);
            }
            _ => {}
        }
    }

    /// Returns the SANs that `kubeadm init` puts in the API server certificate.
    fn init_sans(&self, name: &str) -> BTreeSet<String> {
        let config = self.objects.user_data.get(&names::user_data_secret(name));
        let names = config
            .into_iter()
            .flat_map(|config| config.cert_sans.iter().chain([&config.endpoint.0]));
        names.cloned().collect()
    }

    fn enter_epoch(&mut self, name: &str) {
        let epoch = self.guest.epoch;
        let names = self.guest.sans.clone();
        let expires = self.now + self.certificate_validity();
        if let Some(machine) = self.machines.get_mut(name) {
            machine.epoch = epoch;
            machine.sans = names;
            machine.expires = machine.expires.min(expires);
        }
    }

    /// Runs kubeadm's discovery. A control-plane machine then joins etcd as a learner.
    fn discover(&mut self, name: &str, machine: &Machine) {
        if machine.waits && !self.can_join(machine) {
            return;
        }
        let now = self.now;
        if let Some(own) = self.machines.get_mut(name).filter(|own| own.waits) {
            (own.waits, own.since) = (false, now);
        }
        let waited = now.duration_since(self.machines[name].since);
        if !(self.can_join(machine) && self.guest.complete) {
            if waited > DISCOVERY_TIMEOUT {
                self.fail(name, "kubeadm join");
            }
            return;
        }
        if let Some(config) = self.objects.user_data.get(&names::user_data_secret(name)) {
            self.check_san(&config.endpoint.0.clone());
        }
        if machine.boot == Some(FirstBoot::JoinControlPlane) {
            if self.guest.members.iter().any(|member| member.learner) || !self.has_quorum() {
                if waited > LEARNER_TIMEOUT {
                    self.fail(name, "kubeadm join");
                }
                return;
            }
            let id = self.next_id();
            let machine = name.to_owned();
            self.guest.members.push(Member {
                id,
                machine,
                learner: true,
                started: false,
            });
        }
        self.enter_epoch(name);
        self.set_stage(name, Stage::Joining);
    }

    fn start_member(&mut self, name: &str) {
        let quorum = self.has_quorum();
        let mut own = self
            .guest
            .members
            .iter_mut()
            .filter(|member| member.machine == name);
        if let Some(member) = own.find(|member| !member.started && quorum) {
            member.started = true;
        }
    }

    fn promote(&mut self, name: &str) {
        let quorum = self.has_quorum();
        let runs = self
            .guest
            .members
            .iter()
            .any(|m| m.machine == name && self.etcd_runs(m));
        let own = self
            .guest
            .members
            .iter_mut()
            .find(|member| member.machine == name);
        match own {
            None => self.fail(name, "kubeadm join"),
            Some(member) if runs && quorum => {
                member.learner = false;
                self.set_stage(name, Stage::Voter);
            }
            Some(_) => {}
        }
    }

    /// Whether the machine's token is valid and the API is reachable.
    fn can_join(&self, machine: &Machine) -> bool {
        let expiry = machine
            .token
            .as_ref()
            .and_then(|token| self.guest.tokens.get(token));
        self.endpoint_serves() && expiry.is_some_and(|expiry| *expiry > self.now)
    }

    fn register(&mut self, name: &str) {
        let node = GuestNode {
            uid: format!("uid-{}", self.next_id()),
            kubelet_version: self
                .machines
                .get(name)
                .map_or_else(String::new, |machine| machine.version.clone()),
            labels: self.kubelet_labels(name),
            full_taints: self.kubelet_taints(name),
            ..GuestNode::default()
        };
        let pods = ["web", "dns"].map(|pod| GuestPod {
            namespace: "default".to_owned(),
            name: format!("{pod}-{name}"),
            due: true,
            ..GuestPod::default()
        });
        self.guest.pods.insert(name.to_owned(), pods.into());
        self.guest.nodes.insert(name.to_owned(), node);
        self.enter_epoch(name);
        self.set_stage(name, Stage::Node);
    }

    /// Returns the labels that the kubelet registers its Node with.
    fn kubelet_labels(&self, name: &str) -> BTreeMap<String, String> {
        let user_data = self.objects.secrets.get(&names::user_data_secret(name));
        let pool = user_data.and_then(|secret| secret.meta.pool.clone());
        let label = |pool| (guestcluster_api::labels::NODE_POOL.to_owned(), pool);
        pool.map(label).into_iter().collect()
    }

    fn mark_control_plane(&mut self, name: &str) {
        if role_of(name) == Role::Worker {
            return;
        }
        if let Some(node) = self.guest.nodes.get_mut(name) {
            node.labels
                .insert(CONTROL_PLANE_ROLE.to_owned(), String::new());
            node.taints.insert(CONTROL_PLANE_ROLE.to_owned());
        }
    }
}
