//! CIDRs, VM network binding and the API endpoint.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema::or_recreate;
use super::secondary_network::{NIC_NAME, Vip};

use super::Isolation;

/// CIDRs, DNS domain, VM network binding, isolation and MTU.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[x_kube(validation = Rule::new("self.dnsDomain == oldSelf.dnsDomain")
    .message("dnsDomain is immutable, because certificates and Nodes depend on it: create a new cluster"))]
#[x_kube(validation = Rule::new("self.machine == oldSelf.machine")
    .message(&*or_recreate("machine is immutable, because certificates and Nodes depend on it: create a new cluster")))]
#[x_kube(validation = Rule::new("!isCIDR(self.podCIDR) || !isCIDR(self.serviceCIDR) || (!cidr(self.podCIDR).containsIP(cidr(self.serviceCIDR).ip()) && !cidr(self.serviceCIDR).containsIP(cidr(self.podCIDR).ip()))")
    .message("podCIDR and serviceCIDR overlap: use disjoint CIDRs, such as 10.200.0.0/16 and 10.201.0.0/16"))]
#[x_kube(validation = Rule::new("self.machine.binding != 'Masquerade' || [self.podCIDR, self.serviceCIDR].all(r, !isCIDR(r) || !cidr(r).containsIP('10.0.2.2'))")
    .message("binding Masquerade gives every VM the address 10.0.2.2: use a podCIDR and serviceCIDR \
         outside 10.0.2.0/24"))]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("(!isCIDR(self.podCIDR) || cidr(self.podCIDR).ip().isGlobalUnicast()) && (!isCIDR(self.serviceCIDR) || cidr(self.serviceCIDR).ip().isGlobalUnicast())")
    .message("podCIDR and serviceCIDR must not be loopback, link-local or multicast: use private CIDRs, such as 10.200.0.0/16"))]
pub struct GuestNetwork {
    /// IPv4 CIDR of the guest's Pods, from /8 to /20. It must not overlap the infrastructure
    /// cluster's CIDRs.
    #[serde(rename = "podCIDR", default = "pod_cidr")]
    #[schemars(length(max = 18))]
    #[x_kube(validation = Rule::new("isCIDR(self) && cidr(self).ip().family() == 4 && cidr(self) == cidr(self).masked() && cidr(self).prefixLength() >= 8 && cidr(self).prefixLength() <= 20")
        .message("podCIDR must be an IPv4 CIDR from /8 to /20 with no host bits set, such as 10.200.0.0/16"))]
    pub pod_cidr: String,
    /// IPv4 CIDR of the guest's Services, from /12 to /24. It must not overlap the infrastructure
    /// cluster's CIDRs.
    #[serde(rename = "serviceCIDR", default = "service_cidr")]
    #[schemars(length(max = 18))]
    #[x_kube(validation = Rule::new("isCIDR(self) && cidr(self).ip().family() == 4 && cidr(self) == cidr(self).masked() && cidr(self).prefixLength() >= 12 && cidr(self).prefixLength() <= 24")
        .message("serviceCIDR must be an IPv4 CIDR from /12 to /24 with no host bits set, such as 10.201.0.0/16"))]
    pub service_cidr: String,
    /// DNS domain of the guest's Services.
    #[serde(default = "dns_domain")]
    #[schemars(length(max = 100))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')")
        .message("dnsDomain must be a DNS name such as cluster.local"))]
    #[schemars(transform = crate::rules::dns_name)]
    pub dns_domain: String,
    /// How VMs attach to the infrastructure cluster's pod network.
    #[serde(default)]
    pub machine: MachineNetwork,
    /// UDP port of the guest's pod network, by default 8572. It must differ from the port of the
    /// infrastructure cluster's overlay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1024, max = 29999))]
    #[x_kube(validation = Rule::new("!(self in [4789, 6081, 8472])")
        .message("overlayPort collides with the standard VXLAN and Geneve ports 4789, 6081 and 8472: use another, such as 8573"))]
    pub overlay_port: Option<u16>,
    /// Adjusts the NetworkPolicy that separates the machines from other guests, Pods and hosts. Every
    /// guest has one by default. The infrastructure cluster's CNI must enforce it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<Isolation>,
    /// Verifies or overrides the MTU.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mtu: Mtu,
}

