//! Partial core types, which keep cluster-wide caches small.

use k8s_openapi::api::core::v1::{
    Node, NodeAddress, PersistentVolume, Pod, Service, Taint, VolumeNodeAffinity,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::Resource;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The fields of a host Node that placement needs.
#[derive(Resource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[resource(inherit = Node)]
pub struct HostNode {
    /// Metadata.
    pub metadata: ObjectMeta,
    /// Taints, schedulability and pod CIDRs.
    #[serde(default)]
    pub spec: HostNodeSpec,
    /// Allocatable and readiness.
    #[serde(default)]
    pub status: HostNodeStatus,
}

/// Part of a Node's spec.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct HostNodeSpec {
    /// Taints.
    #[serde(default)]
    pub taints: Vec<Taint>,
    /// Cordoned.
    #[serde(default)]
    pub unschedulable: bool,
    /// Pod CIDRs of this host.
    #[serde(default, rename = "podCIDRs")]
    pub pod_cidrs: Vec<String>,
}

/// Part of a Node's status.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct HostNodeStatus {
    /// Resources available to Pods.
    #[serde(default)]
    pub allocatable: BTreeMap<String, Quantity>,
    /// Conditions. Only `Ready` is used.
    #[serde(default)]
    pub conditions: Vec<HostCondition>,
    /// Software versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_info: Option<HostInfo>,
    /// IP addresses and hostnames.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<NodeAddress>,
}

/// Part of a Node's `nodeInfo`.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct HostInfo {
    /// Empty until the kubelet has registered.
    #[serde(default)]
    pub kubelet_version: String,
    /// Name and version of the operating system.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub os_image: String,
}

/// A Node's condition.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct HostCondition {
    /// Type.
    #[serde(rename = "type")]
    pub type_: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    /// When the status last changed.
    #[serde(
        default,
        rename = "lastTransitionTime",
        skip_serializing_if = "Option::is_none"
    )]
    pub since: Option<Time>,
}

impl HostNode {
    /// Returns true if the `Ready` condition is True.
    pub fn is_ready(&self) -> bool {
        self.ready().is_some()
    }

    /// Returns the `Ready` condition if it is True.
    pub fn ready(&self) -> Option<&HostCondition> {
        let mut conditions = self.status.conditions.iter();
        conditions.find(|c| c.type_ == "Ready" && c.status == "True")
    }
}

/// The scheduling state of a virt-launcher Pod.
#[derive(Resource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[resource(inherit = Pod)]
pub struct LauncherPod {
    /// Metadata.
    pub metadata: ObjectMeta,
    /// The host.
    #[serde(default)]
    pub spec: LauncherPodSpec,
    /// Phase and conditions.
    #[serde(default)]
    pub status: LauncherPodStatus,
}

/// Part of a Pod's spec.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct LauncherPodSpec {
    /// The host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
}

/// Part of a Pod's status.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct LauncherPodStatus {
    /// Phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// Pod IP.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "podIP")]
    pub pod_ip: Option<String>,
    /// Conditions. `PodScheduled` has the scheduler's message.
    #[serde(default)]
    pub conditions: Vec<PodCondition>,
}

/// A Pod's condition.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct PodCondition {
    /// Type.
    #[serde(rename = "type")]
    pub type_: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    /// Human-readable message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The addresses and ports of a Service.
#[derive(Resource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[resource(inherit = Service)]
pub struct SlimService {
    /// Metadata.
    pub metadata: ObjectMeta,
    /// Addresses and ports.
    #[serde(default)]
    pub spec: SlimServiceSpec,
    /// Load balancer addresses.
    #[serde(default)]
    pub status: SlimServiceStatus,
}

impl SlimService {
    /// Returns the protocols and ports that it has on a load balancer.
    pub fn exposed_ports(&self) -> Vec<(String, u16)> {
        let is_exposed = self.spec.type_.as_deref() == Some("LoadBalancer");
        let ports = self
            .spec
            .ports
            .iter()
            .filter(|_| is_exposed)
            .filter_map(|port| {
                let protocol = port.protocol.as_deref().unwrap_or("TCP").to_owned();
                Some((protocol, port.port.try_into().ok()?))
            });
        ports.collect()
    }
}

/// Part of a Service's spec.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SlimServiceSpec {
    /// `ClusterIP`, `NodePort` or `LoadBalancer`.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "type")]
    pub type_: Option<String>,
    /// Pod selector.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<BTreeMap<String, String>>,
    /// ClusterIP.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "clusterIP")]
    pub cluster_ip: Option<String>,
    /// Ports.
    #[serde(default)]
    pub ports: Vec<SlimServicePort>,
    /// The clients that its load balancer admits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub load_balancer_source_ranges: Vec<String>,
}

/// A Service's port.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SlimServicePort {
    /// Port.
    pub port: i32,
    /// NodePort.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_port: Option<i32>,
    /// `TCP`, `UDP` or `SCTP`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<String>,
    /// Port of the backends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_port: Option<IntOrString>,
}

/// Part of a Service's status.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SlimServiceStatus {
    /// Load balancer status.
    #[serde(default)]
    pub load_balancer: SlimLoadBalancer,
}

/// A load balancer's addresses.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct SlimLoadBalancer {
    /// Addresses.
    #[serde(default)]
    pub ingress: Vec<SlimIngress>,
}

/// An address of a load balancer.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct SlimIngress {
    /// IP address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip: Option<String>,
    /// DNS name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
}

/// The PVC reference and node affinity of a PersistentVolume.
#[derive(Resource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[resource(inherit = PersistentVolume)]
pub struct SlimVolume {
    /// Metadata.
    pub metadata: ObjectMeta,
    /// PVC reference and node affinity.
    #[serde(default)]
    pub spec: SlimVolumeSpec,
}

/// Part of a volume's spec.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SlimVolumeSpec {
    /// The bound PVC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim_ref: Option<ClaimRef>,
    /// Hosts that can attach the volume, if the driver reports them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_affinity: Option<VolumeNodeAffinity>,
}

/// A reference to a PVC.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct ClaimRef {
    /// Namespace.
    #[serde(default)]
    pub namespace: String,
    /// Name.
    #[serde(default)]
    pub name: String,
}
