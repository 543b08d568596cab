//! Stops and starts the machines.
//!
//! Invariants:
//! 1. The first VM is stopped only while the guest could start again by itself.
//! 2. The control plane stops after the workers, and gets its hosts before them.
//! 3. A VM that a user has stopped stays stopped.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::operations::Mode;
use k8s_openapi::jiff::Timestamp;

use super::{readiness, renewal};
use crate::facts::Context;
use crate::facts::machines::MachineView;
use crate::facts::mode::has_stopped_vm;
use crate::lifecycle::deletion::volumes;
use crate::lifecycle::{Flow, PlanBuilder, standalone_pods};
use crate::model::action::{Action, Kind, VersionedRef};

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    if !context.desired.hibernated {
        return Flow::Next;
    }
    if context.mode() == Mode::Hibernated && renewal::is_due(context) {
        let message =
            "Starting the machines to renew their certificates. They stop again afterwards";
        plan.block(Reason::Resuming, message);
        return resume(context, plan);
    }
    if context.mode() != Mode::Hibernated
        && let Some(cause) = readiness::awaited(context)
    {
        let leaving = context.machines.values().filter(|m| m.is_leaving());
        let message = format!("Hibernation is waiting for {cause}");
        wait(context, plan, Reason::HibernationPending, leaving, &message);
        return Flow::Next;
    }
    if stop(context, plan, Role::Worker) && stop(context, plan, Role::ControlPlane) {
        // The CSI controller would crash until the guest is back.
        volumes::delete_controller(context, plan, "the guest is hibernated");
    }
    Flow::Stop
}

/// Returns whether the machines of this role are off.
fn stop(context: &Context<'_>, plan: &mut PlanBuilder, role: Role) -> bool {
    let machines = context.machines.values().filter(|m| m.role == role);
    // Before the first stop, which may be that of the API.
    for machine in machines.clone().filter(|m| !m.is_stopped()) {
        standalone_pods::keep(context, plan, machine);
    }
    let mut running = Vec::new();
    for machine in machines.filter(|m| !m.is_stopped() || m.vmi.is_some()) {
        if !machine.is_stopped() {
            set(plan, machine, Some(context.now));
        }
        running.extend((!machine.is_lost()).then_some(machine));
    }
    if running.is_empty() {
        return true;
    }
    let message = match role {
        Role::Worker => "Waiting for the workers to shut down",
        Role::ControlPlane => "Waiting for the control plane to shut down",
    };
    wait(context, plan, Reason::Hibernating, running, message);
    false
}

/// Reports a wait. It needs a user if one of the `stopping` machines is on a dead host.
fn wait<'a>(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    reason: Reason,
    stopping: impl IntoIterator<Item = &'a MachineView<'a>>,
    message: &str,
) {
    let mut stuck = stopping.into_iter().filter(|m| m.host_is_dead);
    match stuck.find_map(|m| Some((&m.name, m.host()?))) {
        Some((name, host)) => plan.block_on_user(
            reason,
            format!("{name} cannot stop until host {host} is recovered or fenced"),
        ),
        None => plan.block(reason, message),
    }
    plan.requeue_at(context.in_seconds(5), "hibernation");
}

pub(crate) fn resume(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    if !has_stopped_vm(context.observed) {
        return Flow::Next;
    }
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
