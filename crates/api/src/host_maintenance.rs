//! The `HostMaintenance` CRD, which drains guest machines from a host.

#![allow(
    clippy::duplicated_attributes,
    reason = "several printer columns have the same type"
)]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::conditions::documented;

/// Drains guest machines from a host and keeps it cordoned until this object is deleted.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "guestcluster.dev",
    version = "v1alpha1",
    kind = "HostMaintenance",
    plural = "hostmaintenances",
    shortname = "hm",
    category = "guestcluster-all",
    status = "HostMaintenanceStatus",
    derive = "PartialEq",
    doc = "Drains guest machines from a host and keeps it cordoned until this object is deleted.",
    printcolumn(name = "Host", type_ = "string", json_path = ".spec.nodeName"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Progress", type_ = "string", json_path = ".status.summary"),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(
        name = "Foreign",
        type_ = "integer",
        json_path = ".status.foreign",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct HostMaintenanceSpec {
    /// Name of the Node to drain. Immutable.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("self == oldSelf")
        .message("nodeName is immutable: delete this HostMaintenance and create one for the other host"))]
    #[schemars(transform = crate::rules::object_name)]
    pub node_name: String,

    /// Free-form description of the maintenance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub reason: Option<String>,

    /// Time (RFC 3339) by which the drain should finish. After it, the `Overdue` condition is True;
    /// nothing is forced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = crate::rules::time)]
    pub deadline: Option<Time>,

    /// Seconds after which machines are restarted elsewhere without a Node drain, despite
    /// PodDisruptionBudgets, a paused guest or an unreachable guest API. etcd quorum and
    /// `capacityPolicy` still apply. Counted from `status.forceTimerStart`. Default: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 31_536_000))]
    pub force_after_seconds: Option<i32>,

    /// Start no further evictions. Machines still on the host return to service, and the host stays
    /// cordoned.
    #[serde(default)]
    pub paused: bool,

    /// What to do if a machine fits on no other host. `Enforce`: do not start the drain. `Warn`:
    /// evict it only if it is a control-plane machine and etcd keeps quorum without it. `Ignore`:
    /// evict it and leave it pending until a host has capacity.
    #[serde(default)]
    pub capacity_policy: CapacityPolicy,
}

/// What a drain does if a machine fits on no other host.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum CapacityPolicy {
    /// Do not start the drain.
    #[default]
    Enforce,
    /// Evict it only if it is a control-plane machine and etcd keeps quorum without it.
    Warn,
    /// Evict it and leave it pending.
    Ignore,
}

/// Observed state of the HostMaintenance.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::limits::status)]
pub struct HostMaintenanceStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// `Pending`, `Blocked` (the drain cannot start), `Draining`, `Paused` or `Done` (no guest
    /// machines remain on the host).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<MaintenancePhase>,
    /// Conditions `Ready`, `Reconciling`, `Stalled` and `Overdue`.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".to_string()]))]
    pub conditions: Vec<Condition>,
    /// Progress, such as `3/7 moved`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// Guest machines that have been on the host since the maintenance started.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["namespace".to_string(), "name".to_string()]))]
    pub machines: Vec<MaintenanceMachine>,
    /// Number of VMs on the host that belong to no guest cluster. The operator does not evict them.
    #[serde(default)]
    pub foreign: i32,
    /// When the drain started or resumed, or when `forceAfterSeconds` was added if that is later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub force_timer_start: Option<Time>,
    /// `forceAfterSeconds` has elapsed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forced: bool,
}

/// Phase of the drain: `Pending`, `Blocked` (it cannot start), `Draining`, `Paused` or `Done`.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum MaintenancePhase {
    /// The drain has not started.
    Pending,
    /// The drain cannot start. The conditions say why.
    Blocked,
    /// Machines are being evicted.
    Draining,
    /// `spec.paused` is true.
    Paused,
    /// No guest machines remain on the host.
    Done,
}

/// A guest machine affected by the drain.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceMachine {
    /// Namespace of the GuestCluster.
    pub namespace: String,
    /// Name of the GuestCluster.
    pub guest: String,
    /// Name of the machine.
    pub name: String,
    /// `control-plane` or `worker`.
    pub role: String,
    /// Eviction state: `Waiting` (queued), `Leaving` (being evicted), `Stuck` (blocked; see
    /// `message`), `Starting` (evicted, not running yet), `NoHost` (evicted, unschedulable),
    /// `Moved` or `Gone` (deleted).
    pub state: MaintenanceState,
    /// Host that the machine now runs on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// What the eviction is waiting for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// Eviction state of a machine.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum MaintenanceState {
    /// Queued behind other machines.
    Waiting,
    /// Being drained or stopped.
    Leaving,
    /// Blocked; needs manual intervention.
    Stuck,
    /// Evicted, but not running yet.
    Starting,
    /// Evicted, but unschedulable.
    NoHost,
    /// Running on another host, with nothing left on this one.
    Moved,
    /// Deleted.
    Gone,
}

impl MaintenanceState {
    /// Returns true if the machine is still on the host.
    pub const fn is_on_host(self) -> bool {
        matches!(self, Self::Waiting | Self::Leaving | Self::Stuck)
    }
}

documented! {
    /// Condition types of a HostMaintenance.
    MaintenanceCondition;
    /// No guest machines remain on the host.
    Ready,
    /// The drain is pending or in progress.
    Reconciling,
    /// Progress needs manual intervention.
    Stalled,
    /// The deadline has passed and the drain is not done.
    Overdue,
}

documented! {
    /// Condition reasons of a HostMaintenance.
    MaintenanceReason;
    /// The host is drained.
    Emptied,
    /// The host is drained, but some evicted machines are unschedulable.
    EmptiedWithoutHome,
    /// Machines are being evicted.
    Draining,
    /// All remaining evictions need manual intervention.
    MachinesStuck,
    /// The Node in `spec.nodeName` does not exist.
    HostNotFound,
    /// An older HostMaintenance targets the same host.
    HostTaken,
    /// Some machines fit on no other host.
    CapacityShort,
    /// It is not yet known whether all machines fit elsewhere.
    CapacityUnknown,
    /// `spec.paused` is true.
    PausedByUser,
    /// No work is pending.
    Settled,
    /// No deadline has been missed.
    InTime,
    /// The deadline has passed.
    DeadlinePassed,
}
