//! The `GuestClusterBackup` CRD.

#![allow(
    clippy::duplicated_attributes,
    reason = "several printer columns have the same type"
)]

mod policy;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema, ResourceExt as _};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::spec::schema::{OBJECT_NAME, is_default};
pub use policy::{
    BackupLocation, BackupPolicy, Destination, KEY_MESSAGE, PvcDestination, S3Destination,
};
pub(crate) use policy::{CRON_MESSAGE, CRON_RULE};

/// Key of the age identity in the key Secret.
pub const IDENTITY_KEY: &str = "identity";
/// Key of the access key ID in the S3 Secret.
pub const ACCESS_KEY_ID: &str = "accessKeyId";
/// Key of the secret access key in the S3 Secret.
pub const SECRET_KEY: &str = "secretKey";
/// Key of the optional CA bundle in the S3 Secret.
pub const CA_KEY: &str = "ca.crt";
/// How a Pod's error starts if the fault is in the file itself.
pub const DAMAGED: &str = "the backup is damaged";
/// The condition that says whether a GuestClusterBackup stored a new file.
pub const TAKEN: &str = "Taken";
/// Annotation on a completed GuestClusterBackup: its file. Unlike status, Velero restores it.
pub const FILE_ANNOTATION: &str = "guestcluster.dev/file";
/// The label that Velero gives the objects that it restores.
pub const VELERO_RESTORE: &str = "velero.io/restore-name";
/// Suffix of every backup file.
pub const FILE_SUFFIX: &str = ".tar.gz.age";

/// Mount paths in the Pods that read and write backups.
pub mod mounts {
    /// The key Secret.
    pub const KEY: &str = "/backup/key";
    /// The PVC, or the S3 Secret.
    pub const DESTINATION: &str = "/backup/destination";
    /// The etcd client certificate and `resources.json`, which may be gzipped.
    pub const INPUT: &str = "/backup/input";
    /// Scratch space of a rehearsal.
    pub const SCRATCH: &str = "/scratch";
}

/// One backup of a guest cluster.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "guestcluster.dev",
    version = "v1alpha1",
    kind = "GuestClusterBackup",
    plural = "guestclusterbackups",
    shortname = "gcb",
    category = "guestcluster-all",
    namespaced,
    status = "GuestClusterBackupStatus",
    derive = "PartialEq",
    doc = "One backup of a guest cluster. Its file outlives this object.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Version", type_ = "string", json_path = ".status.kubernetesVersion"),
    printcolumn(name = "Bytes", type_ = "integer", json_path = ".status.result.size"),
    printcolumn(name = "Rehearsal Passed", type_ = "boolean", json_path = ".status.rehearsal.passed"),
    printcolumn(name = "Taken", type_ = "string", json_path = ".status.conditions[?(@.type==\"Taken\")].status"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 100")
        .message("the name is used in a file name: it must have at most 100 characters"),
)]
#[x_kube(validation = Rule::new("self.clusterName == oldSelf.clusterName && has(self.machine) == has(oldSelf.machine) && (!has(self.machine) || self.machine == oldSelf.machine)")
    .message("clusterName and machine are immutable: create another backup"))]
#[serde(rename_all = "camelCase")]
pub struct GuestClusterBackupSpec {
    /// The GuestCluster in this namespace. Its `spec.backup` gives the destination and key. Immutable.
    #[schemars(length(max = 30), pattern("^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster_name: String,
    /// Take the snapshot from this control-plane machine, even if etcd has lost quorum. Default:
    /// any healthy member. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), pattern(OBJECT_NAME))]
    pub machine: Option<String>,
    /// Delete the backup's file, and then this object.
    #[serde(default)]
    pub expire: bool,
}

