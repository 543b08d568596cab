//! PersistentVolumes for the guest's workloads.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// PersistentVolumes through KubeVirt's CSI driver.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Volumes {
    /// Deploy the driver and its StorageClasses, once the site can provide a volume. Once disabled, the driver stays until the last
    /// volume is deleted.
    pub enabled: bool,
    /// StorageClasses to create in the guest. A change affects only new volumes. If empty, the guest
    /// gets the default class `kubevirt`, backed by the infrastructure cluster's default class.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_string()]))]
    #[x_kube(validation = Rule::new("self.filter(c, has(c.default) && c.default).size() <= 1")
        .message("only one StorageClass can be the default: remove default from the others"))]
    pub storage_classes: Vec<GuestStorageClass>,
    /// Serve VolumeSnapshots in the guest. Once disabled, their controllers stay until the last
    /// snapshot is deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub snapshots: bool,
}

/// A StorageClass in the guest.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct GuestStorageClass {
    /// Name in the guest.
    #[schemars(length(min = 1, max = 253))]
    #[schemars(transform = crate::rules::object_name)]
    pub name: String,
    /// StorageClass of the infrastructure cluster that holds the volumes. The chart value
    /// `volumes.allowedStorageClasses` must list it. Default: that cluster's default class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[schemars(transform = crate::rules::object_name)]
    pub infra_storage_class_name: Option<String>,
    /// Make this the guest's default StorageClass.
    #[serde(default)]
    pub default: bool,
    /// Let PVCs grow. An administrator must first bind the ClusterRole `guestcluster-volume-expansion`.
    #[serde(default)]
    pub allow_volume_expansion: bool,
}
