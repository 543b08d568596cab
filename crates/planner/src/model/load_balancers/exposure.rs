//! The annotations with which a Service chooses who can reach it.

/// Names, without their prefix and in lower case, that select a pool, a network, an address or clients.
const SELECTORS: [&str; 19] = [
    "address-pool",
    "service-group",
    "loadbalancerips",
    "lb-ipam-ips",
    "serviceinterface",
    "aws-load-balancer-scheme",
    "aws-load-balancer-subnets",
    "aws-load-balancer-security-groups",
    "azure-allowed-ip-ranges",
    "azure-allowed-service-tags",
    "azure-load-balancer-ipv4",
    "alibaba-cloud-loadbalancer-address-type",
    "ibm-load-balancer-cloud-provider-ip-type",
    "do-loadbalancer-network",
    "do-loadbalancer-allow-rules",
    "scw-loadbalancer-private",
    "disable-public-network",
    "load-balancer-type",
    "internal",
];
/// Keys whose name alone is too common.
const KEYS: [&str; 5] = [
    "lbipam.cilium.io/ips",
    "cloudprovider.harvesterhci.io/ipam",
    "cloudprovider.harvesterhci.io/network",
    "loadbalancer.openstack.org/class",
    "loadbalancer.openstack.org/floating-network-id",
];
/// Values that ask for no less exposure than a default address has.
const PUBLIC: [&str; 5] = ["false", "external", "internet", "internet-facing", "public"];

/// Returns whether a load balancer without this annotation may be reachable by more clients.
pub(super) fn limits_exposure(key: &str, value: &str) -> bool {
    let name = key.rsplit('/').next().unwrap_or(key).to_ascii_lowercase();
    let is_internal = name.contains("internal") && name.contains("balancer");
    (is_internal || SELECTORS.contains(&&*name) || KEYS.contains(&key))
        && !PUBLIC.contains(&&*value.to_ascii_lowercase())
}
