//! Volume snapshots: `snapshot.storage.k8s.io/v1`.

use std::borrow::Cow;

use k8s_openapi::ClusterResourceScope;
use kube::core::ObjectMeta;
use kube::{CustomResource, Resource, ResourceExt};
use serde::{Deserialize, Serialize};

/// Spec of a VolumeSnapshot.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default)]
#[kube(
    group = "snapshot.storage.k8s.io",
    version = "v1",
    kind = "VolumeSnapshot",
    namespaced,
    status = "VolumeSnapshotStatus",
    schema = "disabled"
)]
pub struct VolumeSnapshotSpec {
    #[serde(default)]
    source: Source,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
struct Source {
    persistent_volume_claim_name: Option<String>,
}

/// Status of a VolumeSnapshot.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub struct VolumeSnapshotStatus {
    ready_to_use: Option<bool>,
    error: Option<Failure>,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
struct Failure {
    message: Option<String>,
}

/// A VolumeSnapshotClass.
#[derive(Deserialize, Clone, Debug, Default)]
pub struct VolumeSnapshotClass {
    metadata: ObjectMeta,
    /// Name of the CSI driver.
    pub driver: String,
}

impl VolumeSnapshotClass {
    /// Returns whether its driver's snapshots use it if they name no class.
    pub fn is_default(&self) -> bool {
        let value = self
            .annotations()
            .get("snapshot.storage.kubernetes.io/is-default-class");
        value.is_some_and(|value| value == "true")
    }
}

impl Resource for VolumeSnapshotClass {
    type DynamicType = ();
    type Scope = ClusterResourceScope;

    fn kind((): &()) -> Cow<'_, str> {
        "VolumeSnapshotClass".into()
    }

    fn group((): &()) -> Cow<'_, str> {
        VolumeSnapshot::group(&())
    }

    fn version((): &()) -> Cow<'_, str> {
        VolumeSnapshot::version(&())
    }

    fn plural((): &()) -> Cow<'_, str> {
        "volumesnapshotclasses".into()
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

impl VolumeSnapshot {
    /// Returns the name of the PVC that it was taken of.
    pub fn claim_name(&self) -> Option<&str> {
        self.spec.source.persistent_volume_claim_name.as_deref()
    }

    /// Returns whether a volume can be made from it.
    pub fn is_ready(&self) -> bool {
        self.status.as_ref().and_then(|status| status.ready_to_use) == Some(true)
    }

    /// Returns the last error of the snapshot controller, which keeps trying.
    pub fn error(&self) -> Option<&str> {
        self.status.as_ref()?.error.as_ref()?.message.as_deref()
    }
}
