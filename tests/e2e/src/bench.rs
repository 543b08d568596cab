//! Benchmarks: lifecycle durations against their limits, and resource use with many guests.

pub mod autoscaling;
pub mod backup;
pub mod baking;
pub mod fleet;
pub mod growth;
pub mod host_loss;
pub mod life;
pub(crate) mod operator;
pub mod pace;
pub(crate) mod phases;
pub(crate) mod process;
pub mod restore;
pub mod results;
pub mod services;
pub mod vip;

pub use results::Results;
