//! The GuestCluster status.

mod newer_settings;
mod revision;

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use newer_settings::NewerSettings;
pub use revision::Revision;

/// Observed state of the GuestCluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::limits::status)]
pub struct GuestClusterStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Current conditions. `Ready` summarizes the others.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".to_string()]))]
    pub conditions: Vec<Condition>,
    /// UID of the earlier GuestCluster whose machines this one took back. The label
    /// `guestcluster.dev/cluster-uid` keeps this value.
    #[serde(
        default,
        rename = "originalUID",
        skip_serializing_if = "Option::is_none"
    )]
    pub original_uid: Option<String>,
    /// Set if the guest started empty with the CAs of an earlier one. Its backups have this
    /// `status.clusterUID`, so that they displace none of the earlier guest's.
    #[serde(
        default,
        rename = "historyUID",
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(length(max = 63))]
    pub history_uid: Option<String>,
    /// `host:port` of the guest's API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// Lowest Kubernetes version that a control-plane machine runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// True once the first API server has responded. Only a restore resets it.
    #[serde(default)]
    pub initialised: bool,
    /// The class revision and the effective spec that the guest runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<Box<crate::class::AppliedClass>>,
    /// The spec that the guest runs, once it has been initialised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Box<Revision>>,
    /// With `spec.backup`: when the newest completed backup started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<Time>,
    /// The current or last restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<crate::restore::RestoreStatus>,
    /// Digest of the effective spec, without the edit of a restore that has not completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec_digest: Option<String>,
    /// For a hibernated guest: when it must run again, so that its certificates are renewed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resume_by: Option<Time>,
    /// How many of the operator's writes keep failing. The Reconciling condition quotes the errors.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub rejected_writes: u32,
    /// The credentials in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<CredentialsStatus>,
    /// Whom the guest may accept. Present once it has had an identity provider or group bindings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessStatus>,
    /// Status of the control plane.
    #[serde(default)]
    pub control_plane: ControlPlaneStatus,
    /// Status of each worker pool.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_string()]))]
    pub workers: Vec<PoolStatus>,
    /// The measured MTUs, if `spec.network.mtu.verify` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<MtuStatus>,
    /// Result of the N+1 analysis.
    #[serde(default, skip_serializing_if = "CapacityStatus::is_empty")]
    pub capacity: CapacityStatus,
    /// `ready/desired` workers across all pools.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workers_summary: Option<String>,
    /// Maps template hashes in use to the hash of their canonical spelling, so that an edit such as
    /// `4096Mi` to `4Gi` replaces no machine.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub template_aliases: BTreeMap<String, String>,
    /// The values that fields take if neither the spec nor its class sets them, as `PATH=VALUE`. They
    /// are recorded before the first machine. A guest from release 0.3.0 or from Cluster API has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub defaults: Vec<String>,
    /// The default images of flannel, the policy engine and the CSI driver as of the guest's last
    /// rollout. A component that is not listed has its first default.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub default_images: BTreeMap<String, String>,
    /// The fields in use that an older operator may not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newer_settings: Option<Box<NewerSettings>>,
    /// Managed objects that have matched the spec, and are therefore repaired when they drift.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub enforced: Vec<String>,
    /// State of each add-on. A removed add-on is listed until its objects are pruned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addons: Vec<AddonStatus>,
    /// `spec.addons.kubeProxy` is false, but the guest still has the DaemonSet, so it can be true again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_kube_proxy: bool,
    /// The node images that the operator has baked and keeps for this guest, one for each version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub node_images: Vec<NodeImageStatus>,
    /// The baked image that the guest moves to, once every pool can clone it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_node_image: Option<Box<NodeImageStatus>>,
    /// Written by releases up to 0.3.0, and removed once `revision` is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned_release: Option<String>,
    /// When the oldest baked image that a machine runs was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_image_time: Option<Time>,
    /// Why bridged machines no longer live-migrate. A later `spec.rolloutAfter` clears it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address_change: Option<AddressChange>,
}

/// A live migration in which the network did not keep a bridged machine's address.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressChange {
    /// The machine.
    pub machine: String,
    /// The address that it booted with.
    pub from: String,
    /// The address of the target Pod.
    pub to: String,
    /// When the operator saw it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
}

/// A node image that the operator has baked.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeImageStatus {
    /// Kubernetes version.
    pub version: String,
    /// Namespace of its DataVolume.
    pub namespace: String,
    /// Name of its DataVolume. It ends in the Unix time at which the base disk was requested.
    pub name: String,
    /// Its size, which is the smallest size of a root disk.
    pub size: String,
    /// The requested StorageClass, access mode and volume mode, separated by `/`.
    pub storage: String,
    /// The base disk, the operating system, and the URL and digest of each download.
    #[serde(default)]
    pub contents: BTreeMap<String, String>,
}

/// The credentials in use.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct CredentialsStatus {
    /// The group in the certificates of administrator kubeconfigs. A revocation changes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin_group: Option<String>,
    /// Generation of the CAs and keys that sign.
    #[serde(default)]
    pub generation: u32,
    /// During a rotation: the other generation that is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub also_trusted: Option<u32>,
    /// The last `kubeconfigGeneration` and the number of revocations, as `GENERATION/NUMBER`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revocations: Option<String>,
    /// With `controlPlane.oidc`: the PEM certificates of the trusted CAs, for users' kubeconfigs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_authority: Option<String>,
}

/// Whom a guest may accept, including those whose access is being withdrawn.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessStatus {
    /// The groups that may be bound, as `ROLE/GROUP`. Absent until the guest has responded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bindings: Option<Vec<String>>,
    /// An API server may accept the tokens of an identity provider.
    #[serde(default)]
    pub provider: bool,
}

