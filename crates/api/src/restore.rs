//! `spec.restore` and `status.restore` of a GuestCluster.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::BackupLocation;
use crate::spec::schema::OBJECT_NAME;

/// The port on which a restore's Pod serves the snapshot.
pub const SNAPSHOT_PORT: u16 = 8443;
/// The port that a restore's Pod opens once the snapshot is verified.
pub const READY_PORT: u16 = 8444;
/// The port that a restore's Service gets once the old control plane is off. It leads to
/// [`SNAPSHOT_PORT`], and the first machine starts no control plane until it answers.
pub const GATE_PORT: u16 = 8445;
/// How a Pod's error starts if the surviving member's etcd cannot be reached.
pub const NO_ANSWER: &str = "the surviving member does not answer";
/// Key in a restore's Secret: the digests of the guest's keys, by Secret name and data key.
pub const KEY_DIGESTS: &str = "key-digests.json";

/// A request to replace the guest's etcd data and control-plane machines.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[x_kube(validation = Rule::new("has(self.location) != has(self.machine)")
    .message("a restore needs exactly one of location and machine"))]
#[x_kube(validation = Rule::new("!has(self.volumes) || !self.volumes || has(self.location)")
    .message("volumes can be restored only from a backup: set location, or remove volumes"))]
#[serde(rename_all = "camelCase")]
pub struct RestoreRequest {
    /// The restore runs once, and only if this is higher than `status.restore.request.id`.
    #[schemars(range(min = 1, max = 999_999))]
    pub id: u32,
    /// `metadata.uid` of this GuestCluster. Required if the guest has machines, so that a copied
    /// or recreated manifest cannot overwrite it.
    #[serde(
        default,
        rename = "clusterUID",
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(length(max = 63))]
    pub cluster_uid: Option<String>,
    /// The backup, as in `status.location` of a GuestClusterBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<BackupLocation>,
    /// Expected SHA-256 of the backup file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), pattern("^[0-9a-f]{64}$"))]
    pub sha256: Option<String>,
    /// After quorum loss: the surviving control-plane machine to take the data from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), pattern(OBJECT_NAME))]
    pub machine: Option<String>,
    /// For a recreated GuestCluster: the highest machine ordinal in the backup. New machines are
    /// numbered above it, so that none meets a restored Node of the same name.
    #[serde(default)]
    #[schemars(range(max = 99_999))]
    pub last_ordinal: u32,
    /// A JSON merge patch that reverts the edit that came with this request. While it is set, the
    /// edit takes effect only through the restore. `restore --patch` sets it, and applies it if
    /// the restore fails or is cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32_768))]
    pub revert_patch: Option<String>,
    /// Also replace the data of the guest's volumes with the backup's snapshots. This restarts all
    /// workers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub volumes: bool,
    /// Abandon the restore: delete the new machines and start the old ones.
    #[serde(default)]
    pub cancel: bool,
}

impl RestoreRequest {
    /// Returns whether this request is to start now, after the `last` restore.
    pub fn is_due(&self, last: Option<&RestoreStatus>) -> bool {
        last.is_none_or(|last| last.phase.is_finished() && last.request.id < self.id)
    }
}

/// The state of the edit that came with a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Edit {
    /// There is none, or it is a part of the spec like any other by now.
    #[default]
    None,
    /// The restore has not begun to change the guest, or has left it as it was.
    Held,
    /// The restore is acting on it, and can still be cancelled.
    Revertible,
}

impl Edit {
    /// Returns the state of an edit that came with request `id`.
    pub fn of(id: u32, last: Option<&RestoreStatus>) -> Self {
        use RestorePhase::{
            Cancelled, Cancelling, CleaningUp, Completed, Failed, Joining, Restoring, Stopping,
            Verifying,
        };
        let Some(last) = last.filter(|last| last.request.id >= id) else {
            return Self::Held;
        };
        match last.phase {
            _ if last.request.id > id => Self::None,
            Verifying | Cancelling | Failed | Cancelled => Self::Held,
            Stopping | Restoring | Joining => Self::Revertible,
            CleaningUp | Completed => Self::None,
        }
    }
}

