//! N+1 analysis: checks whether all machines would still fit if a host failed or was drained.
//!
//! Guests compete for capacity, so it covers all of them at once. ADR 0010 describes the method
//! and its limits.

pub(crate) mod analyze;
pub(crate) mod fleet;

pub(crate) use analyze::analyze;
pub(crate) use fleet::{add_guest, guest_name, machine_builder, tenant};
pub use fleet::{machines, unscheduled_machine};
