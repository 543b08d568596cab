//! Observed VolumeSnapshots.

use serde_json::Value;

use super::CsiState;
use crate::model::observed::Meta;

/// Advice for an infrastructure cluster that does not serve the snapshot API.
pub(crate) const NOT_SERVED: &str = "the infrastructure cluster does not serve VolumeSnapshots: ask an \
     administrator to install the snapshot controller and a default VolumeSnapshotClass";

/// A VolumeSnapshot of the infrastructure cluster.
#[derive(Clone, Debug, Default, PartialEq)]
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
