//! How the infrastructure cluster behaves where platforms differ. Nothing here names a platform,
//! only storage drivers.

pub mod alteration;
pub mod eviction;
pub mod helper_pods;
pub mod load_balancing;
pub mod storage;
