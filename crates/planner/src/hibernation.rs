//! Stops a guest and keeps its disks and addresses.
//!
//! The record is an annotation that is written with each VM's `runStrategy`. It tells these stops
//! from a user's, and survives a crash and a take-back.

pub(crate) mod condition;
pub(crate) mod decide;

use guestcluster_api::{ConditionType, GuestClusterStatus, Reason};

use crate::observed::Observed;

/// Returns whether a hibernation has stopped any VM that has not been started since.
pub fn has_stopped_vm(observed: &Observed) -> bool {
    observed.vms.values().any(|vm| vm.hibernated_at.is_some())
}

/// Returns whether the guest is down on purpose, so that nothing should expect it to serve.
pub fn is_dormant(status: &GuestClusterStatus) -> bool {
    let mut conditions = status.conditions.iter();
    let condition = conditions.find(|c| c.type_ == ConditionType::Hibernated.as_str());
    let is = |reason: Reason| condition.is_some_and(|c| c.reason == reason.as_str());
    is(Reason::Hibernating)
        || is(Reason::Hibernated)
        || (is(Reason::Resuming) && status.control_plane.ready == 0)
}
