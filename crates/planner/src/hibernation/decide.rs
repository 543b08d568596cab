//! Stops and starts the machines.
//!
//! Invariants:
//! 1. The first VM is stopped only while the guest could start again by itself.
//! 2. The control plane stops after the workers, and gets its hosts before them.
//! 3. A VM that a user has stopped stays stopped.

use guestcluster_api::Reason;
use guestcluster_api::labels::Role;
use k8s_openapi::jiff::Timestamp;

use super::has_stopped_vm;
use crate::action::{Action, Blocker, Kind, VersionedRef};
use crate::context::Context;
use crate::decide::{Flow, PlanBuilder, has_started};
use crate::machines::{MachineView, Phase};
use crate::volumes;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let has_begun = has_stopped_vm(context.observed);
    if !context.desired.hibernated {
        return if has_begun {
            resume(context, plan)
        } else {
            Flow::Next
        };
    }
    if !has_begun && let Some(mut blocker) = blocker(context) {
        blocker.message.insert_str(0, "Hibernation is waiting for ");
        plan.inner.holds.push(blocker);
        plan.requeue_at(context.in_seconds(5), "hibernation");
        return Flow::Next;
    }
    if stop(context, plan, Role::Worker) && stop(context, plan, Role::ControlPlane) {
        // It would crash until the guest is back.
        volumes::decide::delete_controller(context, plan, "the guest is hibernated");
    }
    Flow::Stop
}

/// A rollout that cannot proceed does not hold this up.
fn blocker(context: &Context<'_>) -> Option<Blocker> {
    let wait = |cause: &str| Some(Blocker::wait(Reason::HibernationPending, cause));
    let (observed, machines) = (context.observed, || context.machines.values());
    if let Some(machine) = machines().find(|m| m.adopted) {
        return wait(&format!(
            "the replacement of {}, which is adopted and would not survive a restart: set \
             spec.rolloutAfter to the current time",
            machine.name
        ));
    }
    if let Some(machine) = machines().find(|m| m.is_unmanaged()) {
        return wait(&format!("{} to be managed again", machine.name));
    }
    if crate::restore::phase(context.previous).is_some_and(|phase| !phase.is_finished()) {
        return wait("the restore to end");
    }
    if let Some(machine) = machines().find(|m| is_changing(context, m)) {
        return wait(&format!("a change of machines: {}", machine.state()));
    }
    if observed.etcd_maintenance.running || observed.backups.as_ref().is_some_and(|b| b.running) {
        return wait("a backup or etcd maintenance to finish");
    }
    // A member that restarts without quorum no longer answers.
    let has_quorum = observed
        .etcd
        .known()
        .is_some_and(|etcd| etcd.leader.is_some());
    let is_down = machines().all(|m| m.role == Role::Worker || m.is_stopped());
    if !context.initialised || !(is_down || has_quorum && observed.guest.known().is_some()) {
        return wait("the guest's API and etcd to respond");
    }
    None
}

fn is_changing(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    // Such a worker holds nothing, and may never get further.
    let is_stuck = machine.role == Role::Worker
        && (machine.phase() == Phase::Failed
            || machine
                .instance
                .is_some_and(|vmi| vmi.unschedulable.is_some()));
    let is_whole = machine.is_bootstrapped() || machine.is_stopped() || is_stuck;
    !is_whole
        || machine.vm.is_none_or(|vm| vm.meta.deleting)
        || machine.removal_reason().is_some()
        || (has_started(context, machine) && !machine.is_stopped())
}

/// Returns whether the machines of this role are off.
fn stop(context: &Context<'_>, plan: &mut PlanBuilder, role: Role) -> bool {
    let machines = context.machines.values().filter(|m| m.role == role);
    let mut running = Vec::new();
    for machine in machines.filter(|m| !m.is_stopped() || m.instance.is_some()) {
        if !machine.is_stopped() {
            set(plan, machine, Some(context.now));
        }
        running.extend((!machine.is_lost()).then_some(machine));
    }
    let Some(first) = running.iter().max_by_key(|m| m.host_is_dead) else {
        return true;
    };
    let message = match first.host().filter(|_| first.host_is_dead) {
        Some(host) => format!(
            "{} cannot stop until host {host} is recovered or fenced",
            first.name
        ),
        None if role == Role::Worker => "Waiting for the workers to shut down".to_owned(),
        None => "Waiting for the control plane to shut down".to_owned(),
    };
    plan.block(Reason::Hibernating, message);
    plan.requeue_at(context.in_seconds(5), "hibernation");
    false
}

fn resume(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let is_asleep = |m: &&MachineView<'_>| m.vm.is_some_and(|vm| vm.hibernated_at.is_some());
    let of = |role| context.machines.values().filter(move |m| m.role == role);
    let needs_host = |m: &MachineView<'_>| {
        is_asleep(&m) || (m.vm.is_some() && !m.is_stopped() && m.host().is_none())
    };
    // Workers must not take the capacity that quorum needs.
    let is_placed = !of(Role::ControlPlane).any(needs_host);
    let may_start_workers = is_placed || context.observed.guest.known().is_some();
    let workers = of(Role::Worker).filter(|_| may_start_workers);
    for machine in of(Role::ControlPlane).chain(workers).filter(is_asleep) {
        set(plan, machine, None);
    }
    plan.requeue_at(context.in_seconds(2), "resume");
    Flow::Stop
}

fn set(plan: &mut PlanBuilder, machine: &MachineView<'_>, since: Option<Timestamp>) {
    if let Some(vm) = machine.vm {
        let vm = VersionedRef::new(Kind::VirtualMachine, &machine.name, &vm.meta);
        plan.push(Action::SetHibernated(vm, since));
    }
}
