//! `spec.backup` of a GuestCluster: when backups are taken, and where they are stored.

#![allow(
    dead_code,
    reason = "`KubeSchema` copies BackupPolicy, and with `serde(remote)` nothing reads the copy"
)]

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::names;
use crate::spec::schema::{OBJECT_NAME, is_default};

/// No segment starts with a dot, so the path cannot leave its root.
const RELATIVE_PATH: &str = "^[A-Za-z0-9_][-A-Za-z0-9_.]*(/[A-Za-z0-9_][-A-Za-z0-9_.]*)*/?$";
pub(crate) const CRON_RULE: &str = "self.matches('^(@(yearly|annually|monthly|weekly|daily|midnight|hourly)|[-0-9A-Za-z*?,/]+( +[-0-9A-Za-z*?,/]+){4})$')";
pub(crate) const CRON_MESSAGE: &str =
    "write five cron fields, such as '0 3 * * *', or a macro such as @daily";

/// Why a policy with only one of its two fields for storage is refused.
pub const KEY_MESSAGE: &str =
    "set both destination and keySecret, or neither for a PVC and a key that the operator creates";

/// Backups of a guest's etcd, CAs and spec.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[x_kube(validation = Rule::new("has(self.destination) == has(self.keySecret)").message(KEY_MESSAGE))]
#[serde(rename_all = "camelCase", remote = "Self")]
#[schemars(!remote, rename = "BackupPolicy")]
pub struct BackupPolicy {
    /// Set to false to have no backups. Those that exist stay. Default: true, except under the
    /// profile `Lab` without a `destination`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Where new backups are stored: exactly one of `pvc` and `s3`. Default: the PVC
    /// `<cluster>.backups`, which is deleted with the guest unless it has a manual backup.
    #[serde(default, skip_serializing_if = "is_default")]
    pub destination: Destination,
    /// Secret with the output of `age-keygen` under the key `identity`, labelled
    /// `guestcluster.dev/backup-storage=true`. Keep a copy outside the cluster. Required with
    /// `destination`.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(length(max = 253), pattern(OBJECT_NAME))]
    pub key_secret: String,
    /// When to take backups, in CronJob syntax and UTC. Default: `0 3 * * *`, or with `destination`
    /// `0 */6 * * *`.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(length(max = 100))]
    #[x_kube(validation = Rule::new(CRON_RULE).message(CRON_MESSAGE))]
    pub schedule: String,
    /// When to restore the newest backup into a scratch etcd, in CronJob syntax and UTC. Default:
    /// `30 3 * * 0`, or with `destination` `30 0 * * *`.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(length(max = 100))]
    #[x_kube(validation = Rule::new(CRON_RULE).message(CRON_MESSAGE))]
    pub rehearsal_schedule: String,
    /// Number of scheduled backups to keep. The newest that passed a rehearsal is always kept.
    /// Default: 7, or with `destination` 12.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(range(min = 1, max = 200))]
    pub keep: u32,
    /// Stop scheduled backups and retention. Other backups and rehearsals still run.
    #[serde(default)]
    pub suspend: bool,
    /// Start a Kubernetes upgrade only after a new backup has completed or, without `destination`, failed.
    #[serde(default = "default_before_upgrade")]
    pub before_upgrade: bool,
    /// Also snapshot the guest's PersistentVolumes. The snapshots are crash-consistent, and stay on
    /// the infrastructure cluster's storage. Default: true if that storage has a default
    /// VolumeSnapshotClass, but false for a guest with `destination` and without `status.defaults`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_snapshots: Option<bool>,
}

impl Serialize for BackupPolicy {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

/// Sets the defaults that depend on the destination, which a CRD cannot.
impl<'de> Deserialize<'de> for BackupPolicy {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        fn or<T: Default + PartialEq>(value: T, default: T) -> T {
            if is_default(&value) { default } else { value }
        }
        let own = Self::deserialize(deserializer)?;
        let defaults = Self::with_defaults(own.destination.clone());
        Ok(Self {
            schedule: or(own.schedule, defaults.schedule),
            rehearsal_schedule: or(own.rehearsal_schedule, defaults.rehearsal_schedule),
            keep: or(own.keep, defaults.keep),
            ..own
        })
    }
}

