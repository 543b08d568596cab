//! Reads and writes for `spec.security`.

pub(super) mod execute;
mod guest_api;
pub(super) mod observe;
pub(super) mod state;
