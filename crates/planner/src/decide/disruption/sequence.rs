//! Takes the selected machine down, step by step.

use guestcluster_api::Reason;
use guestcluster_api::labels::Role;
use k8s_openapi::jiff::SignedDuration;

use super::{Disruption, drain, eviction, live_migration, quorum};
use crate::action::{Action, Kind};
use crate::decide::cleanup::delete;
use crate::decide::{Context, PlanBuilder};
use crate::disruption::DisruptionReason;
use crate::machines::{MachineView, Phase};
use crate::time::after;

/// Time a machine keeps serving after its removal from the endpoint, while load balancers and
/// kube-proxies catch up. See `docs/measurements.md`.
const ENDPOINT_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(2);

/// What stands in a departure's message before what it waits for.
pub(crate) const WAIT_SEPARATOR: &str = "; it waits: ";

/// Time after which an unfinished eviction is reported as stuck.
const EVICTION_STUCK_AFTER: SignedDuration = SignedDuration::from_mins(10);

/// Why a step is not complete yet.
pub(super) enum Wait {
    /// An action of this plan must take effect first.
    Acting,
    /// An external event, described as "waiting for …".
    For(String),
}

pub(super) fn advance(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    disruption: Disruption<'_, '_>,
) {
    let (machine, reason) = (disruption.machine, disruption.reason);
    if !reason.is_temporary() && machine.removal_reason() != Some(reason) {
        plan.push(Action::RecordDeparture {
            machine: machine.name.clone(),
            why: reason,
        });
        return;
    }
    let waiting = match run_steps(context, plan, disruption) {
        Ok(()) | Err(Wait::Acting) => String::new(),
        Err(Wait::For(detail)) => format!("{WAIT_SEPARATOR}{detail}"),
    };
    let mut message = format!(
        "{} leaves, because {}{waiting}",
        machine.name,
        reason.description()
    );
    if !waiting.is_empty() && is_stuck(context, disruption) {
        message.push_str(&cancel_hint(context, machine));
        plan.block(Reason::EvictionStuck, message);
    } else {
        plan.block(reason.reason(), message);
    }
    let delay = if waiting.is_empty() { 500 } else { 2_000 };
    plan.requeue_at(
        context.now + SignedDuration::from_millis(delay),
        "disruption",
    );
}

/// Returns whether an eviction is overdue, counted from KubeVirt's request or the start of the
/// drain, whichever came first. Migrations have their own timeout.
fn is_stuck(context: &Context<'_>, disruption: Disruption<'_, '_>) -> bool {
    let machine = disruption.machine;
    let marked = machine.instance.and_then(|i| i.evicted_since);
    let drained = machine.node.and_then(|node| node.drained_since);
    let since = [marked, drained].into_iter().flatten().min();
    let is_overdue =
        since.is_some_and(|since| context.now.duration_since(since) >= EVICTION_STUCK_AFTER);
    let is_eviction = match disruption.reason {
        DisruptionReason::Evicted => true,
        DisruptionReason::Displaced => eviction::must_leave_host(context, machine),
        _ => false,
    };
    is_eviction && is_overdue && !live_migration::is_migrating(context, machine)
}

/// Explains how to cancel the eviction.
fn cancel_hint(context: &Context<'_>, machine: &MachineView<'_>) -> String {
    let marked = machine.instance.and_then(|i| i.evicted_from.as_ref());
    let Some(host) = marked else {
        return ". Stuck for more than 10 minutes. To cancel, delete the HostMaintenance"
            .to_owned();
    };
    let namespace = &context.desired.identity.namespace;
    format!(
        ". Stuck for more than 10 minutes. To cancel, run `kubectl uncordon {host}` and `echo \
         '{{\"evacuationNodeName\":\"{host}\"}}' | kubectl replace -f - --raw \
         /apis/subresources.kubevirt.io/v1/namespaces/{namespace}/virtualmachineinstances/{}/evacuate/cancel`",
        machine.name
    )
}

fn run_steps(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    disruption: Disruption<'_, '_>,
) -> Result<(), Wait> {
    let (machine, reason) = (disruption.machine, disruption.reason);
    if let Some(blocker) = quorum::disruption_blocker(context, machine, reason) {
        // Keep serving while blocked, as the other machines may be unable to.
        if machine.member.is_some() {
            add_to_endpoint(plan, machine);
        }
        return Err(Wait::For(blocker));
    }
    wait_for_other_disruptions(context, machine)?;
    if reason.is_temporary() {
        live_migration::step(context, plan, machine)?;
    }
    drain::step(context, plan, (machine, reason))?;
    withdraw(context, plan, machine)?;
    if reason.is_temporary() {
        return restart(plan, disruption);
    }
    if is_only_backend(context, machine) {
        return Err(Wait::For(
            "waiting for another API server to become ready".to_owned(),
        ));
    }
    remove_etcd_member(plan, machine)?;
    let reason = format!("{} leaves, because {}", machine.name, reason.description());
    if let Some(vm) = machine.vm.filter(|_| !plan.has_disruption()) {
        delete(
            plan,
            (Kind::VirtualMachine, &machine.name, &vm.meta),
            &reason,
        );
    }
    Ok(())
}

