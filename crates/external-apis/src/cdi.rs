//! Containerized Data Importer: `cdi.kubevirt.io/v1beta1`.

use kube::CustomResource;
use serde::{Deserialize, Serialize};

use crate::kubevirt::VmCondition;

/// Spec of a DataVolume.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "cdi.kubevirt.io",
    version = "v1beta1",
    kind = "DataVolume",
    plural = "datavolumes",
    namespaced,
    status = "DataVolumeStatus",
    schema = "disabled",
    derive = "PartialEq"
)]
#[serde(rename_all = "camelCase")]
pub struct DataVolumeSpec {}

/// Status of a DataVolume.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct DataVolumeStatus {
    /// `Succeeded` once the PVC is populated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// Progress, such as `42.0%`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,
    /// How often the importer has failed and restarted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart_count: Option<u32>,
    /// Conditions `Bound`, `Running` and `Ready`.
    #[serde(default)]
    pub conditions: Vec<VmCondition>,
}

/// The CDI installation.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "cdi.kubevirt.io",
    version = "v1beta1",
    kind = "CDI",
    root = "Cdi",
    plural = "cdis",
    status = "CdiStatus",
    schema = "disabled",
    derive = "PartialEq"
)]
pub struct CdiSpec {}

/// Status of the CDI installation.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct CdiStatus {
    /// The installed release, such as `v1.65.0`.
    pub observed_version: Option<String>,
}

/// CDI's defaults for the StorageClass of the same name.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "cdi.kubevirt.io",
    version = "v1beta1",
    kind = "StorageProfile",
    plural = "storageprofiles",
    status = "StorageProfileStatus",
    schema = "disabled",
    derive = "PartialEq"
)]
pub struct StorageProfileSpec {}

/// The defaults in effect.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct StorageProfileStatus {
    /// Supported modes, the preferred ones first. Empty if CDI does not know the provisioner.
    pub claim_property_sets: Vec<ClaimPropertySet>,
    /// The provisioner of the StorageClass.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provisioner: Option<String>,
}

/// A supported combination of modes.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct ClaimPropertySet {
    /// Access modes.
    pub access_modes: Vec<String>,
    /// `Filesystem` or `Block`.
    pub volume_mode: Option<String>,
}
