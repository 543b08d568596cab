//! How the infrastructure cluster behaves where platforms differ. Nothing here names a platform.

pub(crate) mod alteration;
pub(crate) mod eviction;
pub(crate) mod helper_pods;
pub(crate) mod load_balancing;
