//! N+1 analysis: checks whether all machines would still fit if a host failed or was drained.
//!
//! Guests compete for capacity, so it covers all of them at once. ADR 0010 describes the method
//! and its limits.

pub(crate) mod analyze;
pub(crate) mod fleet;

pub use analyze::analyze;
pub use fleet::{add_guest, machines, unscheduled_machine};
