//! Invariants for disruptions: recorded first, only on a reachable guest, and one at a time.

use std::hash::{Hash, Hasher};

use guestcluster_api::labels::Role;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::action::{Action, Kind, Plan, VersionedRef};
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::observed::Observed;

use super::super::World;
use super::super::guest::Member;
use super::super::kubevirt::role_of;
use super::Invariants;

/// Hashes only the state that affects future checks.
impl Hash for Invariants {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (&self.created, &self.retired, &self.down).hash(hasher);
    }
}

impl World {
    /// A disruption requires a reachable guest and, for the control plane, reachable etcd.
    pub(super) fn check_reachable(&mut self, desired: &Desired, observed: &Observed, plan: &Plan) {
        if desired.identity.deleting || !self.status().initialised {
            return;
        }
        let unreachable = observed.guest.known().is_none() && observed.infra.forced.is_empty();
        let etcd_unreachable = observed.etcd.known().is_none();
        for action in plan.actions.iter().filter(|action| action.disruptive()) {
            if self.is_restore_cleanup(action) {
                continue;
            }
            let is_member = |name: &str| role_of(name) == Role::ControlPlane;
            let (needs_guest, needs_etcd) = match action {
                // The machine is cut off, and may be the only API server.
                Action::Delete { object, .. }
                    if object.kind == Kind::Vmi && self.has_lost_address(&object.name) =>
                {
                    (false, false)
                }
                Action::Delete { object, .. } => (true, is_member(&object.name)),
                // A live migration drains no Node, and a single member has no quorum to lose.
                Action::Create(migration) => (
                    false,
                    is_member(&migration.name) && desired.control_plane_size() > 1,
                ),
                _ => (true, true),
            };
            if (needs_guest && unreachable) || (needs_etcd && etcd_unreachable) {
                let (kind, subject) = (action.kind(), action.subject());
                self.violate(format!(
                    "{kind} {subject} was planned without a successful probe"
                ));
            }
        }
    }

    /// Checks a disruptive action just before it is executed.
    pub(super) fn check_disruption(&mut self, observed: &Observed, action: &Action) {
        match action {
            Action::RemoveEtcdMember { id, .. } => {
                self.check_keeps_quorum(*id);
                let mut members = self.guest.members.iter();
                let voter = members.find(|member| member.id == *id && !member.learner);
                if let Some(machine) = voter.map(|member| member.machine.clone()) {
                    self.check_one_at_a_time(&machine);
                }
            }
            Action::Delete { object, .. } if self.is_unchanged(object) == Some(true) => {
                self.check_power(object);
            }
            Action::SetServing {
                machine,
                out_since: Some(_),
                ..
            } => self.check_recorded(observed, machine),
            Action::SetDrain {
                node,
                since: Some(_),
                ..
            } => self.check_recorded(observed, node),
            _ => {}
        }
    }

    /// The planner must never request a removal that breaks quorum, although etcd would reject it.
    fn check_keeps_quorum(&mut self, id: u64) {
        if !self.is_single_step() || !self.has_quorum() {
            // In a random simulation, a fault may have occurred since the observation.
            return;
        }
        let stays = |member: &&Member| member.id != id && !member.learner;
        let others = || self.guest.members.iter().filter(stays);
        let healthy = others().filter(|member| self.etcd_runs(member)).count();
        if healthy * 2 <= others().count() {
            self.violate(format!("removing member {id:x} would break quorum"));
        }
    }

    fn check_power(&mut self, object: &VersionedRef) {
        let name = &object.name;
        let members = &self.guest.members;
        let is_member = members.iter().any(|member| member.machine == *name);
        if object.kind == Kind::VirtualMachine && is_member && self.status().initialised {
            self.violate(format!(
                "VM {name} was deleted while its member was in etcd"
            ));
        }
        if matches!(object.kind, Kind::VirtualMachine | Kind::Vmi) {
            self.check_one_at_a_time(name);
        }
    }

    /// A member that a restore has replaced never boots beside the new control plane.
    pub(in crate::world) fn check_old_member(&mut self, name: &str) {
        let is_new = |m: &Member| !self.is_replaced(&m.machine) && self.etcd_runs(m);
        if self.is_replaced(name) && self.guest.members.iter().any(is_new) {
            self.violate(format!("{name} runs beside the restored control plane"));
        }
    }

    /// The operator takes down at most one serving control-plane machine at a time.
    fn check_one_at_a_time(&mut self, machine: &str) {
        let joined = self.guest.nodes.contains_key(machine) && self.serves(machine);
        if role_of(machine) == Role::Worker || !joined {
            return;
        }
        let mut others = self
            .invariants
            .down
            .iter()
            .filter(|other| *other != machine);
        if let Some(other) = others.find(|other| self.is_down(other)).cloned() {
            self.violate(format!("{machine} was disrupted while {other} was down"));
        }
        self.invariants.down.insert(machine.to_owned());
    }

    /// Whether a disruption is still in progress. Machines on dead hosts are not waited for.
    fn is_down(&self, machine: &str) -> bool {
        let vm = self.objects.vms.get(machine);
        let vmi = self.objects.vmis.get(machine);
        let stopping = vm.is_none_or(|vm| vm.meta.deleting) || vmi.is_none_or(|i| i.meta.deleting);
        let exists = (vm.is_some() || vmi.is_some()) && !self.is_on_dead_host(machine);
        exists && (stopping || !self.serves(machine))
    }

    /// Forgets completed disruptions.
    pub(in crate::world) fn update_invariants(&mut self) {
        let mut down = std::mem::take(&mut self.invariants.down);
        down.retain(|machine| self.is_down(machine));
        self.invariants.down = down;
    }

    /// A machine is drained or taken out of the endpoint only if status records its removal or
    /// failure, or if its host is draining or shared.
    fn check_recorded(&mut self, observed: &Observed, machine: &str) {
        let vmi = observed.vmis.get(machine);
        let evicted = vmi.is_some_and(|vmi| {
            vmi.evicted_from.is_some() || self.had_maintenance(vmi.host.as_ref())
        });
        let status = self.status();
        let failed = recorded(&status).any(|m| m.name == machine && m.phase == "Failed");
        let evicted = evicted || super::eviction::shares_host(&observed.vmis, machine);
        let evicted = evicted || self.is_restart_requested(machine, vmi);
        let failed = failed || self.is_repair_restart(machine);
        if !evicted && !failed && !self.is_removal_recorded(machine) {
            self.violate(format!(
                "{machine} was taken out of service without a recorded reason"
            ));
        }
    }
}
