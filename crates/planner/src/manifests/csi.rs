//! Renders KubeVirt's CSI driver, in both clusters.

pub(crate) mod controller;
pub(crate) mod guest;
pub(crate) mod snapshots;
