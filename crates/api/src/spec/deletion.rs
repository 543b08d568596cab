//! Deletion protection and disk retention.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{GuestCluster, GuestClusterSpec, Profile};
use crate::class::AppliedClass;

/// Deletion protection and disk retention.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Deletion {
    /// Block deletion of the cluster, its namespace, its VMs and any pool that has machines. Default:
    /// the class's value, or else `true` unless the profile is `Lab`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protected: Option<bool>,
    /// Whether to `Delete` or `Retain` the machines' PVCs and the guest's volumes when the cluster is deleted.
    /// A volume whose reclaim policy is `Retain` always stays.
    #[serde(default)]
    pub disks: DiskPolicy,
}

impl Deletion {
    /// Nothing stops a deletion, and nothing outlasts it.
    pub const DISPOSABLE: Self = Self {
        protected: Some(false),
        disks: DiskPolicy::Delete,
    };
}

/// What happens to disks when their cluster is deleted.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskPolicy {
    /// Delete the PVCs.
    #[default]
    Delete,
    /// Keep the PVCs, labelled and without an owner.
    Retain,
}

impl GuestClusterSpec {
    /// Returns whether a guest with this stored spec is protected from deletion. The chart's
    /// `operator.celProtected` must agree, so this reads only what an admission policy can see.
    pub fn is_protected(&self, class: Option<&AppliedClass>) -> bool {
        let own = self.deletion.protected;
        own.or_else(|| class?.protected)
            .unwrap_or(self.profile != Profile::Lab)
    }
}

impl GuestCluster {
    /// Returns whether the guest is protected from deletion.
    pub fn is_protected(&self) -> bool {
        self.spec.is_protected(self.class())
    }
}
