//! Selects the next machine to evict, remediate or replace.

use guestcluster_api::labels::Role;
use guestcluster_api::{GuestClusterStatus, Reason, names};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::{Disruption, colocation, eviction, is_displaced, live_migration, quorum};
use crate::decide::rollout::{self, Target};
use crate::decide::{Context, PlanBuilder, preflight_error, prerequisites};
use crate::desired::Pool;
use crate::disruption::DisruptionReason;
use crate::machines::{MachineView, Phase};
use crate::time::after;

/// Consecutive remediations in a pool after which manual intervention is needed.
const MAX_REMEDIATIONS: u32 = 5;
/// Time without a remediation after which the count resets.
pub(crate) const REMEDIATION_RESET_AFTER: SignedDuration = SignedDuration::from_hours(1);

/// Selects the next machine of `role` to disrupt.
///
/// The priority is: irreversible removals, remediation, eviction, co-location, then rollout and
/// scale-down. Remediation precedes eviction because an eviction waits for the other machines to be
/// healthy.
pub(super) fn next_disruption<'c, 'a>(
    context: &'c Context<'a>,
    plan: &mut PlanBuilder,
    role: Role,
) -> Option<Disruption<'c, 'a>> {
    let is_committed =
        |m: &&'c MachineView<'a>| m.removal_reason().is_some() && etcd_member_removed(context, m);
    if let Some(machine) = disruptable(context, role).find(is_committed) {
        let reason = machine.removal_reason()?;
        return Some(Disruption { machine, reason });
    }
    let may_replace = !context.observed.quorum_lost
        && preflight_error(context.desired, context.observed, context.previous).is_none();
    if let Some(disruption) = may_replace
        .then(|| next_remediation(context, plan, role))
        .flatten()
    {
        return Some(disruption);
    }
    let is_reachable = context.observed.guest.known().is_some()
        && (role == Role::Worker || context.observed.etcd.known().is_some());
    let planned = (may_replace && is_reachable)
        .then(|| next_planned(context, role))
        .flatten();
    let evicted = disruptable(context, role).filter(|m| is_evicted(context, m));
    let evicted = evicted.min_by_key(|m| (!has_started(context, m), &m.name));
    let evicted = evicted.map(|machine| (machine, DisruptionReason::Evicted));
    let relocation = if evicted.is_none() && may_replace && is_reachable {
        let colocated = colocation::next_to_move(context, plan, role);
        colocated.map(|machine| (machine, DisruptionReason::CoLocated))
    } else {
        evicted
    };
    // A two-member etcd cannot lose a member even briefly. Get to one or three members first.
    match (relocation, planned) {
        (Some((machine, _)), Some(planned)) if !quorum::may_move(context, machine) => Some(planned),
        (Some((machine, reason)), _) => Some(Disruption { machine, reason }),
        (None, planned) => planned,
    }
}

/// Returns the machines of `role` that may be disrupted.
pub(super) fn disruptable<'c, 'a>(
    context: &'c Context<'a>,
    role: Role,
) -> impl Iterator<Item = &'c MachineView<'a>> {
    let machines = context.machines.values();
    machines.filter(move |m| m.role == role && is_disruptable(m))
}

/// Machines that failed to bootstrap are removed by `cleanup`. Handling them here too would flap
/// their endpoint label.
fn is_disruptable(machine: &MachineView<'_>) -> bool {
    !machine.is_leaving() && !machine.is_unmanaged() && machine.phase() != Phase::Failed
}

/// Selects a machine whose VM was deleted or that has been unhealthy for too long.
fn next_remediation<'c, 'a>(
    context: &'c Context<'a>,
    plan: &mut PlanBuilder,
    role: Role,
) -> Option<Disruption<'c, 'a>> {
    if let Some(machine) = disruptable(context, role).find(|m| is_replaceable_loss(context, m)) {
        return Some(Disruption {
            machine,
            reason: DisruptionReason::Lost,
        });
    }
    let failed = disruptable(context, role).filter(|m| needs_remediation(context, m));
    // Prefer the machine that is already being remediated.
    let machine = failed.min_by_key(|m| {
        (
            m.removal_reason() != Some(DisruptionReason::Unhealthy),
            &m.name,
        )
    })?;
    let is_allowed = !is_widespread(context, plan, machine)
        && may_remediate(context, plan, machine)
        && can_be_replaced(context, plan, machine);
    is_allowed.then_some(Disruption {
        machine,
        reason: DisruptionReason::Unhealthy,
    })
}

