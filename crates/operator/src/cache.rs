//! Cached objects of the infrastructure cluster.

pub(crate) mod architecture;
pub(crate) mod backups;
pub(crate) mod capacity;
pub mod capi_machines;
pub(crate) mod capi_stores;
pub mod csi;
pub(crate) mod drains;
pub mod host_pod;
pub(crate) mod host_snapshots;
pub mod stores;
pub mod sync;
pub mod views;
pub(crate) mod volume;
