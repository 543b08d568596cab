//! Stops a guest and keeps its disks and addresses.
//!
//! The record is an annotation that is written with each VM's `runStrategy`. It tells these stops
//! from a user's, and survives a crash and a take-back.

pub(crate) mod condition;
pub(crate) mod decide;
mod readiness;

use guestcluster_api::GuestClusterStatus;
use guestcluster_api::operations::Power;

use crate::observed::Observed;

/// Returns whether a hibernation has stopped any VM that has not been started since.
pub fn has_stopped_vm(observed: &Observed) -> bool {
    observed.vms.values().any(|vm| vm.hibernated_at.is_some())
}

/// Returns whether the guest is down on purpose, so that nothing should expect it to serve.
pub fn is_dormant(status: &GuestClusterStatus) -> bool {
    match Power::of(status) {
        Power::Off => true,
        Power::Starting => status.control_plane.ready == 0,
        _ => false,
    }
}
