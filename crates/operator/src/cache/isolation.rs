//! The site's own NetworkPolicies, and the addresses that its hosts send from.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use guestcluster_external_apis::core::HostNode;
use guestcluster_planner::model::cidr::Cidr;
use guestcluster_planner::model::isolation::{IsolationState, SitePolicy};
use guestcluster_planner::model::observed::Probe;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::api::ObjectMeta;
use kube::{Resource, ResourceExt};
use serde::Deserialize;
use serde_json::Value;

use super::stores::Stores;
use crate::mutex::lock;

const CALICO_TUNNELS: [&str; 3] = [
    "projectcalico.org/IPv4IPIPTunnelAddr",
    "projectcalico.org/IPv4VXLANTunnelAddr",
    "projectcalico.org/IPv4WireguardInterfaceAddr",
];
const OVN_SUBNETS: &str = "k8s.ovn.org/node-subnets";

/// A NetworkPolicy of no guest, without its rules.
#[derive(Resource, Deserialize, Clone, Debug, Default, PartialEq)]
#[resource(inherit = NetworkPolicy)]
#[serde(from = "NetworkPolicy")]
pub struct ForeignPolicy {
    metadata: ObjectMeta,
    policy: SitePolicy,
}

impl From<NetworkPolicy> for ForeignPolicy {
    fn from(policy: NetworkPolicy) -> Self {
        Self {
            policy: policy.spec.unwrap_or_default().into(),
            metadata: ObjectMeta {
                name: policy.metadata.name,
                namespace: policy.metadata.namespace,
                resource_version: policy.metadata.resource_version,
                ..ObjectMeta::default()
            },
        }
    }
}

/// The hosts' addresses and the revision of their store, because every reconcile asks for them.
#[derive(Clone, Debug, Default)]
pub struct HostAddresses(Arc<Mutex<Option<Entry>>>);

type Entry = (u64, Arc<Vec<Cidr>>);

pub(crate) fn of_namespace(stores: &Stores, namespace: &str) -> IsolationState {
    let revision = stores.hosts.revision();
    let mut last = lock(&stores.host_addresses.0);
    last.take_if(|(old, _)| *old != revision);
    let (_, hosts) = last.get_or_insert_with(|| {
        let hosts = stores.hosts.all();
        let addresses = hosts.iter().flat_map(|host| host_addresses(host));
        (revision, Arc::new(Cidr::aggregate(addresses)))
    });
    let policies = stores.foreign_policies.in_namespace(namespace);
    let policies = policies.iter();
    IsolationState {
        site_policies: policies
            .map(|own| (own.name_any(), own.policy.clone()))
            .collect(),
        hosts: hosts.clone(),
        kubevirt_namespace: (stores.kubevirts.all().first()).and_then(|own| own.namespace()),
        is_enforced: Probe::NotProbed,
    }
}

/// Returns a host's own addresses, and those from which it forwards into the pod network.
pub fn host_addresses(host: &HostNode) -> Vec<Cidr> {
    let annotations = host.annotations();
    let nth = |cidr: &str, offset: u32| {
        let first: Ipv4Addr = cidr.split_once('/')?.0.parse().ok()?;
        Some(Ipv4Addr::from(u32::from(first).checked_add(offset)?).to_string())
    };
    let tunnels = CALICO_TUNNELS
        .iter()
        .filter_map(|key| annotations.get(*key));
    let mut addresses: Vec<_> = tunnels.cloned().collect();
    let subnets = annotations.get(OVN_SUBNETS);
    if let Some(subnets) = subnets.and_then(|text| serde_json::from_str::<Value>(text).ok()) {
        // The management port.
        let subnets = subnets["default"].as_array().into_iter().flatten();
        addresses.extend(subnets.filter_map(|cidr| nth(cidr.as_str()?, 2)));
    } else if addresses.is_empty() {
        // flannel's device, and the bridge.
        let cidrs = host.spec.pod_cidrs.iter();
        addresses.extend(
            cidrs
                .flat_map(|cidr| [nth(cidr, 0), nth(cidr, 1)])
                .flatten(),
        );
    }
    addresses.extend(host.status.addresses.iter().map(|own| own.address.clone()));
    let cidrs = addresses.iter().map(|address| format!("{address}/32"));
    cidrs.filter_map(|cidr| cidr.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use rstest::rstest;
    use serde_json::json;

    use super::*;

    #[rstest]
    #[case::flannel(json!({}), "10.244.3.0/31")]
    #[case::calico(json!({ CALICO_TUNNELS[1]: "10.244.77.64" }), "10.244.77.64/32")]
    #[case::ovn(json!({ OVN_SUBNETS: r#"{"default":["10.128.2.0/23"]}"# }), "10.128.2.2/32")]
    fn host_has_an_address_in_the_pod_network(#[case] annotations: Value, #[case] expected: &str) {
        let addresses = [("InternalIP", "192.0.2.1"), ("Hostname", "host-1")]
            .map(|(type_, address)| json!({ "type": type_, "address": address }));
        let host = json!({
            "metadata": { "annotations": annotations },
            "spec": { "podCIDRs": ["10.244.3.0/24", "fd00::/64"] },
            "status": { "addresses": addresses },
        });
        let found = Cidr::aggregate(host_addresses(&serde_json::from_value(host).unwrap()));
        let found: Vec<_> = found.iter().map(Cidr::to_string).collect();
        assert_eq!(found, [expected, "192.0.2.1/32"]);
    }
}
