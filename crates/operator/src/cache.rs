//! Cached objects of the infrastructure cluster, and their conversion to the planner's types.

pub(crate) mod architecture;
pub(crate) mod backups;
pub(crate) mod capacity;
pub(crate) mod capi_machines;
pub(crate) mod capi_stores;
pub(crate) mod classes;
pub(crate) mod convert;
pub(crate) mod csi;
pub(crate) mod drains;
pub(crate) mod guest_backups;
pub(crate) mod guest_volumes;
pub(crate) mod host_pod;
pub(crate) mod host_snapshots;
pub mod isolation;
pub mod load_balancing;
pub(crate) mod machines;
pub(crate) mod node_images;
pub mod revisions;
pub(crate) mod storage;
pub(crate) mod stores;
pub mod sync;
pub(crate) mod views;
pub(crate) mod volume;
