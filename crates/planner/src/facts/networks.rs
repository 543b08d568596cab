//! Checks secondary networks, and finds their free addresses.

pub(crate) mod allocation;
pub(crate) mod checks;
mod range;
