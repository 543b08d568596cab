//! Safety invariants, checked at every plan and action.

mod availability;
mod causes;
mod disruption;
mod eviction;
pub(super) mod servers;

use std::collections::BTreeSet;

use guestcluster_api::labels::Role;
use guestcluster_api::{labels, names};
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::action::CredentialsAction::{
    BindAdmins, SetEndpoint, UnbindGroups,
};
use guestcluster_planner::model::action::{Action, Kind, Object, Plan, UserData, VersionedRef};
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::observed::Observed;
use serde_json::Value;

use super::World;
use super::guest::Stage;
use super::kubevirt::role_of;

/// The history that the checks need, and the violations found.
#[derive(Clone, Debug, Default)]
pub(super) struct Invariants {
    /// Machines that have had an object.
    created: BTreeSet<String>,
    /// Those that have had user-data.
    configured: BTreeSet<String>,
    /// Machines that are fully deleted. Their names must not be reused.
    retired: BTreeSet<String>,
    /// Machines that the operator has started to remove.
    removed: BTreeSet<String>,
    /// Control-plane machines that the operator has taken down.
    down: BTreeSet<String>,
    pub(super) workers: availability::History,
    pub(super) causes: causes::Causes,
    servers: servers::Servers,
    violations: Vec<String>,
}

impl Invariants {
    pub(super) fn removed(&self) -> impl Iterator<Item = &String> {
        self.removed.iter()
    }

    /// After a take-back, a name that no guest has ever seen may be used again.
    pub(super) fn forget_unused_names(&mut self, present: &BTreeSet<&String>) {
        for names in [&mut self.created, &mut self.retired] {
            names.retain(|name| self.configured.contains(name) || present.contains(name));
        }
    }

    pub(super) fn violations(&self) -> &[String] {
        &self.violations
    }

    pub(super) fn violate(&mut self, message: impl Into<String>) {
        self.violations.push(message.into());
    }
}

impl World {
    fn violate(&mut self, message: impl Into<String>) {
        let message = message.into();
        self.record(format!("VIOLATION: {message}"));
        self.invariants.violate(message);
    }

    /// Checks the invariants of a whole plan.
    pub(super) fn check_plan(&mut self, desired: &Desired, observed: &Observed, actual: &Plan) {
        if desired.paused && observed.infra.forced.is_empty() && !actual.actions.is_empty() {
            self.violate("a paused cluster was written to");
        }
        let routes_or_revokes = |action: &Action| match action {
            Action::Apply(object) => object.kind == Kind::EndpointSlice,
            Action::Annotate {
                object,
                annotations,
            } => object.kind == Kind::Secret && annotations.contains_key(labels::RECORD),
            Action::MintKubeconfig { .. }
            | Action::Credentials(BindAdmins(_) | UnbindGroups(_) | SetEndpoint { .. }) => true,
            _ => false,
        };
        let touched = !actual.actions.iter().all(routes_or_revokes);
        if desired.protected && desired.identity.deleting && touched {
            self.violate("a protected cluster was modified during deletion");
        }
        let disruptive = actual
            .actions
            .iter()
            .filter(|action| action.disruptive())
            .count();
        if disruptive > 1 && !desired.identity.deleting {
            self.violate(format!("{disruptive} disruptive actions in one plan"));
        }
        self.check_reachable(desired, observed, actual);
        self.retire_names();
    }

    /// Retires the names of machines that have no objects left.
    fn retire_names(&mut self) {
        let present: BTreeSet<String> = self.objects.machines().cloned().collect();
        let retired = self.invariants.created.difference(&present).cloned();
        self.invariants.retired.extend(retired.collect::<Vec<_>>());
    }

