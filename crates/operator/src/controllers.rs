//! The controllers. Each reconcile observes, plans, executes and reports.
//!
//! No controller imports another. Each gets only the clients and caches that it needs.

pub mod addons;
pub mod backup;
pub(crate) mod baking;
pub mod capi;
pub(crate) mod class;
pub(crate) mod guest_cluster;
pub(crate) mod guest_metrics;
pub mod host_maintenance;
