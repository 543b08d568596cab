//! The NetworkPolicy of a guest's machines.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A NetworkPolicy for the guest's machines.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Isolation {
    /// If true, etcd's ports are closed too, and the policy applies beside those of the site. If false,
    /// anyone may connect to the machines, whose egress stays limited.
    #[serde(default = "enabled")]
    pub enabled: bool,
    /// Other sources that may connect to the machines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub allow_from: Vec<IsolationRule>,
    /// Let machines connect only to each other, DNS, their API endpoint and `allowTo`.
    #[serde(default)]
    pub restrict_egress: bool,
    /// Other destinations that machines may connect to, such as a registry in the infrastructure cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub allow_to: Vec<IsolationRule>,
}

const fn enabled() -> bool {
    true
}

/// An allowed peer.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[x_kube(validation = Rule::new("has(self.cidr) != has(self.namespaceName)")
    .message("set exactly one of cidr and namespaceName"))]
#[serde(rename_all = "camelCase")]
pub struct IsolationRule {
    /// Addresses outside the infrastructure cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 43))]
    #[x_kube(validation = Rule::new("isCIDR(self) && cidr(self) == cidr(self).masked()")
        .message("cidr must be a CIDR with no host bits set, such as 203.0.113.0/24"))]
    pub cidr: Option<String>,
    /// All Pods in this namespace of the infrastructure cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    #[schemars(transform = crate::rules::object_name)]
    pub namespace_name: Option<String>,
    /// Destination ports. If empty, all traffic is allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub ports: Vec<IsolationPort>,
}

/// A destination port.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub struct IsolationPort {
    /// Port number. For a Service, use its target port.
    #[schemars(range(min = 1, max = 65535))]
    pub port: i32,
    /// `TCP`, `UDP` or `SCTP`.
    #[serde(default)]
    pub protocol: PortProtocol,
}

/// A transport protocol.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "UPPERCASE")]
pub enum PortProtocol {
    /// TCP.
    #[default]
    Tcp,
    /// UDP.
    Udp,
    /// SCTP.
    Sctp,
}
