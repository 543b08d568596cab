//! Takes the selected machine down, step by step.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use k8s_openapi::jiff::SignedDuration;

use super::workers::TURN;
use super::{Disruption, Wait, drain, forced, latency, live_migration, load_balancers, traffic};
use crate::facts::availability::{Budget, max_drains, shares_pods};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::removal::Grounds;
use crate::facts::{Context, eviction, quorum, quota};
use crate::lifecycle::{PlanBuilder, kubeadm};
use crate::model::action::{Action, Kind};
use crate::model::disruption::DisruptionReason;
use crate::model::site::eviction::Eviction;

/// Time after which an unfinished eviction is reported as stuck.
const EVICTION_STUCK_AFTER: SignedDuration = SignedDuration::from_mins(10);
/// Counted from a machine's boot, so that a broken controller cannot hold a drain.
const CONTROLLERS_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);
const CORDON_TAINT: &str = "node.kubernetes.io/unschedulable";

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
    let cause = match (reason, context.outdated.get(&machine.name)) {
        (DisruptionReason::Outdated, Some(cause)) => cause.description(),
        _ => disruption.description(context).to_owned(),
    };
    let mut waiting = match run_steps(context, plan, disruption, &cause) {
        Ok(()) | Err(Wait::Acting) => None,
        Err(Wait::For(detail)) => Some(format!("waiting for {detail}")),
    };
    let (mut reported, mut message) = (reason.reason(), reason.message(&machine.name, &cause));
    if let Some(waiting) = &mut waiting {
        if is_stuck(context, disruption) {
            waiting.push_str(&cancel_hint(context, machine));
            reported = Reason::EvictionStuck;
        }
        message = format!("{message}: {waiting}");
    }
    plan.block(reported, message);
    if reason.reason() == Reason::Evicted {
        plan.report_eviction(&machine.name, waiting.as_deref());
    }
    let delay = if waiting.is_none() { 500 } else { 2_000 };
    plan.requeue_at(
        context.now + SignedDuration::from_millis(delay),
        "disruption",
    );
}

/// Returns whether an eviction is overdue, counted from KubeVirt's request or the start of the
/// drain, whichever came first. Migrations have their own timeout.
fn is_stuck(context: &Context<'_>, disruption: Disruption<'_, '_>) -> bool {
    let machine = disruption.machine;
    let marked = machine.vmi.and_then(|i| i.evicted_since);
    // An update may have waited days for the window.
    let marked = marked.filter(|_| eviction::of(context, machine) != Some(Eviction::Update));
    let drained = machine.node.and_then(|node| node.drained_since);
    let since = [marked, drained].into_iter().flatten().min();
    let is_overdue =
        since.is_some_and(|since| context.now.duration_since(since) >= EVICTION_STUCK_AFTER);
    let is_eviction = match disruption.reason {
        DisruptionReason::Evicted => true,
        DisruptionReason::Displaced => eviction::must_leave_host(context, machine),
        _ => false,
    };
    is_eviction && is_overdue && !context.is_migrating(machine)
}

/// Explains how to cancel the eviction.
fn cancel_hint(context: &Context<'_>, machine: &MachineView<'_>) -> String {
    let host = machine.host().unwrap_or_default();
    let step = match eviction::of(context, machine) {
        None => "delete the HostMaintenance".to_owned(),
        Some(Eviction::DrainTaint) => format!("remove KubeVirt's drain taint from {host}"),
        Some(_) => format!("run `kubectl guestcluster undrain {host}`"),
    };
    format!(". Stuck for more than 10 minutes. To cancel, {step}")
}