    /// Checks an action just before it is executed.
    pub(super) fn check_action(&mut self, desired: &Desired, observed: &Observed, action: &Action) {
        self.check_servers();
        if self.is_restore_cleanup(action) {
            return;
        }
        if !desired.identity.deleting {
            self.check_disruption(observed, action);
            self.check_local_volume(action);
        }
        match action {
            Action::Create(object) | Action::Apply(object) => self.check_object(object),
            Action::WriteUserData(config) => {
                self.check_name(&config.metadata);
                self.check_address(desired, config);
                self.note_server(desired, config);
                self.invariants.configured.insert(config.machine.clone());
                if !config.waits()
                    && config.boot != guestcluster_planner::model::action::FirstBoot::Init
                {
                    self.check_turn(&config.machine);
                }
            }
            Action::IssueToken { machine, .. } => self.check_turn(machine),
            Action::ScrubUserData { machine, .. } => self.check_scrub(machine),
            // These deletions do not disrupt a machine.
            Action::Delete { object, .. }
                if object.name == names::csi_controller(&desired.identity.name)
                    || object.name == names::autoscaler(&desired.identity.name)
                    || super::autoscaler::owns(object.kind, &object.name)
                    || matches!(
                        object.kind,
                        Kind::Migration | Kind::MigrationPolicy | Kind::NetworkPolicy
                    ) => {}
            Action::Delete { object, .. }
                if self.is_redundant_slice(object)
                    || observed.stale_images.contains_key(&object.name)
                    || object.kind == Kind::Vmi && self.has_lost_address(&object.name) => {}
            Action::Delete { object, .. } if !desired.identity.deleting => {
                self.check_delete(observed, object);
            }
            Action::RemoveEtcdMember { id, machine } => self.check_removal(*id, machine),
            Action::MintKubeconfig { endpoint, .. } => self.check_san(&endpoint.0),
            Action::MoveEndpoint { server } => {
                let host = server.rsplit_once(':').map_or("", |(host, _)| host);
                self.check_san(host);
            }
            Action::SetServing {
                machine,
                out_since: None,
                ..
            } => self.check_serving(machine),
            _ => {}
        }
    }

    /// Whether the operator's slice is one that a selector has made unnecessary.
    fn is_redundant_slice(&self, object: &VersionedRef) -> bool {
        let service = self.objects.services.get(&object.name);
        object.kind == Kind::EndpointSlice && service.is_some_and(|s| s.selected.is_some())
    }

    /// User-data carries the IP of the machine's address Service if it needs one, and none
    /// otherwise.
    fn check_address(&mut self, desired: &Desired, config: &UserData) {
        let pool = desired.pool(&config.pool);
        let needs = pool.is_some_and(|pool| desired.has_service_address(pool.role));
        let service = self.objects.services.get(&config.machine);
        let address = service.and_then(|service| service.cluster_ip.as_ref());
        if config.address.as_ref() != address.filter(|_| needs) || needs != config.address.is_some()
        {
            let machine = &config.machine;
            self.violate(format!("{machine} boots with address {:?}", config.address));
        }
    }

    /// An endpoint name is used only if every serving API server has it as a SAN.
    pub(super) fn check_san(&mut self, host: &str) {
        // A failed init machine does not count: its guest is discarded with it.
        let serves = |name: &&String| {
            let vm = self.objects.vms.get(*name);
            let stays = vm.is_some_and(|vm| !vm.meta.deleting) && self.status().initialised;
            stays && role_of(name) == Role::ControlPlane && self.serves(name)
        };
        let serving = self.machines.keys().filter(serves);
        let has_san = |name: &&String| self.machines[*name].sans.contains(host);
        let missing: Vec<String> = serving.filter(|n| !has_san(n)).cloned().collect();
        if !missing.is_empty() {
            let missing = missing.join(", ");
            self.violate(format!("{host} was used, but is not a SAN of {missing}"));
        }
    }

    fn check_object(&mut self, object: &Object) {
        let machine = object.body["metadata"]["labels"][labels::MACHINE].as_str();
        let is_new =
            object.kind == Kind::DataVolume && !self.objects.disks.contains_key(&object.name);
        if let Some(machine) =
            machine.filter(|machine| is_new && self.machines.contains_key(*machine))
        {
            let machine = machine.to_owned();
            self.violate(format!("{machine} got another disk under its old name"));
        }
        self.check_name(&object.body["metadata"]);
        if let Some(machine) = machine.filter(|_| object.kind == Kind::Migration) {
            self.check_migration(machine);
        }
    }