/// Waits until no other machine is stopping, migrating or recovering. Machines on a dead host or
/// without a feasible host are ignored, as they could block a drain forever.
fn wait_for_other_disruptions(
    context: &Context<'_>,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let mut others = context.machines.values().filter(|m| m.name != machine.name);
    let is_disrupted = |m: &&MachineView<'_>| {
        let is_stopping = m.vm.is_some_and(|vm| vm.meta.deleting)
            || m.instance.is_some_and(|i| i.meta.deleting)
            || live_migration::is_on_two_hosts(context, m)
            || live_migration::is_migrating(context, m);
        let is_recovering = m.role == Role::ControlPlane
            && m.joined_before()
            && m.vm.is_some()
            && !m.waits_for_host
            && matches!(m.phase(), Phase::Unhealthy | Phase::Joined);
        // Between control-plane machines, the quorum checks cover recovery.
        (is_stopping || (is_recovering && machine.role == Role::Worker))
            && !m.host_is_dead
            && !m.is_unmanaged()
    };
    match others.find(is_disrupted) {
        Some(other) => Err(Wait::For(format!("{} is on its way", other.name))),
        None => Ok(()),
    }
}

/// Returns whether the machine is the endpoint's only backend, without which no replacement could
/// join.
fn is_only_backend(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let serving = &context.observed.serving;
    let address = machine.instance.and_then(|vmi| vmi.address.as_ref());
    machine.role == Role::ControlPlane
        && serving.len() == 1
        && address.is_some_and(|address| serving.contains(address))
}

/// Adds a machine back to the endpoint.
pub(super) fn add_to_endpoint(plan: &mut PlanBuilder, machine: &MachineView<'_>) {
    // A terminating VMI would receive requests until its API server stops.
    let vmi = machine.instance.filter(|vmi| !vmi.meta.deleting);
    let launcher = vmi.and_then(|vmi| vmi.launcher.as_ref());
    let removed = launcher.filter(|pod| !pod.serving && !pod.meta.deleting);
    if let Some(pod) = removed.filter(|_| machine.role == Role::ControlPlane) {
        plan.push(Action::SetServing {
            machine: machine.name.clone(),
            pod: pod.clone(),
            out_since: None,
        });
    }
}

/// Removes the machine from the endpoint and transfers etcd leadership.
pub(super) fn withdraw(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    remove_from_endpoint(context, plan, machine)?;
    transfer_leadership(context, plan, machine)
}

/// The last backend is never removed.
fn remove_from_endpoint(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let vmi = machine
        .instance
        .filter(|_| machine.role == Role::ControlPlane);
    let Some(pod) = vmi.and_then(|vmi| vmi.launcher.as_ref()) else {
        return Ok(());
    };
    let address = vmi.and_then(|vmi| vmi.address.as_ref());
    let others = context
        .observed
        .serving
        .iter()
        .any(|other| Some(other) != address);
    if pod.serving && !others {
        return Ok(());
    }
    if pod.serving {
        plan.push(Action::SetServing {
            machine: machine.name.clone(),
            pod: pod.clone(),
            out_since: Some(context.now),
        });
        return Err(Wait::Acting);
    }
    if address.is_some_and(|address| context.observed.serving.contains(address)) {
        return Err(Wait::For(
            "waiting for its removal from the endpoint Service".to_owned(),
        ));
    }
    let deadline = pod
        .out_since
        .map(|since| after(since, ENDPOINT_GRACE_PERIOD));
    match deadline.filter(|deadline| context.now < *deadline) {
        Some(deadline) => {
            plan.requeue_at(deadline, "endpoint grace period");
            Err(Wait::Acting)
        }
        None => Ok(()),
    }
}

/// Avoids an election, which would leave etcd without a leader for about a second.
fn transfer_leadership(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let (Some(member), Some(etcd)) = (machine.member, context.observed.etcd.known()) else {
        return Ok(());
    };
    let is_eligible =
        |m: &&crate::observed::EtcdMember| m.id != member.id && !m.learner && m.healthy;
    match etcd.members.iter().find(is_eligible) {
        Some(new_leader) if etcd.leader == Some(member.id) => {
            plan.push(Action::MoveLeader {
                from: machine.name.clone(),
                to: new_leader.id,
            });
            Err(Wait::Acting)
        }
        _ => Ok(()),
    }
}

fn remove_etcd_member(plan: &mut PlanBuilder, machine: &MachineView<'_>) -> Result<(), Wait> {
    let Some(member) = machine.member else {
        return Ok(());
    };
    if plan.has_disruption() {
        return Err(Wait::Acting);
    }
    plan.push(Action::RemoveEtcdMember {
        id: member.id,
        machine: machine.name.clone(),
    });
    Err(Wait::Acting)
}

/// Deletes the VMI. KubeVirt creates a new one, which is scheduled on another host.
fn restart(plan: &mut PlanBuilder, disruption: Disruption<'_, '_>) -> Result<(), Wait> {
    let machine = disruption.machine;
    if plan.has_disruption() {
        return Err(Wait::Acting);
    }
    if let Some(vmi) = machine.instance {
        let reason = format!(
            "{} leaves, because {}",
            machine.name,
            disruption.reason.description()
        );
        delete(plan, (Kind::Instance, &machine.name, &vmi.meta), &reason);
    }
    Ok(())
}