/// Observed state of the GuestClusterBackup.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::limits::status)]
pub struct GuestClusterBackupStatus {
    /// The `metadata.generation` that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// `Pending`, `Running`, `Completed` or `Failed`.
    #[serde(default)]
    pub phase: BackupPhase,
    /// `Taken` is set when the backup ends. It is True with the reason `Stored`, or False with
    /// `BackupFailed` or `EarlierFileFound`. `Reconciling` is set until then, and `Stalled` after a
    /// failure.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".to_string()]))]
    pub conditions: Vec<Condition>,
    /// Why the backup is waiting, has failed or cannot be deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub message: Option<String>,
    /// `schedule`, `upgrade` or `manual`. Retention deletes only scheduled backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub trigger: Option<String>,
    /// Where the backup is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<BackupLocation>,
    /// UID of the guest, which distinguishes guests with the same name.
    #[serde(
        default,
        rename = "clusterUID",
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(length(max = 63))]
    pub cluster_uid: Option<String>,
    /// The guest's `metadata.generation` when the backup started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_generation: Option<i64>,
    /// Kubernetes version that the guest was running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub kubernetes_version: Option<String>,
    /// The operator image that took the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub image: Option<String>,
    /// When the backup started. It contains all earlier writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,
    /// When the backup completed or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,
    /// What a completed backup contains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<BackupResult>,
    /// The last rehearsal of this backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<Rehearsal>,
    /// When deleting the file last failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletion_failure_time: Option<Time>,
    /// The snapshots of the guest's volumes, with `spec.backup.volumeSnapshots`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<VolumeSnapshots>,
    /// Number of the CSI driver's volumes, if the backup takes no snapshots of them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volumes_left_out: u32,
}

/// The volume snapshots of a backup. They are taken once its file is stored.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeSnapshots {
    /// Number of volumes. Unset until the snapshots are requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<u32>,
    /// Number of snapshots that are ready to use.
    #[serde(default)]
    pub ready: u32,
    /// Why the volumes cannot be restored. The file is not affected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Phase of a backup.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BackupPhase {
    /// The backup has not started.
    #[default]
    Pending,
    /// The snapshot is being stored.
    Running,
    /// The file is stored.
    Completed,
    /// The backup failed. The message says why.
    Failed,
}

/// What a completed backup contains.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BackupResult {
    /// SHA-256 of the encrypted file.
    #[schemars(length(max = 64))]
    pub sha256: String,
    /// Size of the encrypted file in bytes.
    pub size: i64,
    /// Size of the etcd snapshot in bytes.
    pub snapshot_size: i64,
    /// etcd's revision just before the snapshot.
    pub revision: i64,
    /// Version of the etcd member.
    #[schemars(length(max = 32))]
    pub etcd_version: String,
    /// The machine that served the snapshot.
    #[schemars(length(max = 253))]
    pub machine: String,
}

/// The file that a new GuestClusterBackup describes, instead of taking a backup.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub enum Earlier {
    /// The one in its [`FILE_ANNOTATION`].
    Named(String),
    /// The newest with its name, if any: Velero saved the object before it had that annotation.
    Newest,
}

impl GuestClusterBackup {
    /// Returns the file that this object stands for, if it was restored and not just applied again.
    pub fn earlier(&self) -> Option<Earlier> {
        let Some(file) = self.annotations().get(FILE_ANNOTATION) else {
            let is_restored = self.labels().contains_key(VELERO_RESTORE);
            return is_restored.then_some(Earlier::Newest);
        };
        // A copy under another name is a new backup, and a tenant must not reach another guest's file.
        let dir = format!("{}/{}", self.namespace()?, self.spec.cluster_name);
        let is_own = split_file(file) == Some((&dir, &self.name_any()));
        is_own.then(|| Earlier::Named(file.clone()))
    }
}

/// Splits `DIR/TIME-NAME.tar.gz.age` into the directory and the backup's name.
pub fn split_file(file: &str) -> Option<(&str, &str)> {
    let (dir, name) = file.strip_suffix(FILE_SUFFIX)?.rsplit_once('/')?;
    Some((dir, name.split_once('-')?.1))
}

/// What a backup Pod adds to its [`BackupResult`] if it describes an [`Earlier`] file.
#[derive(Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct EarlierFile {
    /// Its path.
    pub file: String,
    /// When that backup started.
    pub start_time: Time,
    /// The version that the guest was running.
    pub kubernetes_version: String,
    /// The guest's UID.
    #[serde(rename = "clusterUID")]
    pub cluster_uid: Option<String>,
}

/// The result of restoring a backup into a scratch etcd.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
pub struct Rehearsal {
    /// When the rehearsal started.
    pub time: Time,
    /// Whether the backup was restored and read.
    pub passed: bool,
    /// Whether the file was found to be damaged. Other failures, such as an outage, leave this unchanged.
    #[serde(default)]
    pub damaged: bool,
    /// When a rehearsal of this backup last passed. Cleared if the file is damaged.
    #[serde(
        default,
        rename = "lastPassTime",
        skip_serializing_if = "Option::is_none"
    )]
    pub last_pass_time: Option<Time>,
    /// What was read, or why the rehearsal failed.
    #[schemars(length(max = 1024))]
    pub message: String,
}
