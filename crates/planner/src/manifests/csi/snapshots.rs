//! VolumeSnapshots in a guest.
//!
//! The driver turns each into a VolumeSnapshot of the infrastructure cluster. The snapshot controller
//! runs in the driver's Pod, so the guest gets only the API.

mod api;

use serde_json::{Value, json};

use crate::manifests::sidecar::rbac_rule;
use crate::model::desired::Desired;
use crate::model::observed::Observed;
use crate::model::volumes::DRIVER;
use crate::model::volumes::snapshots::of_guest;

pub(crate) const GROUP: &str = "snapshot.storage.k8s.io";

pub(crate) fn are_requested(desired: &Desired) -> bool {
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