/// The measured MTUs.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub struct MtuStatus {
    /// MTU of a machine's primary interface.
    pub machine: u16,
    /// What remains of it for Pods with VXLAN.
    pub pod: u16,
    /// The largest packet, up to `machine`, that reached the other hosts unfragmented.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<u16>,
}

/// Result of the N+1 analysis.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct CapacityStatus {
    /// Whether every machine fits elsewhere if any one host fails. Absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survives_host_loss: Option<bool>,
    /// The host whose failure would leave the most machines unschedulable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worst_host: Option<String>,
    /// Whether every machine fits elsewhere if any one zone fails. Absent if unknown, or unless
    /// `spec.capacityScope` is `Zone`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survives_zone_loss: Option<bool>,
    /// The zone whose failure would leave the most machines unschedulable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worst_zone: Option<String>,
}

impl CapacityStatus {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// State of an add-on.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
pub struct AddonStatus {
    /// Name of the add-on. The operator's own add-ons start with `builtin.`.
    pub name: String,
    /// `Ready`, `Progressing` or `Failed`.
    pub phase: AddonPhase,
    /// Why the add-on is not ready.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Digest of the spec entry that this status reflects.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub revision: String,
}

/// Phase of an add-on, from best to worst.
#[derive(
    Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord,
)]
pub enum AddonPhase {
    /// All objects are applied and available.
    Ready,
    /// Waiting for the guest.
    #[default]
    Progressing,
    /// The last sync failed, and is retried.
    Failed,
}

/// State of the control plane.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ControlPlaneStatus {
    /// Number of machines.
    #[serde(default)]
    pub replicas: i32,
    /// Number of machines with a healthy API server and a Ready Node.
    #[serde(default)]
    pub ready: i32,
    /// `ready/desired` machines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// Highest machine ordinal assigned so far. Recorded before the machine is created.
    #[serde(default)]
    pub last_ordinal: u32,
    /// Number of recent remediations. Resets after an hour without one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub repairs: u32,
    /// Time of the last remediation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_repair: Option<Time>,
    /// Earliest expiry of a control-plane machine's certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates_expire: Option<Time>,
    /// Number of etcd disks that share a storage host or zone; see the `StorageSpread` condition.
    /// Absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disks_sharing_storage: Option<i32>,
    /// Status of each machine.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_string()]))]
    pub machines: Vec<MachineStatus>,
}

/// State of a worker pool.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PoolStatus {
    /// Name of the pool.
    pub name: String,
    /// Number of machines.
    #[serde(default)]
    pub replicas: i32,
    /// Number of machines with a Ready Node.
    #[serde(default)]
    pub ready: i32,
    /// Highest machine ordinal assigned so far. Recorded before the machine is created.
    #[serde(default)]
    pub last_ordinal: u32,
    /// Number of recent remediations. Resets after an hour without one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub repairs: u32,
    /// Time of the last remediation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_repair: Option<Time>,
    /// The pool's last `drainTimeoutSeconds`, which still applies after the pool is removed from the
    /// spec.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub drain_timeout_seconds: u32,
    /// Number of machines that the pool should have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub desired_replicas: Option<u32>,
    /// The edit that shrank or removed the pool grew another, so its surplus workers go only as the
    /// new ones become ready.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_other_pools: bool,
    /// The size that autoscaling has given the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscaling: Option<crate::autoscaler::AutoscalingStatus>,
    /// Status of each machine.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_string()]))]
    pub machines: Vec<MachineStatus>,
}

/// State of one machine.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MachineStatus {
    /// Name of the machine, its VM and its Node.
    pub name: String,
    /// Host that runs the VM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The label, as `key=value`, of the hosts that a required spread has assigned it to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_domain: Option<String>,
    /// Static addresses on secondary networks, by network name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub addresses: BTreeMap<String, String>,
    /// Kubelet version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// etcd member ID, in hexadecimal as etcdctl prints it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd_member: Option<String>,
    /// UID of the machine's first VMI. Used to detect a restart during bootstrap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot_instance: Option<String>,
    /// UID of its latest VMI, once it has restarted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    /// A user has asked for its replacement. If that is cancelled, this stays until the new machine is gone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replacement_requested: bool,
    /// Lifecycle phase: `Wanted` (name reserved), `Creating`, `Booting`, `Joined`, `Ready`,
    /// `Unhealthy`, `Stopped`, `Failed` or `Leaving`.
    pub phase: String,
    /// Why the machine is being removed: `Lost`, `Unhealthy`, `Outdated`, `Displaced` or `Surplus`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaving: Option<String>,
    /// The progress of its eviction from its host, or why it cannot be evicted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eviction: Option<MachineEviction>,
    /// When its eviction began to wait for other workers, which it does for at most 10 minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eviction_held_since: Option<Time>,
    /// Node settings that did not take effect, such as failed `postKubeadmCommands`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap_warning: Option<String>,
    /// When the machine became unhealthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unhealthy_since: Option<Time>,
    /// A PVC of the guest, as `namespace/name`, that is bound to a local PV on this machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_claim: Option<String>,
    /// UID of the VMI in which a machine with such a PVC became unhealthy. A repair restarts that one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_instance: Option<String>,
    /// Digest of `certSANs` and `certificateValidityPeriod` when this control-plane machine was
    /// first seen. An edit of either replaces the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_settings: Option<String>,
}

/// The eviction of a machine.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
pub struct MachineEviction {
    /// It does not start until the problem in `message` is fixed.
    #[serde(default)]
    pub blocked: bool,
    /// What it waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

#[allow(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
const fn is_zero(number: &u32) -> bool {
    *number == 0
}
