//! Reads and writes for `spec.security`.

pub(super) mod execute;
mod guest_api;
pub(super) mod observe;
mod pod_security;
pub(super) mod state;