    /// A name is recorded before its first object, and used once.
    fn check_name(&mut self, metadata: &Value) {
        let labels = &metadata["labels"];
        let (Some(machine), Some(pool)) = (
            labels[labels::MACHINE].as_str(),
            labels[labels::POOL].as_str(),
        ) else {
            return;
        };
        let status = self.status();
        let last = if pool == names::CONTROL_PLANE_POOL {
            status.control_plane.last_ordinal
        } else {
            status
                .workers
                .iter()
                .find(|p| p.name == pool)
                .map_or(0, |p| p.last_ordinal)
        };
        let cluster = labels[labels::CLUSTER].as_str().unwrap_or_default();
        let ordinal = names::ordinal(cluster, pool, machine);
        let is_first = !self.invariants.created.contains(machine);
        if is_first && ordinal.is_none_or(|ordinal| ordinal > last) {
            self.violate(format!(
                "{machine} was not recorded before its first object"
            ));
        }
        if self.invariants.retired.contains(machine) {
            self.violate(format!("the name {machine} was used twice"));
        }
        self.invariants.created.insert(machine.to_owned());
    }

    /// A control-plane machine gets its token only while no other one is about to become a learner.
    fn check_turn(&mut self, machine: &str) {
        let joins = |other: &&String| {
            let secret = self.objects.secrets.get(&names::user_data_secret(other));
            let token = secret
                .filter(|secret| !secret.scrubbed)
                .and_then(|secret| secret.token_id.as_ref());
            let is_stopping = self
                .objects
                .vms
                .get(*other)
                .is_some_and(|vm| vm.meta.deleting);
            let is_early = self
                .machines
                .get(*other)
                .is_none_or(|own| own.kubeadm && own.stage < Stage::Voter);
            *other != machine
                && role_of(other) == Role::ControlPlane
                && token.is_some_and(|token| self.guest.tokens.contains_key(token))
                && is_early
                && !is_stopping
        };
        let other = self.objects.vms.keys().find(joins).cloned();
        if let Some(other) =
            other.filter(|_| role_of(machine) == Role::ControlPlane && self.status().initialised)
        {
            self.violate(format!("{machine} got its token while {other} was joining"));
        }
    }

    fn check_scrub(&mut self, machine: &str) {
        let joined = self
            .machines
            .get(machine)
            .is_some_and(|m| m.stage >= Stage::Node);
        if !joined || !self.guest.complete {
            self.violate(format!("{machine} was scrubbed before it joined"));
        }
    }

    /// Checks a deletion that is not part of cluster deletion.
    fn check_delete(&mut self, observed: &Observed, object: &VersionedRef) {
        // The API server rejects a delete whose preconditions fail.
        if self.is_unchanged(object) != Some(true) || self.may_delete_mirror(observed, &object.name)
        {
            return;
        }
        let Some(machine) = self.machine_of(object) else {
            self.violate(format!(
                "{} was deleted, but belongs to no machine",
                object.name
            ));
            return;
        };
        let user_data = names::user_data_secret(&machine);
        let unused =
            !self.machines.contains_key(&machine) && !self.objects.secrets.contains_key(&user_data);
        if object.kind != Kind::Vmi {
            self.invariants.removed.insert(machine.clone());
        }
        if object.kind == Kind::DataVolume && unused {
            return;
        }
        let initialised = self.status().initialised;
        if initialised && observed.guest.known().is_none() {
            self.violate(format!(
                "{} was deleted while the guest was unreachable",
                object.name
            ));
        }
        let control_plane = role_of(&machine) == Role::ControlPlane;
        if control_plane && initialised && observed.etcd.known().is_none() {
            self.violate(format!(
                "{} was deleted while etcd was unreachable",
                object.name
            ));
        }
        let restarts = object.kind == Kind::Vmi;
        if restarts && self.is_adopted(&machine) {
            self.violate(format!("adopted machine {machine} was restarted"));
        }
        if restarts {
            return self.check_eviction(&machine);
        }
        if initialised && self.is_voter(&machine) {
            self.violate(format!(
                "{} was deleted while its machine was an etcd voter",
                object.name
            ));
        }
        self.check_machine_deletion(&machine, &object.name);
    }

