//! Determines which replacements wait for the maintenance window, or in a paused pool.
//!
//! A machine that waits does not count as outdated. So it is not tainted, and its pool is scaled and
//! repaired as usual. A replacement has begun once its new machine has user-data or its removal is
//! recorded, and then finishes.

use std::collections::BTreeMap;

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::names;
use k8s_openapi::jiff::SignedDuration;

use super::machines::{MachineView, Phase};
use super::rollout::Cause;
use super::{Context, count, endpoint, eviction, removal, revision, rotation, stand_in};
use crate::model::access::is_provider_removed;
use crate::model::address;
use crate::model::desired::Pool;
use crate::model::disruption::DisruptionReason;
use crate::model::version::minor_release;

/// A renewal stops waiting when this, or a sixth of a shorter lifetime, remains.
const RENEWAL_RESERVE: SignedDuration = SignedDuration::from_hours(60 * 24);

/// The reasons of a wait for the window.
pub(crate) const CLOSED: &[Reason] = &[Reason::AwaitingWindow, Reason::InvalidWindow];

/// The effect of a closed window.
#[derive(Default)]
pub(crate) struct Deferred {
    /// The machines that wait, with why they are outdated.
    pub(crate) machines: BTreeMap<String, Cause>,
    /// By pool, the number of new machines whose predecessors have yet to be chosen. Its machines
    /// stay outdated until then, but it gets no further one.
    pub(crate) finishing: BTreeMap<String, usize>,
}

/// Takes the machines that wait out of `context.outdated`.
pub(super) fn defer(context: &mut Context<'_>) {
    let desired = context.desired;
    if context.outdated.is_empty() || !context.initialised {
        return;
    }
    let is_closed = desired.calendar().wait(context.now).is_some();
    for pool in desired
        .pools
        .iter()
        .filter(|pool| is_closed || pool.is_paused)
    {
        if pool.role == Role::ControlPlane && workers_need_upgrade(context) {
            continue;
        }
        let machines = context.active_machines(&pool.name).into_iter();
        let (urgent, planned): (Vec<_>, Vec<_>) = machines
            .filter(|m| context.is_outdated(m))
            .partition(|m| cannot_wait(context, m));
        let planned: Vec<_> = planned.iter().map(|m| m.name.clone()).collect();
        let begun = begun(context, pool);
        if begun > urgent.len() {
            context.deferred.finishing.insert(pool.name.clone(), begun);
        } else {
            let entries = planned
                .iter()
                .filter_map(|name| context.outdated.remove_entry(name));
            context.deferred.machines.extend(entries);
        }
    }
}

/// Describes what waits, and until when.
pub(crate) fn message(context: &Context<'_>) -> Option<String> {
    let desired = context.desired;
    let edit = revision::subject(desired).map(|edit| format!("{edit} waits"));
    let mut what = edit.or_else(|| outdated(context))?;
    if let Some(lack) = revision::lacks(context.images()).filter(|lack| lack.needs_intervention) {
        what = format!("{what}. {}", lack.message);
    }
    if context.previous.revision.iter().any(|own| own.lost) {
        what += ". The machines' revision is not stored, so repairs use the edited spec";
    }
    Some(format!("{what}. {}", desired.calendar().wait(context.now)?))
}

fn outdated(context: &Context<'_>) -> Option<String> {
    let machines = &context.deferred.machines;
    let (cause, all) = (
        machines.values().next()?.description(),
        context.machines.len(),
    );
    Some(format!(
        "{} of {all} machines are outdated ({cause})",
        machines.len()
    ))
}

/// Describes what waits in the paused pools.
pub(crate) fn pause_message(context: &Context<'_>) -> Option<String> {
    let waits = |pool: &&Pool| {
        let mut machines = context.active_machines(&pool.name).into_iter();
        pool.is_paused && machines.any(|m| context.is_deferred(m))
    };
    let pool = &context.desired.pools.iter().find(waits)?.name;
    Some(format!(
        "{}. The rollout of pool {pool} is paused: set its rollout.paused to false",
        outdated(context)?
    ))
}

/// Returns whether the control plane needs no new machine before the window opens.
pub(crate) fn defers_control_plane(context: &Context<'_>) -> bool {
    let machines = context.active_machines(names::CONTROL_PLANE_POOL);
    count(machines.len()) >= context.desired.control_plane_size()
        && machines
            .iter()
            .all(|m| context.is_deferred(m) && !needs_repair(context, m))
}