/// The current or last restore.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RestoreStatus {
    /// The request as it was accepted. Of later edits, only `cancel` has an effect.
    pub request: RestoreRequest,
    /// `spec.version` at that time.
    #[schemars(length(max = 20))]
    pub version: String,
    /// `Verifying`, `Stopping`, `Restoring`, `Joining`, `CleaningUp`, `Completed`, `Failed`,
    /// `Cancelling` or `Cancelled`. The `Reconciling` condition has the details.
    pub phase: RestorePhase,
    /// Why the restore failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub message: Option<String>,
    /// Machines that are stopped, and kept with their disks until the restored guest is ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 30_000), inner(length(max = 253)))]
    pub replaced_machines: Vec<String>,
    /// The machine that boots while the backup is verified. It starts its control plane once the old
    /// one is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub first_machine: Option<String>,
    /// Former first machines that are not needed, until they are deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 10), inner(length(max = 253)))]
    pub discarded_machines: Vec<String>,
    /// The volumes whose data is replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000), inner(length(max = 63)))]
    pub volumes: Vec<String>,
    /// Workers that are stopped while the volumes are replaced, and then started again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 30_000), inner(length(max = 253)))]
    pub restarted_machines: Vec<String>,
    /// The old control plane had quorum, so it is started again if the new one fails to bootstrap.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub can_roll_back: bool,
    /// UID of the surviving member's VMI, if it is restarted because its etcd does not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub restarted_instance: Option<String>,
    /// A surviving member's snapshot, kept until a restore completes or etcd regains quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved_snapshot: Option<SavedSnapshot>,
    /// `metadata.uid` of the GuestCluster that accepted the request. A recreated one counts IDs from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub accepted_by: Option<String>,
    /// Each pool's highest ordinal when the old control plane was stopped. Later machines belong to
    /// the restored guest.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_ordinals: BTreeMap<String, u32>,
}

impl RestoreStatus {
    /// Returns the saved snapshot if it is this request's source.
    pub fn saved_source(&self) -> Option<&SavedSnapshot> {
        let machine = self.request.machine.as_ref()?;
        self.saved_snapshot
            .as_ref()
            .filter(|saved| saved.machine == *machine)
    }

    /// Returns the ID in the names of the snapshot's Pod, Service, Secret and PVC.
    pub fn snapshot_id(&self) -> u32 {
        self.saved_source()
            .map_or(self.request.id, |saved| saved.id)
    }
}

/// A snapshot that cannot be taken again, because its member has been stopped.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
pub struct SavedSnapshot {
    /// The request that took it.
    pub id: u32,
    /// The member's machine.
    #[schemars(length(max = 253))]
    pub machine: String,
}

/// Phase of a restore.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum RestorePhase {
    /// The snapshot is being fetched and checked. The guest is untouched.
    #[default]
    Verifying,
    /// The old control plane is being stopped.
    Stopping,
    /// A new machine is starting from the snapshot.
    Restoring,
    /// The API serves the restored data, and the other machines are joining.
    Joining,
    /// The guest is ready, and the old machines are being deleted.
    CleaningUp,
    /// The restore is done.
    Completed,
    /// The request was refused or rolled back. The guest has its old machines and data.
    Failed,
    /// The new machines are being deleted and the old ones started.
    Cancelling,
    /// The restore was abandoned.
    Cancelled,
}

impl RestorePhase {
    /// Returns whether the restore has ended.
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Cancelled)
    }

    /// Returns whether the snapshot may still be needed.
    pub const fn needs_snapshot(self) -> bool {
        matches!(self, Self::Verifying | Self::Stopping | Self::Restoring)
    }

    /// Returns whether the restore can be cancelled.
    pub const fn is_cancellable(self) -> bool {
        self.needs_snapshot() || matches!(self, Self::Joining)
    }
}

/// The argument of a restore's Pod: where the snapshot is, and what a backup must match.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotTask {
    /// The request.
    pub request: RestoreRequest,
    /// Client URL of the surviving etcd member.
    pub member_url: Option<String>,
    /// The member sends its database instead.
    #[serde(default)]
    pub from_disk: bool,
    /// Kubernetes version of the new machines.
    pub version: String,
    /// Spec fields that the data depends on, by path.
    pub spec: BTreeMap<String, String>,
    /// The highest ordinal that each pool has used.
    pub last_ordinals: BTreeMap<String, u32>,
}
