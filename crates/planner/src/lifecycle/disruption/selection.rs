//! Selects the next machine to evict, remediate or replace.

use guestcluster_api::labels::Role;
use guestcluster_api::names;

use super::{
    Disruption, colocation, disruptable, has_started, is_disruptable, remediation, restart,
};
use crate::facts::availability::Budget;
use crate::facts::eviction::{self, is_displaced};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::{Context, local_volumes, quorum, removal, spread, stand_in};
use crate::lifecycle::{PlanBuilder, turns};
use crate::model::desired::Pool;
use crate::model::disruption::DisruptionReason;

/// Selects what precedes all voluntary disruptions: an irreversible removal, an unwanted machine that
/// waits to join, or a remediation. An eviction waits for the other machines to be healthy.
pub(super) fn next_urgent<'c, 'a>(
    context: &'c Context<'a>,
    plan: &mut PlanBuilder,
    role: Role,
) -> Option<Disruption<'c, 'a>> {
    let is_committed = |m: &&'c MachineView<'a>| removal::is_irreversible(context, m);
    if let Some(machine) = disruptable(context, role).find(is_committed) {
        let reason = machine.removal_reason()?;
        return Some(Disruption { machine, reason });
    }
    let unwanted = |machine: &'c MachineView<'a>| {
        let reason = turns::unwanted(context, machine)?;
        (machine.is_membership_known && is_removable(context, machine, reason))
            .then_some(Disruption { machine, reason })
    };
    if let Some(disruption) = disruptable(context, role).find_map(unwanted) {
        return Some(disruption);
    }
    context
        .may_replace()
        .then(|| remediation::next_remediation(context, plan, role))?
}

/// Selects the next control-plane machine. The priority is: urgent removals, eviction, co-location,
/// a restart, then rollout and scale-down.
pub(super) fn next_member<'c, 'a>(
    context: &'c Context<'a>,
    plan: &mut PlanBuilder,
) -> Option<Disruption<'c, 'a>> {
    let role = Role::ControlPlane;
    if let Some(disruption) = next_urgent(context, plan, role) {
        return Some(disruption);
    }
    let may_replace = context.may_replace();
    let is_reachable =
        context.observed.guest.known().is_some() && context.observed.etcd.known().is_some();
    let planned = (may_replace && is_reachable)
        .then(|| next_planned_member(context, plan))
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
    let restart = restart::next(context, plan, role, relocation.is_some());
    let relocation = relocation.or(restart.map(|machine| (machine, DisruptionReason::Restart)));
    // A two-member etcd cannot lose a member even briefly. Get to one or three members first.
    match (relocation, planned) {
        (Some((machine, _)), Some(planned)) if !quorum::may_move(context, machine) => Some(planned),
        (Some((machine, reason)), _) => Some(Disruption { machine, reason }),
        (None, planned) => planned,
    }
}

pub(super) fn is_evicted(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let can_restart = !machine.is_stopped() && !machine.adopted;
    machine.live_vmi().is_some() && can_restart && eviction::must_leave_host(context, machine)
}

pub(super) fn next_planned_member<'c, 'a>(
    context: &'c Context<'a>,
    plan: &mut PlanBuilder,
) -> Option<Disruption<'c, 'a>> {
    next_planned(context, names::CONTROL_PLANE_POOL, None)
        .filter(|next| !next.is_held(context, plan))
}

/// Selects a pool's next surplus or outdated machine, besides the workers that `budget` has taken.
pub(super) fn next_planned<'c, 'a>(
    context: &'c Context<'a>,
    pool: &str,
    budget: Option<&Budget<'_, '_>>,
) -> Option<Disruption<'c, 'a>> {
    let mut machines = context.members(pool);
    machines.retain(|m| budget.is_none_or(|budget| !budget.is_removed(m)));
    let size = machines.len();
    machines.retain(|m| budget.is_none_or(|budget| !budget.is_taken(m)));
    if let Some(pool) = context.desired.pool(pool) {
        return next_in_pool(context, pool, &machines, size);
    }
    let reason = DisruptionReason::Surplus;
    machines.retain(|m| is_removable(context, m, reason));
    let machine = pick_for_removal(&machines, reason, |m| {
        (!is_displaced(context, m), has_local_claim(context, m))
    })?;
    Some(Disruption { machine, reason })
}