    /// A machine is deleted only if it never joined, or if status records its removal.
    fn check_machine_deletion(&mut self, machine: &str, object: &str) {
        let done =
            |m: &super::guest::Machine| m.stage == Stage::Done && m.epoch == self.guest.epoch;
        let removing = self.is_removal_recorded(machine);
        let initialised = self.status().initialised;
        if initialised && !removing && self.machines.get(machine).is_some_and(done) {
            self.violate(format!("{object} was deleted though {machine} has joined"));
        }
        let strategy = self
            .objects
            .vms
            .get(machine)
            .and_then(|vm| vm.run_strategy.as_deref());
        // A stopped machine is useless once its etcd member has been removed.
        let is_out = removing && role_of(machine) == Role::ControlPlane && !self.is_voter(machine);
        if strategy.is_some_and(|strategy| strategy != "Always") && !is_out {
            self.violate(format!(
                "{machine} was removed although a user had stopped it"
            ));
        }
        let announced = recorded(&self.status())
            .any(|m| m.name == machine && matches!(m.phase.as_str(), "Failed" | "Leaving"))
            || removing;
        if !announced {
            self.violate(format!("{machine} was removed before status recorded it"));
        }
    }

    fn is_removal_recorded(&self, machine: &str) -> bool {
        recorded(&self.status()).any(|m| m.name == machine && m.leaving.is_some())
    }

    fn check_serving(&mut self, machine: &str) {
        let vmi = self.objects.vmis.get(machine);
        if vmi.is_some_and(|vmi| vmi.meta.deleting) {
            self.violate(format!(
                "{machine} was added to the endpoint while stopping"
            ));
        }
    }

    fn machine_of(&self, object: &VersionedRef) -> Option<String> {
        let objects = &self.objects;
        let meta = match object.kind {
            Kind::VirtualMachine => objects.vms.get(&object.name).map(|o| &o.meta),
            Kind::Vmi => objects.vmis.get(&object.name).map(|o| &o.meta),
            Kind::Migration => objects
                .migrations
                .get(&object.name)
                .map(|t| &t.migration.meta),
            Kind::ServiceAccount
            | Kind::Role
            | Kind::RoleBinding
            | Kind::Deployment
            | Kind::MachineSet
            | Kind::Machine
            | Kind::TlsRoute
            | Kind::VolumeSnapshot
            | Kind::NetworkPolicy
            | Kind::MigrationPolicy => None,
            Kind::DataVolume => objects.disks.get(&object.name).map(|o| &o.meta),
            Kind::Claim => objects.pvcs.get(&object.name),
            Kind::Service => objects.services.get(&object.name).map(|o| &o.meta),
            Kind::EndpointSlice => objects.slices.get(&object.name).map(|o| &o.meta),
            Kind::Secret => objects.secrets.get(&object.name).map(|o| &o.meta),
        };
        meta.and_then(|meta| meta.machine.clone())
    }

    fn check_removal(&mut self, id: u64, machine: &str) {
        let member = self
            .guest
            .members
            .iter()
            .find(|member| member.id == id)
            .cloned();
        let Some(member) = member else {
            return;
        };
        let node = self.guest.nodes.contains_key(&member.machine);
        let removing = self.is_removal_recorded(&member.machine);
        if removing && self.powered(&member.machine) {
            self.check_prepared(&member.machine);
        }
        // A user may have deleted all of the machine's objects.
        let exists = self.objects.machines().any(|name| *name == member.machine);
        if !member.learner && node && !removing && exists {
            self.violate(format!("joined machine {machine} was removed from etcd"));
        }
    }

    /// No operator action may break quorum.
    pub(super) fn check_quorum(&mut self, before: bool, action: &Action) {
        let deleting = self
            .cluster
            .as_ref()
            .is_none_or(|c| c.metadata.deletion_timestamp.is_some());
        let alone = self.guest.members.len() == 1
            && matches!(action, Action::Delete { object, .. }
            if object.kind == Kind::Vmi);
        if before && !self.has_quorum() && !deleting && !alone {
            self.violate(format!(
                "{} {} broke quorum",
                action.kind(),
                action.subject()
            ));
        }
    }

    /// Only one guest may ever serve the endpoint.
    pub(super) fn check_init(&mut self, name: &str) {
        let other = |(other, machine): (&String, &super::guest::Machine)| {
            let serves = machine.stage >= Stage::Voter
                && self.powered(other)
                && role_of(other) == Role::ControlPlane;
            (other != name && serves).then(|| other.clone())
        };
        let other = self.machines.iter().find_map(other);
        if let Some(other) = other {
            self.violate(format!(
                "{name} runs kubeadm init while {other} serves the endpoint"
            ));
        }
        if self.status().initialised {
            self.violate(format!("{name} runs kubeadm init on an initialized guest"));
        }
    }
}
