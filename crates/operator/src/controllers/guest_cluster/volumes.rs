//! Observes a guest's CSI driver and volumes, and repairs their attachments.

pub(super) mod attachments;
pub(super) mod execute;
mod guest_api;
pub(super) mod local;
pub(super) mod observe;
pub(super) mod pending;
pub(super) mod policies;