/// Selects one of `machines`, from a pool that has `size` left.
fn next_in_pool<'c, 'a>(
    context: &'c Context<'a>,
    pool: &Pool,
    machines: &[&'c MachineView<'a>],
    size: usize,
) -> Option<Disruption<'c, 'a>> {
    let target = context.rollout(pool);
    let outdated = |m: &MachineView<'_>| context.is_outdated(m);
    let excess = size.saturating_sub(target.replicas);
    let reason = match (excess, target.outdated) {
        (0, 0) => return None,
        (excess, outdated) if outdated == 0 || excess > target.surge => DisruptionReason::Surplus,
        (excess, _) if excess > 0 || target.deletes_first => DisruptionReason::Outdated,
        _ => return None,
    };
    let mut candidates: Vec<_> = machines
        .iter()
        .copied()
        .filter(|m| {
            is_removable(context, m, reason) && (reason == DisruptionReason::Surplus || outdated(m))
        })
        .collect();
    // A machine that has not joined goes in place of one that has data, even if `cleanup` or a user
    // must remove it.
    let unjoined = machines.iter().filter(|m| !m.has_ever_joined()).count();
    if reason == DisruptionReason::Surplus && unjoined >= excess {
        let is_chosen =
            |m: &MachineView<'_>| m.removal_reason().is_some() || preference(m) != Preference::None;
        candidates.retain(|m| !m.has_ever_joined() || is_chosen(m));
    }
    if reason == DisruptionReason::Surplus
        && let Some(newest) = abandoned_replacement(context, pool)
    {
        candidates.retain(|m| m.name == newest.name);
    }
    // A machine that was selected earlier would wait forever for a replacement from a bad spec.
    let is_bad_replacement = |m: &&MachineView<'_>| outdated(m) && never_became_ready(m);
    if reason == DisruptionReason::Outdated
        && pool.role == Role::ControlPlane
        && candidates.iter().any(is_bad_replacement)
    {
        candidates.retain(is_bad_replacement);
    }
    // The worker that it stood in for is back, and has the data.
    let stands_in = |m: &&MachineView<'_>| stand_in::replaced(context, m).is_some();
    let is_chosen =
        |m: &&MachineView<'_>| m.removal_reason().is_some() || preference(m) != Preference::None;
    if reason == DisruptionReason::Surplus && candidates.iter().any(stands_in) {
        candidates.retain(|m| stands_in(m) || is_chosen(m));
    }
    // Otherwise unready machines go first: quorum or `maxUnavailable` could block a ready one.
    if reason == DisruptionReason::Surplus && pool.role == Role::Worker {
        let first = candidates.iter().map(|m| preference(m)).min();
        candidates.retain(|m| m.removal_reason().is_some() || Some(preference(m)) == first);
    }
    let machine = pick_for_removal(&candidates, reason, |m| {
        let crowding = std::cmp::Reverse(spread::crowding(context, pool, m));
        (
            !is_displaced(context, m),
            !context.desired.asks_to_replace(&m.name),
            preference(m),
            has_local_claim(context, m),
            !(outdated(m) || context.is_deferred(m)),
            crowding,
        )
    })?;
    let reason = refine(context, machine, reason, unjoined >= excess);
    Some(Disruption { machine, reason })
}

/// Returns the reason that applies to the chosen machine. If only machines that have not joined
/// exceed the pool's size, an outdated worker stays under the rollout's budget.
fn refine(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    reason: DisruptionReason,
    is_excess_unjoined: bool,
) -> DisruptionReason {
    let is_replaced = machine.role == Role::Worker
        && is_excess_unjoined
        && context.is_outdated(machine)
        && machine.removal_reason() == Some(DisruptionReason::Outdated);
    match reason {
        DisruptionReason::Outdated if is_displaced(context, machine) => DisruptionReason::Displaced,
        DisruptionReason::Surplus if is_replaced => DisruptionReason::Outdated,
        reason => reason,
    }
}

/// Returns the new machine of a replacement that was cancelled, was cut short by a freeze, or whose
/// old machine must stay. It goes in place of a machine that has data.
fn abandoned_replacement<'c, 'a>(
    context: &'c Context<'a>,
    pool: &Pool,
) -> Option<&'c MachineView<'a>> {
    // Includes the machines that are being evicted, which may be either of the two.
    let machines = context.members(&pool.name);
    let is_held = |m: &MachineView<'_>| m.is_held_by_user() || m.is_unmanaged();
    let removable = machines.iter().filter(|m| !is_held(m));
    let newest = *removable.max_by_key(|m| m.ordinal)?;
    let stays = |m: &&MachineView<'_>| {
        let was_requested = m.previous.is_some_and(|p| p.replacement_requested);
        (was_requested && (is_held(m) || !context.desired.asks_to_replace(&m.name)))
            || (context.is_deferred(m) && !newest.joined_before())
    };
    machines.iter().any(stays).then_some(newest)
}

fn has_local_claim(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    local_volumes::claim(context.observed, machine).is_some()
}

fn never_became_ready(machine: &MachineView<'_>) -> bool {
    let phase = machine.phase();
    phase == Phase::Joined
        || (phase == Phase::Creating && machine.problem().is_some())
        || (phase == Phase::Booting && machine.exited_component().is_some())
}

/// Which machines the user wants removed, in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Preference {
    Marked,
    Cordoned,
    None,
}

fn preference(machine: &MachineView<'_>) -> Preference {
    match (machine.vm, machine.node) {
        (Some(vm), _) if vm.delete_first => Preference::Marked,
        (_, Some(node)) if node.delete_first => Preference::Marked,
        (_, Some(node)) if node.unschedulable && node.drained_since.is_none() => {
            Preference::Cordoned
        }
        _ => Preference::None,
    }
}

fn is_removable(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    reason: DisruptionReason,
) -> bool {
    is_disruptable(machine) && removal::of_machine(context, machine, reason).is_ok()
}

/// Picks the machine to remove. Prefers, in order: already selected, without a VM, not ready,
/// lowest `priority`, adopted, on the fullest host, oldest.
fn pick_for_removal<'c, 'a, W: Ord>(
    candidates: &[&'c MachineView<'a>],
    reason: DisruptionReason,
    priority: impl Fn(&MachineView<'a>) -> W,
) -> Option<&'c MachineView<'a>> {
    // If the budget shrinks, the removals that are last in this order are cancelled.
    let selected = candidates
        .iter()
        .copied()
        .filter(|m| m.removal_reason().is_some());
    let selected = selected.min_by_key(|m| {
        (
            m.removal_reason() != Some(reason),
            m.is_up(),
            !m.is_drained(),
            m.node.and_then(|node| node.drained_since),
        )
    });
    if selected.is_some() {
        return selected;
    }
    let machines_on_host = |m: &MachineView<'_>| {
        let same_host = |other: &&&MachineView<'_>| m.host().is_some() && other.host() == m.host();
        candidates.iter().filter(same_host).count()
    };
    candidates.iter().copied().min_by_key(|m| {
        (
            m.vm.is_some(),
            m.phase() == Phase::Ready,
            priority(m),
            !m.adopted,
            std::cmp::Reverse(machines_on_host(m)),
            m.ordinal,
        )
    })
}
