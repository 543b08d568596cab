//! Gives a pool another worker while one waits for its host to return or to be fenced.
//!
//! The awaited worker keeps its VM and disks, but does not count towards its pool, which therefore
//! grows by one. Once it is ready again, the pool has a surplus, and the stand-in goes first.

use std::collections::BTreeSet;

use guestcluster_api::labels::Role;
use guestcluster_api::operations::Activity;
use guestcluster_capacity::Requests;
use guestcluster_capacity::resource::{CPU, MEMORY};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::machines::{MachineView, Phase};
use super::networks::allocation;
use super::{Context, blockers, count, standby};
use crate::model::desired::Pool;
use crate::model::observed::Infra;
use crate::model::time::after;

/// Counted from when the worker became unhealthy. A host that only reboots is often back by then.
const DELAY: SignedDuration = SignedDuration::from_mins(1);

/// Returns the workers that do not count towards their pools.
pub(super) fn awaited(context: &Context<'_>) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for pool in context
        .desired
        .pools
        .iter()
        .filter(|pool| pool.role == Role::Worker)
    {
        let machines = context.active_machines(&pool.name);
        let mut surplus = count(machines.len()).saturating_sub(pool.replicas);
        let mut down: Vec<_> = machines.iter().filter(|m| may_return(context, m)).collect();
        down.sort_by_key(|m| !has_stand_in(context, m));
        for machine in down.into_iter().take(pool.replicas as usize) {
            if surplus > 0 && is_covered(context, machine) {
                surplus -= 1;
                all.insert(machine.name.clone());
            } else if is_due(context, machine) {
                // One at a time, because the check for room does not count planned machines.
                all.extend(may_add(context, pool).then(|| machine.name.clone()));
                break;
            }
        }
    }
    all
}

fn may_return(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    machine.phase() == Phase::Unhealthy
        && machine.removal_reason().is_none()
        && !context.is_outdated(machine)
        && machine
            .vm
            .is_some_and(|vm| !vm.delete_first && !vm.unmanaged)
}

/// Returns when a worker on a dead host gets a stand-in. An autoscaler adds its own, and `maxSurge: 0`
/// allows no extra machine.
pub(crate) fn due(context: &Context<'_>, machine: &MachineView<'_>) -> Option<Timestamp> {
    let pool = context.desired.pool(&machine.pool)?;
    let is_wanted = pool.role == Role::Worker && pool.autoscaling.is_none() && pool.max_surge > 0;
    let since = machine.unhealthy_since(context.now)?;
    (is_wanted && machine.host_is_dead).then(|| after(since, DELAY))
}

fn is_due(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    due(context, machine).is_some_and(|due| due <= context.now)
}

/// Returns whether an extra machine in the worker's pool counts as its stand-in.
pub(super) fn is_covered(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    is_due(context, machine) || has_stand_in(context, machine)
}

fn has_stand_in(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let mut others = context.machines.values().filter(|m| !m.is_leaving());
    others.any(|other| replaced(context, other).is_some_and(|own| own.name == machine.name))
}

/// Returns the worker that `machine` was added for, while that stays.
pub(crate) fn replaced<'c, 'a>(
    context: &'c Context<'a>,
    machine: &MachineView<'_>,
) -> Option<&'c MachineView<'a>> {
    let worker = context
        .machines
        .get(machine.user_data?.stands_in_for.as_ref()?)?;
    (!worker.is_leaving() && worker.removal_reason().is_none()).then_some(worker)
}

/// Returns the worker that the pool's next new machine stands in for.
pub(crate) fn next<'c>(
    context: &'c Context<'_>,
    pool: &Pool,
    taken: &[&str],
) -> Option<&'c String> {
    let lacks_one = |name: &&String| {
        let machine = &context.machines[*name];
        machine.pool == pool.name
            && !has_stand_in(context, machine)
            && !taken.contains(&name.as_str())
    };
    context.awaited.iter().find(lacks_one)
}

fn may_add(context: &Context<'_>, pool: &Pool) -> bool {
    let is_placed = |m: &&MachineView<'_>| m.host().is_some();
    context.runs(Activity::Remediation)
        && context.may_replace()
        && context.initialised_guest().is_some()
        && context.old_control_plane_version.is_none()
        && context.active_machines(&pool.name).iter().all(is_placed)
        && blockers::replacement(context, &pool.name).is_none()
        && allocation::shortfall(context, pool).is_none()
        && leaves_room_for_restarts(&context.observed.infra, pool)
        && standby::has_spare_room(context, pool)
}

/// Fencing restarts the VMs of all guests on the dead hosts, and they have data.
fn leaves_room_for_restarts(infra: &Infra, pool: &Pool) -> bool {
    let (mut free, mut needed) = (Requests::new(), pool.requests());
    for host in &infra.hosts {
        if !host.ready {
            needed.add(infra.usage.of(&host.name).unwrap_or(&Requests::new()));
        } else if !host.unschedulable {
            free.add(&infra.usage.free(host));
        }
    }
    [CPU, MEMORY]
        .into_iter()
        .all(|own| free.of(own) >= needed.of(own))
}