impl GuestNetwork {
    /// Not VXLAN's 8472, which flannel or Cilium in the infrastructure cluster may use.
    pub(crate) const DEFAULT_OVERLAY_PORT: u16 = 8572;

    /// Returns the UDP port of the pod network.
    pub fn overlay_port(&self) -> u16 {
        self.overlay_port.unwrap_or(Self::DEFAULT_OVERLAY_PORT)
    }

    /// Returns a copy without the fields that can be edited.
    #[must_use]
    pub fn immutable_part(&self) -> Self {
        Self {
            isolation: None,
            mtu: Mtu::default(),
            ..self.clone()
        }
    }
}

/// MTU settings.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mtu {
    /// Keep checking that full-size packets pass between the guest's hosts. The result is in
    /// `status.mtu` and the condition `MTUVerified`. One Pod in the guest runs the check.
    #[serde(default, skip_serializing_if = "is_default")]
    pub verify: bool,
    /// Lowers the MTU of each machine's primary interface, which otherwise is that of its launcher
    /// Pod. flannel gives Pods 50 bytes less. A change replaces all machines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1280, max = 9216))]
    pub machine: Option<u16>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Default for GuestNetwork {
    fn default() -> Self {
        Self {
            pod_cidr: pod_cidr(),
            service_cidr: service_cidr(),
            dns_domain: dns_domain(),
            machine: MachineNetwork::default(),
            overlay_port: None,
            isolation: None,
            mtu: Mtu::default(),
        }
    }
}

fn pod_cidr() -> String {
    "10.200.0.0/16".to_owned()
}

fn service_cidr() -> String {
    "10.201.0.0/16".to_owned()
}

fn dns_domain() -> String {
    "cluster.local".to_owned()
}

/// How a machine is attached to the pod network.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MachineNetwork {
    /// KubeVirt interface binding: `Bridge` or `Masquerade`. Live migration needs `Masquerade` or the
    /// chart value `infra.keepsVMAddresses`, and
    /// `accessMode: ReadWriteMany` on every disk. With `Masquerade`, each machine gets a Service
    /// whose ClusterIP is its Node IP. That IP exposes only the kubelet, CNI, API server and etcd
    /// ports, not NodePorts.
    #[serde(default)]
    pub binding: Binding,
    /// Name of an entry in `machine.networks` that carries flannel's traffic between Pods, apart from
    /// etcd's. Every pool must have it, with `addressing: Static`. Default: the pod network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 11), pattern(NIC_NAME))]
    pub pod_traffic_network: Option<String>,
}

/// KubeVirt's interface bindings.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Binding {
    /// The VM uses its launcher Pod's IP.
    #[default]
    Bridge,
    /// The VM is 10.0.2.2 behind NAT, and uses its Service's ClusterIP as Node IP.
    Masquerade,
}

/// How the guest's API server is exposed.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[x_kube(validation = Rule::new("!(self.type in ['External', 'NodePort']) || has(self.host) || has(self.gateway)")
    .message("endpoint types External and NodePort require host: set it to the DNS name or IP address \
         that clients use"))]
#[x_kube(validation = Rule::new("self.type != 'External' || self.port > 0")
    .message("endpoint type External requires port: set it to the port that clients use"))]
#[x_kube(validation = Rule::new("self.type != 'NodePort' || self.port == 6443 || (self.port >= 30000 && self.port <= 32767)")
    .message("endpoint type NodePort requires a port in 30000-32767: set one, or omit port to have one allocated"))]
#[x_kube(validation = Rule::new("self.type == 'LoadBalancer' || (!has(self.loadBalancerClass) && !has(self.sourceRanges))")
    .message("loadBalancerClass and sourceRanges apply only to endpoint type LoadBalancer: remove them \
         or change the type"))]
#[x_kube(validation = Rule::new("self.type != oldSelf.type || (has(self.loadBalancerClass) ? (has(oldSelf.loadBalancerClass) && self.loadBalancerClass == oldSelf.loadBalancerClass) : !has(oldSelf.loadBalancerClass))")
    .message(&*or_recreate("loadBalancerClass is immutable, as it is on a Service: create a new cluster")))]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("(self.type == 'VIP') == has(self.vip)")
    .message("endpoint type VIP and vip go together: set both or neither"))]
#[x_kube(validation = Rule::new("self.type != 'VIP' || self.port == 6443")
    .message("a VIP leads directly to an API server on port 6443: remove port"))]
