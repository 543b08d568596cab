//! VolumeSnapshots in a guest.
//!
//! The driver turns each into a VolumeSnapshot of the infrastructure cluster. The snapshot controller
//! runs in the driver's Pod, so the guest gets only the API.

mod api;

use serde_json::{Value, json};

use super::{CsiState, DRIVER};
use crate::desired::Desired;
use crate::observed::{Meta, Observed};
use crate::sidecar::rbac_rule;

pub(crate) const GROUP: &str = "snapshot.storage.k8s.io";
/// Advice for an infrastructure cluster that does not serve [`GROUP`].
pub(crate) const NOT_SERVED: &str = "the infrastructure cluster does not serve VolumeSnapshots: ask an \
     administrator to install the snapshot controller and a default VolumeSnapshotClass";

/// A VolumeSnapshot of the infrastructure cluster.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Snapshot {
    /// Identity.
    pub meta: Meta,
    /// Name of the DataVolume that it was taken of.
    pub volume: String,
    /// It can be restored.
    pub ready: bool,
    /// The snapshot controller's last error.
    pub error: Option<String>,
    /// The key of its backup. `None` if the guest made it.
    pub backup: Option<String>,
    /// How many snapshots its backup has.
    pub total: u32,
    /// The spec of a PVC that can hold it.
    pub claim: Value,
}

/// Returns the snapshots that the guest made.
pub(crate) fn of_guest(csi: &CsiState) -> impl Iterator<Item = (&String, &Snapshot)> {
    let all = csi.snapshots.iter().flatten();
    all.filter(|(_, snapshot)| snapshot.backup.is_none())
}

pub(super) fn are_requested(desired: &Desired) -> bool {
    desired.volumes.enabled && desired.volumes.snapshots
}

/// Returns whether the controllers should run. Without them, existing snapshots could not be deleted.
pub(super) fn are_served(desired: &Desired, observed: &Observed) -> bool {
    are_requested(desired) || of_guest(&observed.csi).next().is_some()
}

/// Renders the CRDs and the VolumeSnapshotClass.
pub(super) fn guest_objects(desired: &Desired) -> Vec<Value> {
    let class = json!({
        "apiVersion": format!("{GROUP}/v1"), "kind": "VolumeSnapshotClass",
        "metadata": {
            "name": "kubevirt",
            "annotations": { "snapshot.storage.kubernetes.io/is-default-class": "true" },
        },
        "driver": DRIVER, "deletionPolicy": "Delete",
    });
    let class = are_requested(desired).then_some(class);
    api::crds().into_iter().chain(class).collect()
}

/// What the snapshot controller and the sidecars need in the guest.
pub(super) fn guest_rules() -> [Value; 4] {
    let objects = ["volumesnapshots", "volumesnapshotcontents"];
    let statuses = ["volumesnapshots/status", "volumesnapshotcontents/status"];
    [
        rbac_rule(GROUP, &["volumesnapshotclasses"], &["get", "list", "watch"]),
        rbac_rule(GROUP, &objects, &["get", "list", "watch"]),
        rbac_rule(GROUP, &[objects, statuses].concat(), &["update", "patch"]),
        rbac_rule(GROUP, &["volumesnapshotcontents"], &["create", "delete"]),
    ]
}