fn run_steps(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    disruption: Disruption<'_, '_>,
    cause: &str,
) -> Result<(), Wait> {
    let (machine, reason) = (disruption.machine, disruption.reason);
    if machine.is_waiting() && machine.is_membership_known {
        return take_down_waiting(context, plan, disruption, cause);
    }
    let moves = reason.is_temporary() && reason != DisruptionReason::Restart;
    // A live migration drains no Node, so only etcd has a say while the guest API is unreachable.
    if moves
        && context.observed.guest.known().is_none()
        && forced::quorum_blocker(context, machine).is_none()
        && wait_for_other_disruptions(context, machine).is_ok()
    {
        live_migration::step(context, plan, machine)?;
    }
    if let Some(blocker) = quorum::disruption_blocker(context, machine, reason) {
        live_migration::leave_queue(context, plan, machine);
        // Keep serving while blocked, as the other machines may be unable to.
        if machine.member.is_some() {
            traffic::add_to_endpoint(context, plan, machine);
        }
        return Err(Wait::For(blocker));
    }
    wait_for_other_disruptions(context, machine)
        .inspect_err(|_| live_migration::leave_queue(context, plan, machine))?;
    let may_wait = !super::has_started(context, machine) && !eviction::is_forced(context, machine);
    if let Some(cause) = latency::blocker(context).filter(|_| moves && may_wait) {
        return Err(Wait::For(cause));
    }
    ensure_replaceable(context, plan, disruption)?;
    if moves {
        live_migration::step(context, plan, machine)?;
    }
    if reason.is_temporary() {
        wait_for_quota(context, machine)?;
        // A console that cannot be read must not hold up a drain for long.
        let is_busy = machine.runs_post_commands(context.desired, context.now);
        if may_wait && is_busy.unwrap_or(machine.boot_age < SignedDuration::from_mins(2)) {
            return Err(Wait::For("its postKubeadmCommands to finish".to_owned()));
        }
        if moves
            && may_wait
            && let Some(cause) = Budget::new(context).restart_blocker(machine)
        {
            plan.inner.held_evictions.push(machine.name.clone());
            return Err(Wait::For(cause));
        }
    }
    if may_wait && machine.is_usable() && !reason.is_remediation() {
        wait_for_other_role(context, plan, machine)?;
    }
    drain::step(context, plan, machine, reason)?;
    load_balancers::withdraw(context, plan, machine)?;
    traffic::withdraw(context, plan, machine)?;
    if !reason.is_temporary() {
        if traffic::is_only_backend(context, machine) {
            return Err(Wait::For("another API server to become ready".to_owned()));
        }
        remove_etcd_member(plan, machine)?;
    }
    take_down(context, plan, disruption, cause);
    Ok(())
}

/// A quota that was lowered stops no Pod, but refuses the next.
fn wait_for_quota(context: &Context<'_>, machine: &MachineView<'_>) -> Result<(), Wait> {
    match quota::restart_shortfall(context, machine) {
        Some(cause) if !eviction::is_forced(context, machine) => {
            Err(Wait::For(format!("quota to start again with: {cause}")))
        }
        _ => Ok(()),
    }
}

/// In a Converged guest, the roles take turns to drain, as pools do. Each selects its own machines,
/// so the other's cordon may be in this very plan.
fn wait_for_other_role(
    context: &Context<'_>,
    plan: &PlanBuilder,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let holds_turn = |other: &MachineView<'_>| {
        let planned = plan.inner.actions.iter().find_map(|action| match action {
            Action::SetDrain { node, since, .. } if *node == other.name => *since,
            _ => None,
        });
        let since = planned.or(other.node.and_then(|node| node.drained_since));
        !other.is_leaving()
            && max_drains(context, &other.pool) == 1
            && since.is_some_and(|since| context.now.duration_since(since) < TURN)
    };
    let others = context.machines.values();
    for other in others.filter(|m| m.role != machine.role && shares_pods(context, machine, m)) {
        if holds_turn(other) {
            return Err(Wait::For(format!("the drain of {}", other.name)));
        }
        if awaits_controllers(other) {
            return Err(Wait::For(format!(
                "kube-controller-manager to remove the taint {CORDON_TAINT} from {}",
                other.name
            )));
        }
        // The worker's proxy may have lost its watches with that API server. While it stays a backend,
        // it would forward to evicted Pods.
        if other.role == Role::ControlPlane && context.observed.warming_up.contains(&other.name) {
            load_balancers::wait_for_warm_up(context, machine)?;
        }
    }
    Ok(())
}

/// A restarted member is ready before kube-controller-manager has its Lease again. Until then, Services
/// would keep evicted Pods, and the uncordoned Node keeps its taint.
fn awaits_controllers(machine: &MachineView<'_>) -> bool {
    let uncordoned = machine.node.filter(|node| !node.unschedulable);
    machine.is_up()
        && machine.boot_age < CONTROLLERS_TIMEOUT
        && uncordoned.is_some_and(|node| node.taints.contains(CORDON_TAINT))
}

