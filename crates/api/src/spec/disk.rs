//! Persistent disks of a machine.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A persistent disk.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Disk {
    /// Size, such as `20Gi`.
    #[serde(default = "twenty_gibibytes")]
    #[schemars(length(max = 20))]
    #[x_kube(validation = Rule::new("isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0")
        .message("size must be a quantity of at least 1Gi, such as 20Gi"))]
    pub size: String,
    /// StorageClass of the PVC. Default: the infrastructure cluster's default class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[schemars(transform = crate::rules::object_name)]
    pub storage_class_name: Option<String>,
    /// Access mode of the PVC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_mode: Option<AccessMode>,
    /// Volume mode of the PVC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_mode: Option<VolumeMode>,
}

/// Volume mode of the PVC. Default: from the class's CDI StorageProfile.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeMode {
    /// An image file on a mounted volume.
    Filesystem,
    /// A raw device.
    Block,
}

/// An extra blank disk.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
pub struct DataDisk {
    /// Name and serial of the disk. The guest finds it at `/dev/disk/by-id/virtio-<name>`.
    #[schemars(length(max = 20), pattern("^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Size and storage settings.
    #[serde(flatten)]
    pub disk: Disk,
}

/// Access mode of the PVC, which the StorageClass must support. Live migration needs
/// `ReadWriteMany` on every disk of a machine, and a suitable `network.machine.binding`. Default:
/// from the class's CDI StorageProfile, or `ReadWriteOnce` if the profile is empty.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessMode {
    /// One host.
    ReadWriteOnce,
    /// Several hosts, as live migration requires.
    ReadWriteMany,
}

impl AccessMode {
    /// Returns the value for a PVC's `accessModes`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ReadWriteOnce => "ReadWriteOnce",
            Self::ReadWriteMany => "ReadWriteMany",
        }
    }
}

impl Default for Disk {
    fn default() -> Self {
        Self {
            size: twenty_gibibytes(),
            storage_class_name: None,
            access_mode: None,
            volume_mode: None,
        }
    }
}

fn twenty_gibibytes() -> String {
    "20Gi".to_owned()
}