#[x_kube(validation = Rule::new("!has(self.gateway) || (self.type == 'External' && !has(self.host))")
    .message("a gateway provides the host: set type: External, and remove host"))]
pub struct Endpoint {
    /// `LoadBalancer`, `NodePort`, `ClusterIP`, `VIP`, or `External` if you forward `host` and `port` to
    /// the Service `<cluster>-api` yourself. Once the guest has a machine, it can change only from
    /// `NodePort` or `ClusterIP` to `LoadBalancer`, with another `host` or none.
    #[serde(rename = "type", default)]
    pub type_: EndpointType,
    /// The virtual IP, for type `VIP`. The node image needs Keepalived and curl. Immutable
    /// once the guest has a machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vip: Option<Vip>,
    /// For type `External`, instead of `host`: one of the Gateways in the chart value `gateways`. The
    /// host is then `<cluster>.<namespace>.<its domain>`, and `port` is that of its listener. Immutable
    /// once the guest has a machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), pattern(super::schema::OBJECT_NAME))]
    pub gateway: Option<String>,
    /// DNS name or IP address that clients connect to. Required for `External` and `NodePort`; for
    /// `LoadBalancer` and `VIP`, an optional DNS name that points to it. After a change, both the old and the
    /// new host must work until every machine has been replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("isIP(self) || (self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$') && !self.matches('^[0-9.]*$'))")
        .message("endpoint.host must be an IP address or a DNS name, without scheme and port"))]
    #[schemars(transform = crate::rules::dns_name)]
    #[x_kube(validation = Rule::new("isIP(self) ? ip(self).family() == 4 && ip(self).isGlobalUnicast() : !self.matches('(^|[.])localhost$')")
        .message("endpoint.host must be reachable from the machines: use a DNS name or an IPv4 address that is not loopback, link-local or multicast"))]
    pub host: Option<String>,
    /// Port that clients connect to. Immutable once the guest has a machine.
    #[serde(default = "api_port")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: i32,
    /// Extra SANs for the API server certificate. A change replaces the control-plane machines.
    #[serde(rename = "certSANs", default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 253)))]
    #[x_kube(validation = Rule::new("self.all(n, isIP(n) || (n.matches('^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$') && !n.matches('^[0-9.*]*$|[^.]{64}')))")
        .message("certSANs must be IP addresses or lowercase DNS names, such as api.example.com or *.example.com"))]
    pub cert_sans: Vec<String>,
    /// Annotations of the Service, for the load balancer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(transform = crate::rules::annotations)]
    pub annotations: BTreeMap<String, String>,
    /// `loadBalancerClass` of the Service. It changes only with `type`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 316))]
    #[schemars(transform = crate::rules::qualified_name)]
    pub load_balancer_class: Option<String>,
    /// Client CIDRs that may reach the API (`loadBalancerSourceRanges`). The operator adds the
    /// infrastructure's pod CIDRs, because the guest's machines use the endpoint too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), inner(length(max = 43)))]
    #[x_kube(validation = Rule::new("self.all(r, isCIDR(r))")
        .message("sourceRanges must be CIDRs, such as 203.0.113.0/24"))]
    pub source_ranges: Option<Vec<String>>,
}

impl Default for Endpoint {
    fn default() -> Self {
        Self {
            type_: EndpointType::default(),
            gateway: None,
            vip: None,
            host: None,
            port: api_port(),
            cert_sans: Vec::new(),
            annotations: BTreeMap::new(),
            load_balancer_class: None,
            source_ranges: None,
        }
    }
}

const fn api_port() -> i32 {
    6443
}

/// Type of the API endpoint.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EndpointType {
    /// A Service of type LoadBalancer.
    #[default]
    LoadBalancer,
    /// A Service of type NodePort, reached through `host`.
    NodePort,
    /// A ClusterIP Service, reachable inside the infrastructure cluster.
    #[serde(rename = "ClusterIP")]
    ClusterIp,
    /// A host and port that the user manages.
    External,
    /// A virtual IP on a secondary network.
    #[serde(rename = "VIP")]
    Vip,
}

/// CNI of the guest.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Cni {
    /// flannel over VXLAN, on `network.overlayPort`.
    #[default]
    Flannel,
    /// The user installs a CNI.
    None,
}