fn take_down(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    Disruption { machine, reason }: Disruption<'_, '_>,
    cause: &str,
) {
    match (machine.vm, machine.vmi) {
        _ if plan.has_disruption() => {}
        // KubeVirt creates a new VMI, which is scheduled anew.
        (_, Some(vmi)) if reason.is_temporary() => {
            plan.delete(Kind::Vmi, &machine.name, &vmi.meta, cause);
        }
        (Some(vm), _) if !reason.is_temporary() => {
            let vm = (Kind::VirtualMachine, &*machine.name, &vm.meta);
            plan.destroy(context, Grounds::Disruption(reason), vm, cause);
        }
        _ => {}
    }
}

/// A machine that waits to join has no Pods and no vote.
fn take_down_waiting(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    Disruption { machine, reason }: Disruption<'_, '_>,
    cause: &str,
) -> Result<(), Wait> {
    if reason.is_temporary() {
        wait_for_other_disruptions(context, machine)?;
        live_migration::step(context, plan, machine)?;
    }
    take_down(context, plan, Disruption { machine, reason }, cause);
    Ok(())
}

/// The guest may reject the configuration that the replacement needs. This finds out first.
fn ensure_replaceable(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    Disruption { machine, reason }: Disruption<'_, '_>,
) -> Result<(), Wait> {
    let deletes_first = context
        .desired
        .pool(&machine.pool)
        .is_some_and(|pool| context.rollout(pool).deletes_first);
    if reason == DisruptionReason::Outdated
        && deletes_first
        && machine.member.is_some()
        && !kubeadm::ensure_config(context, plan)
    {
        return Err(Wait::Acting);
    }
    Ok(())
}

/// Waits until no other machine is stopping, migrating or recovering. Machines on a dead host or
/// without a feasible host are ignored, as they could block a drain forever.
pub(super) fn wait_for_other_disruptions(
    context: &Context<'_>,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let others = context.machines.values().filter(|m| m.name != machine.name);
    let others = others.filter(|other| !may_overlap(context, machine, other));
    for other in others.filter(|m| !m.host_is_dead && !m.is_unmanaged()) {
        let is_stopping = other.vm.is_some_and(|vm| vm.meta.deleting)
            || other.vmi.is_some_and(|vmi| vmi.meta.deleting);
        let is_recovering = other.role == Role::ControlPlane
            && other.joined_before()
            && !eviction::is_forced(context, machine)
            && other.vm.is_some()
            && !other.waits_for_host
            && matches!(other.phase(), Phase::Unhealthy | Phase::Joined);
        let event = if is_stopping {
            "shut down"
        } else if live_migration::is_on_two_hosts(context, other)
            || (context.is_migrating(other) && !overtakes(context, machine, other))
        {
            &format!("finish migrating{}", live_migration::warning(other))
        } else if is_recovering && machine.role == Role::Worker {
            // Between control-plane machines, the quorum checks cover recovery.
            "become ready"
        } else {
            continue;
        };
        return Err(Wait::For(format!("{} to {event}", other.name)));
    }
    Ok(())
}

/// A repair or a forced drain cannot wait hours for KubeVirt's queue, unless quorum is at stake.
fn overtakes(context: &Context<'_>, machine: &MachineView<'_>, other: &MachineView<'_>) -> bool {
    let is_urgent = eviction::is_forced(context, machine)
        || machine
            .removal_reason()
            .is_some_and(DisruptionReason::is_remediation);
    is_urgent && context.is_queued(other) && [machine.role, other.role].contains(&Role::Worker)
}

/// Returns whether the machine need not wait for the shutdown of a removed one, which serves nothing.
fn may_overlap(context: &Context<'_>, machine: &MachineView<'_>, other: &MachineView<'_>) -> bool {
    use DisruptionReason::{Outdated, Surplus};
    let is_drained_worker = other.role == Role::Worker && other.is_drained();
    other.is_leaving()
        && match (machine.removal_reason(), other.removal_reason()) {
            (Some(Outdated), Some(Outdated)) => machine.role == Role::Worker,
            (Some(Outdated | Surplus), _) => {
                is_drained_worker
                    && [machine, other]
                        .iter()
                        .any(|m| max_drains(context, &m.pool) > 1)
            }
            // In a large rollout, some worker is always shutting down.
            _ => is_drained_worker,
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
