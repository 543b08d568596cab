//! Benchmarks: lifecycle durations against a baseline without the operator, and resource use with
//! many guests.

pub mod autoscaling;
pub mod backup;
pub mod baking;
mod baseline;
pub mod fleet;
pub mod growth;
pub mod guest;
pub mod life;
pub(crate) mod operator;
pub(crate) mod phases;
pub(crate) mod process;
pub mod restore;
pub mod results;
pub mod services;
mod stages;
pub mod vip;

pub use results::Results;
