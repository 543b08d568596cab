//! Stops a guest and keeps its disks and addresses.
//!
//! The record is an annotation that is written with each VM's `runStrategy`. It tells these stops
//! from a user's, and survives a crash and a take-back.

pub(crate) mod condition;
pub(crate) mod decide;
mod readiness;
pub(crate) mod renewal;
