//! Cluster API: `cluster.x-k8s.io/v1beta2`, served since v1.11.

use kube::CustomResource;
use serde::{Deserialize, Serialize};

/// Spec of a Cluster.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "cluster.x-k8s.io",
    version = "v1beta2",
    kind = "Cluster",
    plural = "clusters",
    namespaced,
    status = "ClusterStatus",
    schema = "disabled",
    derive = "PartialEq",
    derive = "Default"
)]
#[serde(rename_all = "camelCase")]
pub struct ClusterSpec {
    /// Pauses reconciliation of the cluster and its objects.
    #[serde(default)]
    pub paused: bool,
    /// The InfraCluster.
    #[serde(default)]
    pub infrastructure_ref: ContractReference,
    /// The workload cluster's networks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_network: Option<ClusterNetwork>,
}

/// Part of a Cluster's network settings.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterNetwork {
    /// The Pod network.
    #[serde(default)]
    pub pods: NetworkRanges,
}

/// The CIDRs of a network.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NetworkRanges {
    /// CIDRs. The first has the primary IP family.
    #[serde(default)]
    pub cidr_blocks: Vec<String>,
}

/// A reference to a provider object in the same namespace.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ContractReference {
    /// Group, without a version.
    #[serde(default)]
    pub api_group: String,
    /// Kind.
    #[serde(default)]
    pub kind: String,
    /// Name.
    #[serde(default)]
    pub name: String,
}

/// Status of a Cluster.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ClusterStatus {
    /// Initialization milestones, which are never reset.
    #[serde(default)]
    pub initialization: ClusterInitialization,
}

/// Milestones of a Cluster.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ClusterInitialization {
    /// The infrastructure provider has reported ready.
    #[serde(default)]
    pub infrastructure_provisioned: bool,
    /// The control plane has responded at least once.
    #[serde(default)]
    pub control_plane_initialized: bool,
}

/// Spec of a Machine.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "cluster.x-k8s.io",
    version = "v1beta2",
    kind = "Machine",
    plural = "machines",
    namespaced,
    status = "MachineStatus",
    schema = "disabled",
    derive = "PartialEq",
    derive = "Default"
)]
#[serde(rename_all = "camelCase")]
pub struct MachineSpec {
    /// Name of its Cluster.
    #[serde(default)]
    pub cluster_name: String,
    /// Source of the user-data.
    #[serde(default)]
    pub bootstrap: Bootstrap,
    /// The InfraMachine.
    #[serde(default)]
    pub infrastructure_ref: ContractReference,
    /// The zone to run in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_domain: Option<String>,
    /// Deletion settings.
    #[serde(default)]
    pub deletion: MachineDeletion,
}

/// Bootstrap settings of a Machine.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Bootstrap {
    /// Name of the user-data Secret, once it exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_secret_name: Option<String>,
}

/// Deletion settings of a Machine.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MachineDeletion {
    /// Drain timeout. Zero or absent means no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_drain_timeout_seconds: Option<i32>,
}

/// Status of a Machine.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MachineStatus {
    /// The guest Node, once it has registered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_ref: Option<NodeReference>,
}

/// A Node of the guest.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeReference {
    /// Name.
    #[serde(default)]
    pub name: String,
}
