//! Protects the guest's local PVs, whose data is on a machine's own disks.
//!
//! Invariants:
//! 1. A planned removal waits while a PVC can be used only on the machine.
//! 2. A repair restarts such a machine once before it replaces it.
//! 3. A removal that happens anyway retains the disks.

use k8s_openapi::jiff::SignedDuration;

use super::machines::{MachineView, Phase};
use super::{Context, drain_timeout, eviction, removal, window};
use crate::model::disruption::DisruptionReason::{self, Displaced, Outdated, Surplus, Unhealthy};
use crate::model::observed::{LocalVolume, Observed};

/// Returns the known PVs that only this machine can use.
pub(crate) fn only_on<'a>(
    observed: &'a Observed,
    machine: &'a str,
) -> impl Iterator<Item = &'a LocalVolume> {
    let all = observed.local_volumes.known().into_iter().flatten();
    let is_other = move |name: &String| {
        name != machine && observed.vms.get(name).is_some_and(|vm| !vm.meta.deleting)
    };
    all.filter(move |own| own.machines.contains(machine) && !own.machines.iter().any(is_other))
}

/// Returns a PVC that only this machine can use. Status stands in while the PVs are unknown.
pub(crate) fn claim<'a>(observed: &'a Observed, machine: &'a MachineView<'_>) -> Option<&'a str> {
    match observed.local_volumes.known() {
        Some(_) => only_on(observed, &machine.name).find_map(|own| own.claim.as_deref()),
        None => machine.previous?.local_claim.as_deref(),
    }
}

/// What a removal waits for.
pub(crate) struct Hold {
    /// Names the PVC, and how to release it.
    pub(crate) cause: String,
    /// How long the cordoned machine waits. Without a limit, its removal does not begin.
    pub(crate) limit: Option<SignedDuration>,
}

/// Returns why the machine is not removed yet.
pub(crate) fn hold(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    reason: DisruptionReason,
) -> Option<Hold> {
    let claim = claim(context.observed, machine)?;
    // The disks of an adopted machine are deleted with its VM.
    let can_retain = !machine.adopted;
    let waits = match reason {
        Outdated | Displaced | Surplus => !(can_retain && window::is_urgent(context, machine)),
        Unhealthy => !can_retain,
        _ => false,
    };
    let is_decided = context.desired.asks_to_replace(&machine.name)
        || eviction::is_forced(context, machine)
        || removal::is_irreversible(context, machine);
    let identity = &context.desired.identity;
    (waits && !is_decided).then(|| Hold {
        cause: format!(
            "the PVC {claim}, whose data is on this machine. Move the data and delete the PVC, or \
             give it up with `kubectl guestcluster replace {} {} -n {}`",
            identity.name, machine.name, identity.namespace
        ),
        limit: drain_timeout(context.desired, context.previous, &machine.pool)
            .filter(|_| can_retain),
    })
}

/// Returns the UID of the VMI in which the machine became unhealthy.
pub(crate) fn failed_instance<'a>(machine: &MachineView<'a>) -> Option<&'a String> {
    let recorded = machine.previous.and_then(|p| p.failed_instance.as_ref());
    let first = recorded.or(machine.vmi.map(|vmi| &vmi.meta.uid));
    first.filter(|_| machine.phase() == Phase::Unhealthy)
}

/// Returns whether the unhealthy machine has yet to get its restart.
pub(crate) fn restarts_first(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let running = machine.vmi.filter(|vmi| vmi.phase == "Running");
    claim(context.observed, machine).is_some()
        && running.is_some_and(|vmi| failed_instance(machine) == Some(&vmi.meta.uid))
        && machine.removal_reason().is_none()
        && !(machine.adopted || machine.host_is_dead || machine.has_lost_disk())
}
