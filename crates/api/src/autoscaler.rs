//! Autoscaling: a pool's range, and the two kinds through which the Cluster Autoscaler resizes it.
//!
//! MachineSet and Machine have the fields that its `clusterapi` provider reads.

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The annotation with which the autoscaler marks a Machine for removal.
pub const DELETE_MACHINE: &str = "guestcluster.dev/delete-machine";

/// Lets the Cluster Autoscaler resize a pool.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Autoscaling {
    /// Largest number of machines. `replicas` is the smallest.
    #[schemars(range(min = 1, max = 500))]
    pub max_replicas: i32,
    /// How long a Node must be unneeded before it is removed. Default: 600.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 86_400))]
    pub scale_down_after_seconds: Option<u32>,
}

/// The size that autoscaling has given a pool.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct AutoscalingStatus {
    /// Desired number of machines.
    pub replicas: u32,
    /// The pool's `replicas` in the spec. Without autoscaling, the size is kept until that changes.
    pub min_replicas: u32,
    /// Why the last request to grow was refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}

/// An autoscaled pool. The operator creates it, and the Cluster Autoscaler scales it.
#[derive(CustomResource, Serialize, Deserialize, JsonSchema, Clone, Debug, Default)]
#[kube(
    group = "guestcluster.dev",
    version = "v1alpha1",
    kind = "MachineSet",
    namespaced,
    status = "MachineSetStatus",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas"
    ),
    doc = "An autoscaled pool. The operator creates it, and the Cluster Autoscaler scales it.",
    printcolumn(name = "Requested", type_ = "integer", json_path = ".spec.replicas")
)]
#[serde(rename_all = "camelCase")]
pub struct MachineSetSpec {
    /// Name of the GuestCluster.
    #[schemars(length(max = 30))]
    pub cluster_name: String,
    /// Requested number of machines.
    #[serde(default)]
    #[schemars(range(max = 500))]
    pub replicas: u32,
    selector: Selector,
}

/// Selects the pool's Machines.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::limits::status)]
struct Selector {
    /// Their labels.
    match_labels: BTreeMap<String, String>,
}

/// The scale subresource needs a status. See the GuestCluster's instead.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default)]
pub struct MachineSetStatus {
    /// Not set.
    replicas: Option<u32>,
}

/// A machine of an autoscaled pool, or a request for one that was refused.
#[derive(CustomResource, Serialize, Deserialize, JsonSchema, Clone, Debug, Default)]
#[kube(
    group = "guestcluster.dev",
    version = "v1alpha1",
    kind = "Machine",
    namespaced,
    status = "MachineStatus",
    doc = "A machine of an autoscaled pool, or a request for one that was refused.",
    printcolumn(
        name = "Failure",
        type_ = "string",
        json_path = ".status.failureMessage"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct MachineSpec {
    /// Name of the GuestCluster.
    #[schemars(length(max = 30))]
    cluster_name: String,
    /// Provider ID of its Node.
    #[serde(rename = "providerID")]
    #[schemars(length(max = 300))]
    provider_id: Option<String>,
}

/// How far a machine has come.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::limits::status)]
pub struct MachineStatus {
    /// Kind and name of its Node, once it has joined.
    node_ref: Option<BTreeMap<String, String>>,
    /// Why it will not join.
    failure_message: Option<String>,
}