impl BackupPolicy {
    /// Returns the policy that sets no other field.
    pub fn with_defaults(destination: Destination) -> Self {
        let (schedule, rehearsals, keep) = if is_default(&destination) {
            ("0 3 * * *", "30 3 * * 0", 7)
        } else {
            ("0 */6 * * *", "30 0 * * *", 12)
        };
        Self {
            enabled: None,
            destination,
            key_secret: String::new(),
            schedule: schedule.to_owned(),
            rehearsal_schedule: rehearsals.to_owned(),
            keep,
            suspend: false,
            before_upgrade: default_before_upgrade(),
            volume_snapshots: None,
        }
    }

    /// Returns whether the operator provides the PVC and the key.
    pub fn is_built_in(&self) -> bool {
        is_default(&self.destination)
    }

    /// Returns where the backups of this guest go, without a file.
    pub fn location(&self, cluster: &str) -> BackupLocation {
        if self.is_built_in() {
            return BackupLocation::built_in(cluster);
        }
        BackupLocation {
            destination: self.destination.clone(),
            key_secret: self.key_secret.clone(),
            file: String::new(),
        }
    }
}

const fn default_before_upgrade() -> bool {
    true
}

/// Where backups are stored.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[x_kube(validation = Rule::new("has(self.pvc) != has(self.s3)")
    .message("a destination needs exactly one of pvc and s3"))]
pub struct Destination {
    /// A PVC in the guest's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pvc: Option<PvcDestination>,
    /// An S3-compatible bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Destination>,
}

/// A PVC that holds backups.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PvcDestination {
    /// Name of a filesystem PVC labelled `guestcluster.dev/backup-storage=true`.
    #[schemars(length(max = 253), pattern(OBJECT_NAME))]
    pub claim_name: String,
}

/// An S3-compatible bucket that holds backups.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct S3Destination {
    /// URL of the service without the bucket, such as `https://s3.eu-west-1.amazonaws.com`.
    #[schemars(length(max = 300), pattern(r"^https?://[-A-Za-z0-9.:\[\]]+/?$"))]
    pub endpoint: String,
    /// Name of an existing bucket.
    #[schemars(
        length(min = 3, max = 63),
        pattern("^[a-z0-9]([-a-z0-9._]*[a-z0-9])?$")
    )]
    pub bucket: String,
    /// Path in the bucket under which backups are stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), pattern(RELATIVE_PATH))]
    pub prefix: Option<String>,
    /// Region for request signatures.
    #[serde(default = "default_region")]
    #[schemars(length(max = 63), pattern("^[-A-Za-z0-9_]+$"))]
    pub region: String,
    /// Put the bucket in the hostname instead of the path.
    #[serde(default)]
    pub virtual_hosted_style: bool,
    /// Secret with `accessKeyId`, `secretKey` and, for a private CA, `ca.crt`, labelled
    /// `guestcluster.dev/backup-storage=true`.
    #[schemars(length(max = 253), pattern(OBJECT_NAME))]
    pub credentials_secret: String,
}

fn default_region() -> String {
    "us-east-1".to_owned()
}

/// A backup file and the key that opens it.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BackupLocation {
    /// The PVC or bucket.
    pub destination: Destination,
    /// Secret with the age identity.
    #[schemars(length(max = 253), pattern(OBJECT_NAME))]
    pub key_secret: String,
    /// Path of the file, relative to the PVC's root or the S3 prefix.
    #[schemars(length(max = 500), pattern(RELATIVE_PATH))]
    pub file: String,
}

impl BackupLocation {
    /// Returns the PVC and the key that the operator provides, without a file.
    pub fn built_in(cluster: &str) -> Self {
        let name = names::backup_storage(cluster);
        Self {
            key_secret: name.clone(),
            destination: Destination {
                pvc: Some(PvcDestination { claim_name: name }),
                s3: None,
            },
            file: String::new(),
        }
    }
}
