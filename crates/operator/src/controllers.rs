//! The controllers. Each reconcile observes, plans, executes and reports.

pub(crate) mod addons;
pub(crate) mod backup;
pub(crate) mod baking;
pub mod capi;
pub(crate) mod class;
pub mod failed_writes;
pub mod guest_cluster;
pub mod host_maintenance;
pub mod leader;

use std::time::Duration;

/// Merges a burst of changes into one reconcile.
pub(crate) const DEBOUNCE: Duration = Duration::from_millis(15);
/// A reconcile loop without a heartbeat for this long is stuck.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(30);