/// Returns why a replacement for the machine could not join now.
fn replacement_blocker(context: &Context<'_>, machine: &MachineView<'_>) -> Option<String> {
    let version_skew = || {
        let version =
            rollout::old_control_plane_version(context).filter(|_| machine.role == Role::Worker)?;
        // A stuck control-plane rollout may need the capacity that this machine occupies.
        let pool = context.desired.pool(names::CONTROL_PLANE_POOL)?;
        let is_progressing = !rollout::target(context, pool).is_stuck;
        is_progressing.then(|| format!("the control plane still runs {version}"))
    };
    prerequisites::replacement_blocker(context, &machine.pool).or_else(version_skew)
}

/// Returns whether a replacement could join. If not, the machine is kept, as it may recover.
fn can_be_replaced(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> bool {
    let Some(reason) = replacement_blocker(context, machine) else {
        return true;
    };
    plan.block(
        Reason::Unhealthy,
        format!(
            "{} is unhealthy but cannot be replaced yet: {reason}",
            machine.name
        ),
    );
    false
}

/// Returns whether the machine has left etcd, which makes its removal irreversible.
fn etcd_member_removed(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let is_member = machine.member.is_some() || context.observed.etcd.known().is_none();
    machine.role == Role::ControlPlane && machine.joined_before() && !is_member
}

fn is_evicted(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let is_live = machine.instance.is_some_and(|i| !i.meta.deleting);
    let can_restart = !machine.is_stopped() && !machine.adopted;
    is_live && can_restart && eviction::must_leave_host(context, machine)
}

/// Returns whether the machine's disruption is already in progress.
pub(super) fn has_started(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let launcher = machine.instance.and_then(|i| i.launcher.as_ref());
    machine
        .node
        .is_some_and(|node| node.drained_since.is_some())
        || launcher.is_some_and(|pod| pod.out_since.is_some())
        || live_migration::is_migrating(context, machine)
}

/// Returns whether a user deleted the machine's VM and the guest can wait for a replacement.
/// Otherwise `provision` recreates the VM on its disks.
pub(super) fn is_replaceable_loss(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    machine.is_lost()
        && machine.asked
        && machine.joined_before()
        && (machine.role == Role::Worker
            || quorum::allows(context, machine, DisruptionReason::Lost))
        && replacement_blocker(context, machine).is_none()
}

/// Returns whether the machine has been unhealthy for too long and is not waiting for fencing.
fn needs_remediation(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let timeout = context.desired.settings.unhealthy_after();
    let since = machine.unhealthy_since(context.now);
    let timed_out = since.is_some_and(|since| context.now.duration_since(since) >= timeout);
    let awaits_fencing = machine.role == Role::Worker && machine.host_is_dead;
    timed_out && !awaits_fencing && machine.asked
}

/// Returns whether most of the pool is unhealthy. Replacements would probably fail too, and
/// workloads that still run would be lost.
fn is_widespread(context: &Context<'_>, plan: &mut PlanBuilder, machine: &MachineView<'_>) -> bool {
    let machines = context.machines.values().filter(|m| m.pool == machine.pool);
    let machines: Vec<_> = machines.filter(|m| !m.is_leaving()).collect();
    let is_failing =
        |m: &&&MachineView<'_>| !m.host_is_dead && m.unhealthy_since(context.now).is_some();
    let failing = machines.iter().filter(is_failing).count();
    let is_widespread = failing > 1 && failing * 2 > machines.len();
    if is_widespread {
        plan.block_on_user(
            Reason::RepairLimit,
            format!(
                "Remediation is suspended because {failing} of {} machines in pool {} are \
                 unhealthy: look for a common cause, such as the guest's CNI",
                machines.len(),
                machine.pool
            ),
        );
    }
    is_widespread
}

fn may_remediate(context: &Context<'_>, plan: &mut PlanBuilder, machine: &MachineView<'_>) -> bool {
    if machine.removal_reason() == Some(DisruptionReason::Unhealthy) {
        return true;
    }
    if machine.role == Role::ControlPlane && context.desired.control_plane_size() == 1 {
        plan.block_on_user(
            Reason::Unhealthy,
            format!(
                "{} is unhealthy, but holds the only copy of etcd and is never replaced: check \
                 its console, or restore from a snapshot",
                machine.name
            ),
        );
        return false;
    }
    backoff_elapsed(context, plan, machine)
}

/// Returns whether the pool's next remediation is due. Repeated failures suggest a cause that a new
/// machine does not fix.
pub(in crate::decide) fn backoff_elapsed(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> bool {
    let (count, last) = remediations(context.previous, &machine.pool);
    let Some(last) =
        last.filter(|last| context.now.duration_since(*last) < REMEDIATION_RESET_AFTER)
    else {
        return true;
    };
    if count >= MAX_REMEDIATIONS {
        plan.block_on_user(
            Reason::RepairLimit,
            format!(
                "{} has failed, but the limit of {count} consecutive remediations in pool {} is \
                 reached: investigate the failures. Remediation resumes one hour after the last \
                 attempt",
                machine.name, machine.pool
            ),
        );
        return false;
    }
    let backoff = SignedDuration::from_mins(1 << count.min(MAX_REMEDIATIONS));
    let due = after(last, backoff);
    if context.now < due {
        plan.requeue_at(due, "remediation backoff");
    }
    context.now >= due
}

/// Returns a pool's remediation count and the time of the last remediation.
pub(crate) fn remediations(status: &GuestClusterStatus, pool: &str) -> (u32, Option<Timestamp>) {
    if pool == names::CONTROL_PLANE_POOL {
        let cp = &status.control_plane;
        return (cp.repairs, cp.last_repair.as_ref().map(|time| time.0));
    }
    let pool = status.workers.iter().find(|p| p.name == pool);
    pool.map_or((0, None), |p| {
        (p.repairs, p.last_repair.as_ref().map(|time| time.0))
    })
}

/// Selects a surplus or outdated machine.
fn next_planned<'c, 'a>(context: &'c Context<'a>, role: Role) -> Option<Disruption<'c, 'a>> {
    for pool in context.desired.pools.iter().filter(|p| p.role == role) {
        let target = rollout::target(context, pool);
        if let Some(disruption) = next_in_pool(context, (pool, &target)) {
            return Some(disruption);
        }
    }
    let in_deleted_pool = |m: &&MachineView<'_>| {
        m.role == role && context.desired.pool(&m.pool).is_none() && is_removable(m)
    };
    let remaining: Vec<_> = context.machines.values().filter(in_deleted_pool).collect();
    let machine = pick_for_removal(&remaining, |_| ())?;
    Some(Disruption {
        machine,
        reason: DisruptionReason::Surplus,
    })
}

fn next_in_pool<'c, 'a>(
    context: &'c Context<'a>,
    (pool, target): (&Pool, &Target),
) -> Option<Disruption<'c, 'a>> {
    let machines = rollout::active_machines(context, &pool.name);
    let outdated = |m: &MachineView<'_>| rollout::is_outdated(context, pool, m);
    let removable: Vec<_> = machines
        .iter()
        .copied()
        .filter(|m| is_removable(m))
        .collect();
    let excess = machines.len().saturating_sub(target.replicas);
    let reason = match (excess, target.outdated) {
        (0, 0) => return None,
        (excess, outdated) if outdated == 0 || excess > target.surge => DisruptionReason::Surplus,
        (excess, _) if excess > 0 || target.deletes_first => DisruptionReason::Outdated,
        _ => return None,
    };
    let candidates: Vec<_> = removable
        .into_iter()
        .filter(|m| reason == DisruptionReason::Surplus || outdated(m))
        .collect();
    let machine = pick_for_removal(&candidates, |m| (!is_displaced(context, m), !outdated(m)))?;
    let reason = match reason {
        DisruptionReason::Outdated if is_displaced(context, machine) => DisruptionReason::Displaced,
        reason => reason,
    };
    let is_ready = |m: &&&MachineView<'_>| m.phase() == Phase::Ready;
    let stays_available = |m: &MachineView<'_>| {
        let remaining = machines.iter().filter(is_ready).count() - usize::from(is_ready(&&m));
        // Unready machines can be removed as soon as one up-to-date machine is ready.
        let has_ready_replacement = machines.iter().filter(is_ready).any(|m| !outdated(m));
        let never_joined = m.phase() == Phase::Creating;
        never_joined
            || remaining >= target.replicas.saturating_sub(target.max_unavailable)
            || has_ready_replacement && !is_ready(&&m)
    };
    let ok = reason == DisruptionReason::Surplus
        || pool.role == Role::ControlPlane
        || stays_available(machine);
    ok.then_some(Disruption { machine, reason })
}

fn is_removable(machine: &MachineView<'_>) -> bool {
    is_disruptable(machine) && !machine.is_stopped()
}

/// Picks the machine to remove. Prefers, in order: already selected, without a VM, not ready,
/// lowest `priority`, adopted, on the fullest host, oldest.
fn pick_for_removal<'c, 'a, W: Ord>(
    candidates: &[&'c MachineView<'a>],
    priority: impl Fn(&MachineView<'a>) -> W,
) -> Option<&'c MachineView<'a>> {
    let machines_on_host = |m: &MachineView<'_>| {
        let same_host = |other: &&&MachineView<'_>| m.host().is_some() && other.host() == m.host();
        candidates.iter().filter(same_host).count()
    };
    candidates.iter().copied().min_by_key(|m| {
        (
            m.removal_reason().is_none(),
            m.vm.is_some(),
            m.phase() == Phase::Ready,
            priority(m),
            !m.adopted,
            std::cmp::Reverse(machines_on_host(m)),
            m.ordinal,
        )
    })
}