/// A machine's cause is only the first that applies, so this looks at the machine itself.
pub(super) fn cannot_wait(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let never_worked = !machine.joined_before()
        || (machine.phase() == Phase::Joined && machine.node.is_some_and(|node| !node.ready));
    // Such a removal began without the window, and ends with its request.
    let was_requested = machine.previous.is_some_and(|p| p.replacement_requested);
    never_worked
        || (machine.removal_reason() == Some(DisruptionReason::Outdated) && !was_requested)
        || context.desired.asks_to_replace(&machine.name)
        || rotation::is_outdated(context, machine)
        || eviction::is_displaced(context, machine)
        || is_urgent(context, machine)
}

/// Returns whether the guest fails, or withdrawn access keeps working, unless the machine is replaced.
pub(super) fn is_urgent(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let reserve = RENEWAL_RESERVE.min(context.desired.certificate_validity / 6);
    let certificate = context.observed.certificates.get(&machine.name);
    // A restore has undone an upgrade.
    let is_too_new = machine.node.is_some_and(|node| {
        minor_release(&node.kubelet_version) > minor_release(&context.desired.version)
    });
    is_too_new
        || certificate.is_some_and(|own| own.not_after.duration_since(context.now) < reserve)
        || has_old_sign_in(context, machine)
        || removal::is_made_by_restore(context, machine)
        || has_lost_endpoint(context, machine)
}

/// Only new API servers complete the removal of an identity provider, or let its new groups be bound.
fn has_old_sign_in(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    machine.role == Role::ControlPlane
        && context.matches_template(machine) == Some(false)
        && (is_provider_removed(&context.desired.control_plane, context.previous)
            || context
                .previous
                .revision
                .iter()
                .any(|own| own.changes_sign_in))
}

/// After an edit of the host, the old one still works. After a change of address, it does not.
fn has_lost_endpoint(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let spec = context.desired.endpoint();
    let joined_at = machine
        .user_data
        .and_then(|own| address::parse(own.server.as_ref()?));
    (spec.host.is_none() || context.observed.is_endpoint_down())
        && !joined_at.is_some_and(|own| {
            address::bypasses_load_balancer(context.desired, context.observed, &own)
        })
        && (endpoint::stale_server(context, machine).is_some()
            || endpoint::missing_san(context, machine)
                .is_some_and(|name| !spec.cert_sans.contains(&name)))
}

fn needs_repair(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let timeout = context.desired.settings.unhealthy_after();
    let since = machine.unhealthy_since(context.now);
    since.is_some_and(|since| context.now.duration_since(since) >= timeout)
        && removal::of_machine(context, machine, DisruptionReason::Unhealthy).is_ok()
}

/// No worker of the new version can join an older control plane. Once an upgrade is promoted,
/// a repair or a missing worker therefore continues it.
fn workers_need_upgrade(context: &Context<'_>) -> bool {
    let has_begun = || {
        let mut machines = context
            .active_machines(names::CONTROL_PLANE_POOL)
            .into_iter();
        // Without a stored revision, an upgrade is in force before any window has opened.
        let mut revision = context.previous.revision.iter();
        revision.any(|own| own.since.is_some() && !own.lost)
            || machines.any(|m| context.matches_template(m) == Some(true))
    };
    let needs_worker = |pool: &Pool| {
        let machines = context.active_machines(&pool.name);
        let must_go = |m: &&MachineView<'_>| {
            needs_repair(context, m)
                || eviction::is_displaced(context, m)
                || rotation::is_outdated(context, m)
        };
        machines.iter().any(must_go) || (count(machines.len()) < pool.replicas && has_begun())
    };
    let pools = context.desired.pools.iter();
    context.old_control_plane_version.is_some()
        && pools
            .filter(|pool| pool.role == Role::Worker)
            .any(needs_worker)
}

/// Counts the machines beyond `replicas` that were created as replacements while the window was open.
fn begun(context: &Context<'_>, pool: &Pool) -> usize {
    let mut machines = context.active_machines(&pool.name);
    // The autoscaler has chosen a machine that no rollout would.
    if machines
        .iter()
        .any(|m| m.vm.is_some_and(|vm| vm.delete_first) && !context.is_outdated(m))
    {
        return 0;
    }
    // The machine that the pool gets for such a worker replaces nothing.
    machines.retain(|m| !stand_in::is_covered(context, m));
    machines.sort_by_key(|m| m.ordinal);
    let is_replacement = |m: &&MachineView<'_>| {
        let disk = m.root_disk.and_then(|disk| disk.meta.created);
        let created = disk.map(|at| m.created().map_or(at, |own| own.min(at)));
        // Only its user-data tells a replacement from a stand-in, and disks alone are cheap to drop.
        (m.user_data.is_some() || m.vm.is_some())
            && !context.is_outdated(m)
            && created.is_some_and(|at| context.desired.calendar().wait(at).is_none())
    };
    let replicas = usize::try_from(pool.replicas).unwrap_or(usize::MAX);
    machines
        .into_iter()
        .skip(replicas)
        .filter(is_replacement)
        .count()
}
