//! The CRDs, with their conditions, labels and object names.

pub mod autoscaler;
pub mod backup;
pub mod class;
pub mod conditions;
pub mod defaults;
pub mod host_maintenance;
pub mod labels;
pub mod limits;
pub mod names;
pub mod operations;
pub mod permissions;
mod pod_failure;
pub mod quoted;
pub mod release;
pub mod requests;
pub mod reserved_args;
pub mod restore;
#[doc(hidden)]
pub mod risky_args;
pub mod rollout;
mod rules;
pub mod spec;
pub mod status;
pub mod updates;
mod variant_name;

pub use pod_failure::PodFailure;
