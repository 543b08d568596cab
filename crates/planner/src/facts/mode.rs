//! Derives the guest's mode from a snapshot.

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::operations::{Power, Signals};
use guestcluster_api::restore::Edit;
use guestcluster_api::status::GuestClusterStatus;

use super::machines::MachineView;
use crate::model::desired::Desired;
use crate::model::observed::{Observed, Probe};

pub(crate) fn signals(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    machines: &BTreeMap<String, MachineView<'_>>,
) -> Signals {
    let mut signals = Signals::new(previous, desired.restore.as_ref());
    signals.paused = desired.paused;
    signals.hibernated = desired.hibernated;
    signals.protected = desired.protected;
    signals.deleting = desired.identity.deleting;
    // Nothing is deleted while that is unknown.
    signals.orphaning = is_orphaning(desired, observed) != Ok(false);
    signals.invalid = false;
    signals.lacks_settings = super::newer_settings::status(desired, observed, previous)
        .is_some_and(|own| !own.missing.is_empty());
    signals.has_held_edit = desired.source.edit == Edit::Held;
    signals.has_earlier_spec = desired.source.is_earlier;
    signals.initialised = super::initialised(previous, machines);
    signals.has_control_plane = machines.values().any(|m| m.role == Role::ControlPlane);
    signals.power = match signals.power {
        _ if has_stopped_vm(observed) => Power::Off,
        Power::Off | Power::Starting if machines.values().any(MachineView::is_starting) => {
            Power::Starting
        }
        _ => Power::On,
    };
    signals
}

/// Returns whether the deletion must keep the cluster's objects, or why that is unknown.
pub(crate) fn is_orphaning<'a>(desired: &Desired, observed: &'a Observed) -> Result<bool, &'a str> {
    if desired.identity.orphaning {
        return Ok(true);
    }
    match &observed.orphaned {
        Probe::Known(orphaned) => Ok(*orphaned),
        Probe::Unreachable(error) => Err(error),
        // No CA is left. If the cached VMs are stale, their deletion fails its precondition.
        Probe::NotProbed => {
            let mut vms = observed.vms.values();
            Ok(vms.any(|vm| vm.meta.ownerless && !vm.meta.adopted))
        }
    }
}

/// Returns whether a hibernation has stopped any VM that has not been started since.
pub fn has_stopped_vm(observed: &Observed) -> bool {
    observed.vms.values().any(|vm| vm.hibernated_at.is_some())
}

/// Returns whether the guest is down on purpose, so that nothing should expect it to serve.
pub fn is_dormant(status: &GuestClusterStatus) -> bool {
    match Power::of(status) {
        Power::Off => true,
        Power::Starting => status.control_plane.ready == 0,
        Power::On => false,
    }
}
