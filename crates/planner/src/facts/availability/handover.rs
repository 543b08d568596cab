//! Keeps the workers of a pool that goes until those of a pool that comes are usable.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels::Role;
use guestcluster_api::operations::{Activity, Mode};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_placement::Rollout;

use super::Budget;
use crate::facts::machines::MachineView;
use crate::facts::{Context, blockers, count, eviction, quota, scheduling};
use crate::model::desired::{Desired, Pool};

/// Returns the size that a pool should have, which is 0 for a removed one.
fn replicas(desired: &Desired, pool: &str) -> u32 {
    desired.pool(pool).map_or(0, |pool| pool.replicas)
}

/// Returns whether a pool with this many machines has a surplus from an edit that grew another pool.
/// If status has been lost, that is assumed.
fn is_due(desired: &Desired, previous: &GuestClusterStatus, pool: &str, machines: usize) -> bool {
    let recorded = |name: &str| {
        let status = previous.workers.iter().find(|status| status.name == name)?;
        Some((status.desired_replicas?, status.awaits_other_pools))
    };
    let has_grown = |other: &Pool| {
        other.role == Role::Worker
            && other.replicas > recorded(&other.name).map_or(0, |(before, _)| before)
    };
    let replicas = replicas(desired, pool);
    count(machines) > replicas
        && match recorded(pool) {
            Some((before, was_due)) => {
                was_due || (replicas < before && desired.pools.iter().any(has_grown))
            }
            None => true,
        }
}

/// Returns a pool's `desiredReplicas` and `awaitsOtherPools`. Edits count as one until they can remove
/// a machine: a restore's patch may be reverted, and a guest that is taken back shows none at first.
pub(crate) fn record(
    desired: &Desired,
    previous: &GuestClusterStatus,
    machines: &BTreeMap<String, MachineView<'_>>,
    mode: Mode,
    pool: &str,
) -> (Option<u32>, bool) {
    if machines.is_empty() || !mode.runs(Activity::ScaleDown) {
        let status = previous.workers.iter().find(|status| status.name == pool);
        return status.map_or((None, false), |s| {
            (s.desired_replicas, s.awaits_other_pools)
        });
    }
    let active = machines
        .values()
        .filter(|m| m.pool == pool && !m.is_leaving());
    let (replicas, active) = (replicas(desired, pool), active.count());
    (
        (replicas > 0 || active > 0).then_some(replicas),
        is_due(desired, previous, pool, active),
    )
}

impl Budget<'_, '_> {
    pub(super) fn hands_over(&self, pool: &str) -> bool {
        let machines = self.context.active_machines(pool).len();
        is_due(self.context.desired, self.context.previous, pool, machines)
    }

    /// Returns what the removal of a surplus worker must wait for. That includes a worker that is only
    /// restarting, because nothing may be able to replace it.
    pub(crate) fn handover_blocker(&self, machine: &MachineView<'_>) -> Option<String> {
        let context = self.context;
        if !(machine.joined_before() || machine.has_joined()) || !self.hands_over(&machine.pool) {
            return None;
        }
        // An adopted machine cannot restart, so only its removal frees the host.
        if machine.adopted && eviction::is_forced(context, machine) {
            return None;
        }
        // The edit was never promoted.
        if context.previous.revision.iter().all(|own| own.lost)
            && let Some(wait) = context.desired.calendar().wait(context.now)
        {
            return Some(format!(
                "the window, because its revision is not stored. {wait}"
            ));
        }
        let usable = |pool: &str| self.usable_without(pool, machine);
        // A pool that is short itself waits for no other, so no two can wait for each other.
        if usable(&machine.pool) + u32::from(machine.is_up())
            < replicas(context.desired, &machine.pool)
        {
            return None;
        }
        let pools: BTreeSet<&str> = self.up.iter().map(|m| &*m.pool).collect();
        let going = pools.into_iter().filter(|pool| self.hands_over(pool));
        let spare: u32 = going
            .map(|pool| usable(pool).saturating_sub(replicas(context.desired, pool)))
            .sum();
        let missing = |pool: &Pool| {
            let mut held = context.members(&pool.name);
            held.retain(|m| m.is_held_by_user());
            let missing = pool
                .replicas
                .saturating_sub(usable(&pool.name) + count(held.len()));
            if missing > 0 && pool.max_unavailable > 0 && can_replace(context, pool, machine) {
                return missing.saturating_sub(pool.max_unavailable);
            }
            missing
        };
        let others = context.desired.pools.iter();
        let others = others.filter(|pool| pool.role == Role::Worker && pool.name != machine.pool);
        let coming: Vec<_> = others.map(|pool| (missing(pool), pool)).collect();
        let (_, pool) = coming.iter().max_by_key(|(missing, _)| *missing)?;
        (spare < coming.iter().map(|(missing, _)| missing).sum()).then(|| {
            format!(
                "pool {}, which has {} of {} usable workers. If it needs this machine's capacity or \
                 quota, raise its rollout.maxUnavailable, or lower its replicas for now",
                pool.name, usable(&pool.name), pool.replicas
            )
        })
    }
}

/// Returns whether a machine of `pool` could start and join once `machine` is gone.
fn can_replace(context: &Context<'_>, pool: &Pool, machine: &MachineView<'_>) -> bool {
    let (infra, name) = (&context.observed.infra, &*machine.name);
    let fit = scheduling::fit(
        context.desired,
        context.observed,
        pool,
        &[name],
        &infra.hosts,
        name,
    );
    !matches!(fit, Rollout::Neither { .. })
        && context.old_control_plane_version.is_none()
        && blockers::replacement(context, &pool.name).is_none()
        && quota::replacement_shortfall(infra, pool, name).is_none()
}
