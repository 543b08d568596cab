//! Requests and results that controllers pass to each other in memory.

pub(crate) mod addons;
pub(crate) mod bakes;
pub(crate) mod guest_metrics;
