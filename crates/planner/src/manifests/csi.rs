//! Renders KubeVirt's CSI driver, in both clusters.

pub mod controller;
pub mod guest;
pub(crate) mod snapshots;
