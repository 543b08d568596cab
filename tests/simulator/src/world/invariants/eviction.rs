//! Invariants for evictions and live migrations.

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_planner::model::observed::{Progress, Vmi};

use super::super::World;
use super::super::kubevirt::role_of;

impl World {
    /// A machine is evicted only from a draining host, on request, for a repair, or to fix colocation.
    pub(super) fn check_eviction(&mut self, machine: &str) {
        let evicted = |i: &Vmi| i.evicted_from.is_some() || self.had_maintenance(i.host.as_ref());
        let is_evicted = self.objects.vmis.get(machine).is_some_and(evicted);
        let is_requested = self.is_restart_requested(machine, self.objects.vmis.get(machine));
        let has_cause = is_evicted || is_requested || self.is_repair_restart(machine);
        if !has_cause && !shares_host(&self.objects.vmis, machine) {
            self.violate(format!(
                "{machine} was stopped though its host is not drained"
            ));
        }
        self.check_prepared(machine);
    }

    /// Unless it is the only voter, a machine first gives up etcd leadership and API traffic.
    pub(super) fn check_prepared(&mut self, machine: &str) {
        let voters = self.guest.members.iter().filter(|member| !member.learner);
        if role_of(machine) == Role::Worker || voters.count() < 2 {
            return;
        }
        let is_leader = self
            .leader()
            .is_some_and(|leader| leader.machine == machine);
        if is_leader {
            self.violate(format!(
                "{machine} was disrupted while it was the etcd leader"
            ));
        }
        if self.is_in_endpoint(machine) {
            self.violate(format!(
                "{machine} was disrupted while it was in the endpoint"
            ));
        }
    }

    /// Live migration has the preconditions of an eviction, and runs one at a time per role.
    pub(super) fn check_migration(&mut self, machine: &str) {
        self.check_eviction(machine);
        // A migration fails only some time after its VMI has gone.
        let runs = |name: &String| {
            self.objects
                .vmis
                .get(name)
                .is_some_and(|vmi| vmi.phase == "Running")
        };
        let all = self.objects.migrations.values().map(|t| &t.migration);
        let other = all
            .filter(|migration| migration.progress == Progress::Running)
            .filter_map(|migration| migration.meta.machine.clone())
            .filter(|other| other != machine && runs(other))
            .find(|other| role_of(other) == role_of(machine));
        if let Some(other) = other {
            self.violate(format!(
                "{machine} and {other} are migrating at the same time"
            ));
        }
    }
}

/// Whether two control-plane machines share this machine's host.
pub(super) fn shares_host(vmis: &BTreeMap<String, Vmi>, machine: &str) -> bool {
    let host = |name: &str| vmis.get(name).and_then(|i| i.host.as_ref());
    let is_member = |name: &str| role_of(name) == Role::ControlPlane;
    let shares =
        |other: &String| other != machine && is_member(other) && host(other) == host(machine);
    host(machine).is_some() && is_member(machine) && vmis.keys().any(shares)
}
