//! Lets a rollout's next replacement boot while the current one joins (ADR 0005).
//!
//! Invariants:
//! 1. A standby gets no turn, so `maxSurge` still bounds the Nodes and etcd members.
//! 2. No removal waits for it or counts on it.
//! 3. It is created only from spare capacity, and is removed when another machine needs room.

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_placement::Rollout;

use super::machines::{MachineView, Phase};
use super::networks::allocation;
use super::rollout::{Cause, is_control_plane_outdated};
use super::{Context, blockers, capacity, count, quota, rotation, spread, steps};
use crate::manifests;
use crate::model::desired::Pool;

/// What becomes of a machine that has not started to join, and is beyond its pool's surge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standby {
    /// It takes the next free place.
    Kept,
    /// It is removed.
    Surplus,
}

/// How many machines a pool may have during a rollout.
struct Limits {
    /// Machines that may join.
    places: usize,
    /// Machines that may wait for a place.
    standbys: usize,
}

/// Returns the standbys of all pools, by name.
pub(super) fn machines(context: &Context<'_>) -> BTreeMap<String, Standby> {
    let mut beyond = Vec::new();
    for pool in &context.desired.pools {
        let Some(limits) = limits(context, pool) else {
            continue;
        };
        let mut machines = context.active_machines(&pool.name);
        machines.retain(|m| !context.awaited.contains(&m.name));
        machines.sort_by_key(|m| (has_not_started(m), m.ordinal));
        let last = machines.into_iter().skip(limits.places);
        let last = last.filter(|m| has_not_started(m)).enumerate();
        beyond.extend(last.map(|(index, m)| (m.name.clone(), index < limits.standbys)));
    }
    let is_standby = |m: &MachineView<'_>| beyond.iter().any(|(name, _)| *name == m.name);
    let must_give_way = !beyond.is_empty()
        && (context.machines.values())
            .any(|m| must_move(context, m) || (lacks_room(m) && !is_standby(m)));
    let standby = |(name, is_wanted)| {
        if is_wanted && !must_give_way {
            (name, Standby::Kept)
        } else {
            (name, Standby::Surplus)
        }
    };
    beyond.into_iter().map(standby).collect()
}

/// Returns whether the pool's next new machine is a standby.
pub(crate) fn may_add(context: &Context<'_>, pool: &Pool) -> bool {
    let Some(limits) = limits(context, pool) else {
        return false;
    };
    let (all, members) = (
        context.active_machines(&pool.name).len(),
        context.members(&pool.name).len(),
    );
    // The machines that are needed get their hosts and their share of the quota first. One whose
    // disk is being filled is ahead, and the standby gives way if it overtakes it.
    let is_placed = |m: &MachineView<'_>| {
        // The check for spare room counts the pool's own standbys.
        let is_counted = m.pool == pool.name
            && m.vm.is_some()
            && context.standbys.contains_key(&m.name)
            && m.problem().is_none()
            && !lacks_room(m);
        (m.host().is_some() || m.is_filling_disk() || is_counted)
            && m.phase() != Phase::Failed
            && !must_move(context, m)
    };
    members == limits.places
        && (context.desired.candidate().is_none() || steps::needs_rollout(context, &pool.name))
        && all - members < limits.standbys
        && context.may_replace()
        && context.observed.guest.known().is_some()
        && (context.machines.values()).all(|m| m.is_leaving() || is_placed(m))
        && !(context.desired.pools.iter()).any(|pool| context.rollout(pool).is_stuck)
        && blockers::replacement(context, &pool.name).is_none()
        && allocation::shortfall(context, pool).is_none()
        && has_spare_room(context, pool)
}

/// Returns whether the quota, the hosts and the capacity policy allow one more machine.
pub(crate) fn has_spare_room(context: &Context<'_>, pool: &Pool) -> bool {
    quota::surge(context, pool, 1).is_ok()
        && matches!(spread::fit(context, pool, ""), Rollout::Surge { .. })
        && capacity::surge_blocker(context, pool).is_none()
}

/// Returns `None` unless the pool is being rolled out.
fn limits(context: &Context<'_>, pool: &Pool) -> Option<Limits> {
    let machines = context.active_machines(&pool.name);
    let started = machines.iter().filter(|m| !has_not_started(m));
    let begun = context.deferred.finishing.get(&pool.name);
    let causes: Vec<_> = started
        .filter_map(|m| context.outdated.get(&m.name))
        .take(begun.copied().unwrap_or(usize::MAX))
        .collect();
    if causes.is_empty() || !context.initialised {
        return None;
    }
    let to_usize = |number| usize::try_from(number).unwrap_or(usize::MAX);
    let (replicas, max_surge) = (to_usize(pool.replicas), to_usize(pool.max_surge));
    let is_held = pool.role == Role::Worker && is_control_plane_outdated(context);
    let surge = if is_held { 0 } else { max_surge };
    let surge = surge.min(causes.len());
    let places = replicas.saturating_add(surge);
    // Every replacement that has no place yet, but only one more than can join together.
    let replacements = causes.iter().filter(|c| !matches!(c, Cause::Displaced));
    let needed = replacements.count().min(replicas);
    let standbys = needed
        .min(max_surge.saturating_add(1))
        .saturating_sub(surge);
    // Under a required spread, a machine's domain depends on the removal before it.
    let may_prepare = max_surge > 0
        && manifests::spread::required_key(pool).is_none()
        && (!is_held || workers_are_next(context));
    Some(Limits {
        places,
        standbys: if may_prepare { standbys } else { 0 },
    })
}

/// Returns whether the control plane needs no further machine. In a rotation, a worker that is
/// created now would be outdated from the start.
fn workers_are_next(context: &Context<'_>) -> bool {
    let machines = context.active_machines(names::CONTROL_PLANE_POOL);
    let current = machines
        .iter()
        .filter(|m| !context.is_outdated(m) && !context.is_deferred(m));
    count(current.count()) >= context.desired.control_plane_size()
        && !(machines.iter()).any(|m| m.is_unmanaged() || m.is_held_by_user())
        && rotation::keys_for(context, Role::Worker) == context.keys
}

pub(crate) fn has_not_started(machine: &MachineView<'_>) -> bool {
    let is_blank = machine.user_data.is_none()
        && machine.is_lost()
        && machine.member.is_none()
        && machine.node.is_none()
        && !(machine.adopted || machine.joined_before());
    is_blank || machine.is_waiting()
}

fn lacks_room(machine: &MachineView<'_>) -> bool {
    let is_unschedulable = machine.vmi.is_some_and(|i| i.unschedulable.is_some());
    !machine.is_leaving() && (is_unschedulable || machine.pod_rejection().is_some())
}

/// A standby does not survive a restart, and may hold the host that another machine moves to.
pub(crate) fn must_move(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let is_draining = |host| context.observed.infra.draining_hosts.contains_key(host);
    !machine.is_leaving()
        && (machine.host_is_dead
            || machine.host().is_some_and(is_draining)
            || super::eviction::must_leave_host(context, machine))
}
