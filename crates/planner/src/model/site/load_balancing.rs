//! How the infrastructure's load balancers assign addresses.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use serde_json::{Value, json};

/// The annotation with which a Service asks kube-vip for an address.
pub const REQUESTED_ADDRESS: &str = "kube-vip.io/loadbalancerIPs";
/// The annotations with which a Service asks for an address.
const ADDRESS_ANNOTATIONS: [&str; 4] = [
    REQUESTED_ADDRESS,
    "metallb.io/loadBalancerIPs",
    "metallb.universe.tf/loadBalancerIPs",
    "lbipam.cilium.io/ips",
];

/// What listens on hosts without a Pod that declares it.
const HOST_SERVICES: [(RangeInclusive<u16>, &str); 22] = [
    (22..=22, "SSH"),
    (111..=111, "NFS"),
    (179..=179, "BGP"),
    (2049..=2049, "NFS"),
    (2379..=2382, "etcd"),
    (3260..=3260, "iSCSI"),
    (4240..=4240, "the CNI"),
    (4789..=4789, "the CNI"),
    (5001..=5001, "the registry mirror"),
    (5473..=5473, "the CNI"),
    (6081..=6081, "the CNI"),
    (6443..=6444, "the API server"),
    (8472..=8472, "the CNI"),
    (9098..=9099, "the CNI"),
    (9345..=9345, "the registration of Nodes"),
    (10010..=10010, "the container runtime"),
    (10248..=10259, "the kubelet and other components"),
    (16443..=16443, "the API server"),
    (30000..=32767, "node ports"),
    (50000..=50001, "the management of the OS"),
    (51820..=51821, "the CNI"),
    (51871..=51871, "the CNI"),
];

/// How LoadBalancer Services get their addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadBalancing {
    /// The classes whose Services get the hosts' own addresses. The default class is the empty string.
    pub on_hosts: BTreeSet<String>,
    /// In the default class, only Services that asked for an address have one.
    pub only_on_request: bool,
    /// The hosts' own addresses.
    pub host_addresses: BTreeSet<String>,
    /// The protocols and ports of the hosts that Pods, load balancers or the administrator claim.
    pub host_ports: BTreeSet<(String, u16)>,
}

impl LoadBalancing {
    /// Returns whether Services of this class get the hosts' own addresses.
    pub fn is_on_hosts(&self, class: Option<&str>) -> bool {
        self.on_hosts.contains(class.unwrap_or_default())
    }

    /// Returns why a Service may not be applied. It may keep the ports that it `holds`.
    pub fn conflict(&self, service: &Value, holds: &[(String, u16)]) -> Option<String> {
        let spec = &service["spec"];
        let cause = if self.is_on_hosts(spec["loadBalancerClass"].as_str()) {
            "The infrastructure's load balancers use the hosts' own addresses".to_owned()
        } else {
            let address = requested_addresses(service)
                .find(|address| self.host_addresses.contains(*address))?;
            format!("The requested address {address} is that of a host")
        };
        let mut new = exposed_ports(spec).filter(|port| !holds.contains(port));
        new.find_map(|port| {
            let known = HOST_SERVICES
                .iter()
                .find(|(ports, _)| ports.contains(&port.1));
            let state = match known {
                Some((_, user)) => format!("is reserved for {user}"),
                None => self.host_ports.get(&port).map(|_| "is in use".to_owned())?,
            };
            Some(format!("{cause}, where port {} {state}", port.1))
        })
    }
}

/// Returns the protocols and ports that a Service with this spec has on a load balancer.
pub fn exposed_ports(spec: &Value) -> impl Iterator<Item = (String, u16)> {
    let ports = spec["ports"]
        .as_array()
        .filter(|_| spec["type"] == "LoadBalancer");
    ports.into_iter().flatten().filter_map(|port| {
        let protocol = port["protocol"].as_str().unwrap_or("TCP").to_owned();
        Some((protocol, port["port"].as_u64()?.try_into().ok()?))
    })
}

/// Returns the addresses that a Service asks for.
pub fn requested_addresses(service: &Value) -> impl Iterator<Item = &str> {
    let annotations = ADDRESS_ANNOTATIONS
        .iter()
        .map(|key| &service["metadata"]["annotations"][key]);
    let lists = annotations
        .chain([&service["spec"]["loadBalancerIP"]])
        .filter_map(Value::as_str);
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

/// Asks for an address while the Service has no backend, because no machine can be made without it.
pub fn request_early_address(service: &mut Value) {
    const KEY: &str = "kube-vip.io/allow-reconcile-without-endpoints";
    if service["spec"]["type"] == "LoadBalancer"
        && service["metadata"]["annotations"][KEY].is_null()
    {
        service["metadata"]["annotations"][KEY] = json!("true");
    }
}
