//! Selects the next machine to evict, remediate or replace.

use guestcluster_api::labels::Role;

use super::{Disruption, colocation, disruptable, has_started, is_disruptable, remediation};
use crate::facts::eviction::{self, is_displaced};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::{Context, quorum, removal, spread};
use crate::lifecycle::{PlanBuilder, turns};
use crate::model::desired::Pool;
use crate::model::disruption::DisruptionReason;

/// Selects the next machine of `role` to disrupt.
///
/// The priority is: irreversible removals, unwanted machines that wait to join, remediation, eviction,
/// co-location, then rollout and scale-down. Remediation precedes eviction because an eviction waits for
/// the other machines to be healthy.
pub(super) fn next_disruption<'c, 'a>(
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
        (machine.asked && is_removable(context, machine, reason))
            .then_some(Disruption { machine, reason })
    };
    if let Some(disruption) = disruptable(context, role).find_map(unwanted) {
        return Some(disruption);
    }
    let may_replace = context.may_replace();
    if may_replace && let Some(disruption) = remediation::next_remediation(context, plan, role) {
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

pub(super) fn is_evicted(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let can_restart = !machine.is_stopped() && !machine.adopted;
    machine.live_vmi().is_some() && can_restart && eviction::must_leave_host(context, machine)
}

/// Selects a surplus or outdated machine.
pub(super) fn next_planned<'c, 'a>(
    context: &'c Context<'a>,
    role: Role,
) -> Option<Disruption<'c, 'a>> {
    for pool in context.desired.pools.iter().filter(|p| p.role == role) {
        if let Some(disruption) = next_in_pool(context, pool) {
            return Some(disruption);
        }
    }
    let in_deleted_pool = |m: &&MachineView<'_>| {
        m.role == role
            && context.desired.pool(&m.pool).is_none()
            && is_removable(context, m, DisruptionReason::Surplus)
    };
    let remaining: Vec<_> = context.machines.values().filter(in_deleted_pool).collect();
    let machine = pick_for_removal(&remaining, |_| ())?;
    Some(Disruption {
        machine,
        reason: DisruptionReason::Surplus,
    })
}

fn next_in_pool<'c, 'a>(context: &'c Context<'a>, pool: &Pool) -> Option<Disruption<'c, 'a>> {
    let target = context.rollout(pool);
    let machines = context.members(&pool.name);
    let outdated = |m: &MachineView<'_>| context.is_outdated(m);
    let excess = machines.len().saturating_sub(target.replicas);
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
    // A machine that was selected earlier would wait forever for a replacement from a bad spec.
    let is_bad_replacement = |m: &&MachineView<'_>| outdated(m) && never_became_ready(m);
    if reason == DisruptionReason::Outdated
        && pool.role == Role::ControlPlane
        && candidates.iter().any(is_bad_replacement)
    {
        candidates.retain(is_bad_replacement);
    }
    // Otherwise unready machines go first: quorum or `maxUnavailable` could block a ready one.
    if reason == DisruptionReason::Surplus && pool.role == Role::Worker {
        let first = candidates.iter().map(|m| preference(m)).min();
        candidates.retain(|m| m.removal_reason().is_some() || Some(preference(m)) == first);
    }
    let machine = pick_for_removal(&candidates, |m| {
        let crowding = std::cmp::Reverse(spread::crowding(context, pool, m));
        (
            !is_displaced(context, m),
            preference(m),
            !outdated(m),
            crowding,
        )
    })?;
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
