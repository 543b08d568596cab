//! The phase of a restore, and its observed snapshot server.

use guestcluster_api::restore::RestorePhase;
use guestcluster_api::status::GuestClusterStatus;
use k8s_openapi::jiff::Timestamp;

use super::desired::Desired;

/// Returns the phase of the current or last restore.
pub fn phase(status: &GuestClusterStatus) -> Option<RestorePhase> {
    status.restore.as_ref().map(|restore| restore.phase)
}

/// Returns whether one control plane is being stopped to make way for another.
pub fn is_switching(status: &GuestClusterStatus) -> bool {
    matches!(
        phase(status),
        Some(RestorePhase::Stopping | RestorePhase::Cancelling)
    )
}

/// Returns whether the restored guest's machines are being created.
pub(crate) fn is_rebuilding(status: &GuestClusterStatus) -> bool {
    matches!(
        phase(status),
        Some(RestorePhase::Restoring | RestorePhase::Joining)
    )
}

/// Returns the restore command for messages.
pub(crate) fn command(desired: &Desired) -> String {
    format!(
        "`kubectl guestcluster restore {} -n {}`",
        desired.identity.name, desired.identity.namespace
    )
}

/// The observed state of the Pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotServer {
    /// There is no Pod.
    Absent,
    /// There is no Pod, and none may be created, for this reason.
    Refused(String),
    /// The Pod is not ready, with the scheduler's or kubelet's message if there is one.
    Starting(Option<String>),
    /// The snapshot is verified and can be downloaded.
    Ready,
    /// The Pod has terminated.
    Failed {
        /// UID of the Pod.
        uid: String,
        /// When it was created.
        created: Timestamp,
        /// Its termination message.
        message: String,
    },
}
