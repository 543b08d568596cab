//! The one verdict on deleting a machine, a disk or a volume.
//!
//! A step asks before it starts a removal. `PlanBuilder::destroy` asks again, and is the only way to
//! plan such a deletion.

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::operations::{Activity, Mode};
use guestcluster_api::restore::RestorePhase;

use super::Context;
use super::machines::{MachineView, Phase};
use crate::model::disruption::DisruptionReason;
use crate::model::observed::{Meta, Probe};

const UNKNOWN_VOLUMES: &str = "the guest's PersistentVolumes cannot be listed";

/// Why something that can hold data is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grounds {
    /// The guest is deleted.
    Deletion,
    /// A restore has replaced it, or made it and no longer needs it.
    Restore,
    /// It is an image that no spec names, or the disk of a machine that never booted.
    Unused,
    /// Its machine failed to bootstrap.
    FailedBootstrap,
    /// Its machine is remediated, replaced or scaled down.
    Disruption(DisruptionReason),
    /// Its machine has been removed.
    Leftover,
}

/// Returns why the object must stay.
pub(crate) fn verdict(
    context: &Context<'_>,
    meta: &Meta,
    grounds: Grounds,
) -> Result<(), &'static str> {
    let machine = meta
        .machine
        .as_ref()
        .and_then(|name| context.machines.get(name));
    let knows_volumes = !matches!(context.observed.local_volumes, Probe::Unreachable(_));
    match (grounds, machine) {
        (Grounds::Deletion, _) => require(context.mode() == Mode::Deleting, context.mode().cause()),
        (Grounds::Restore, _) => {
            require(
                is_released_by_restore(context, meta),
                "the restore may still need it",
            )?;
            let restore = context.previous.restore.as_ref();
            let is_restored = restore.is_some_and(|own| own.phase == RestorePhase::CleaningUp);
            require(
                !is_restored || meta.machine.is_none() || knows_volumes,
                UNKNOWN_VOLUMES,
            )
        }
        (Grounds::Unused, None) => require(meta.machine.is_none(), "it belongs to a machine"),
        (_, None) => Err("its machine is unknown"),
        (_, Some(machine)) if machine.is_unmanaged() => Err("it is unmanaged"),
        (Grounds::Unused, Some(m)) => require(
            m.user_data.is_none() && !m.joined_before(),
            "it may have booted",
        ),
        (Grounds::Leftover, Some(m)) => {
            require(m.is_leaving() && m.is_lost(), "it may still run")?;
            require(!m.joined_before() || knows_volumes, UNKNOWN_VOLUMES)
        }
        (Grounds::FailedBootstrap, Some(m)) => {
            require(m.phase() == Phase::Failed, "it has not failed")?;
            let is_retry = is_retried(context, m);
            in_mode(
                context,
                if is_retry {
                    Activity::Retry
                } else {
                    Activity::Provisioning
                },
            )
        }
        (Grounds::Disruption(reason), Some(machine)) => of_machine(context, machine, reason),
    }
}

/// Returns whether a machine like this failed one would take its place.
pub(crate) fn is_retried(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    context.desired.pool(&machine.pool).is_some_and(|pool| {
        let target = context.rollout(pool);
        context.members(&pool.name).len() <= target.replicas + target.surge
            && !context.is_outdated(machine)
    })
}

/// Returns why the machine must not be removed for this reason.
pub(crate) fn of_machine(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    reason: DisruptionReason,
) -> Result<(), &'static str> {
    require(!reason.is_temporary(), "it only moves")?;
    require(!machine.is_unmanaged(), "it is unmanaged")?;
    if is_irreversible(context, machine) {
        return Ok(());
    }
    require(!machine.is_held_by_user(), "it is stopped or paused")?;
    if reason == DisruptionReason::Unhealthy {
        require(
            machine.unhealthy_since(context.now).is_some(),
            "a replacement would not help",
        )?;
        require(
            machine.role == Role::ControlPlane || !machine.host_is_dead,
            "its host is not fenced",
        )?;
    }
    in_mode(context, activity(context, machine, reason))
}

/// Returns the activity that a disruption of the machine belongs to.
pub(crate) fn activity(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    reason: DisruptionReason,
) -> Activity {
    let is_new = !machine.has_ever_joined() || is_made_by_restore(context, machine);
    match reason {
        DisruptionReason::Lost | DisruptionReason::Unhealthy => Activity::Remediation,
        DisruptionReason::Evicted | DisruptionReason::CoLocated => Activity::HostDrain,
        DisruptionReason::Restart => Activity::Restart,
        _ if is_new => Activity::Provisioning,
        DisruptionReason::Outdated if context.desired.asks_to_replace(&machine.name) => {
            Activity::Replacement
        }
        DisruptionReason::Outdated | DisruptionReason::Displaced => Activity::Rollout,
        DisruptionReason::Surplus => Activity::ScaleDown,
    }
}

/// Returns whether the machine's removal has taken it out of etcd.
pub(crate) fn is_irreversible(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let is_member = machine.member.is_some() || context.observed.etcd.known().is_none();
    machine.removal_reason().is_some()
        && machine.role == Role::ControlPlane
        && machine.was_member()
        && !is_member
}

/// Returns whether the guest from before the current restore does not know the machine.
pub(crate) fn is_made_by_restore(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let has_switched = matches!(context.mode(), Mode::Switching | Mode::Rebuilding);
    context
        .previous
        .restore
        .as_ref()
        .filter(|_| has_switched)
        .is_some_and(|restore| {
            let last = &restore.last_ordinals;
            // A restore that an earlier release began has no ordinals.
            let is_later = last.contains_key(names::CONTROL_PLANE_POOL)
                && !machine.adopted
                && machine.ordinal > last.get(&machine.pool).copied();
            machine.role == Role::ControlPlane || is_later
        })
}

fn is_released_by_restore(context: &Context<'_>, meta: &Meta) -> bool {
    let Some(restore) = &context.previous.restore else {
        return false;
    };
    let Some(name) = &meta.machine else {
        // A volume is exchanged only while the guest is off. A copy is the restore's own.
        let mut copies = context.unfiltered.csi.copies.values();
        return matches!(
            restore.phase,
            RestorePhase::Stopping | RestorePhase::Cancelling
        ) || copies.any(|copy| copy.meta == *meta);
    };
    restore.discarded_machines.contains(name)
        || match restore.phase {
            RestorePhase::CleaningUp => restore.replaced_machines.contains(name),
            RestorePhase::Cancelling => context
                .machines
                .get(name)
                .is_some_and(|machine| is_made_by_restore(context, machine)),
            _ => false,
        }
}

fn in_mode(context: &Context<'_>, activity: Activity) -> Result<(), &'static str> {
    context.signals.hold(activity).map_or(Ok(()), Err)
}

fn require(holds: bool, otherwise: &'static str) -> Result<(), &'static str> {
    holds.then_some(()).ok_or(otherwise)
}

#[cfg(test)]
mod tests;
