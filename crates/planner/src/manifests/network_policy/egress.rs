//! Where a guest's machines may connect to.

use std::collections::BTreeSet;
use std::net::IpAddr;

use guestcluster_api::restore::SNAPSHOT_PORT;
use guestcluster_api::spec::EndpointType;
use guestcluster_api::{labels, names};
use ipnet::IpNet;
use serde_json::{Value, json};

use super::{
    all_except, ip_block, labelled, machines, namespace, pod_cidrs, port, restores,
    restricts_egress, user_rule,
};
use crate::manifests::service::API_PORT;
use crate::model::cidr::Cidr;
use crate::model::desired::Desired;
use crate::model::isolation::IsolationSettings;
use crate::model::observed::Observed;
use crate::model::{address, gateway};

/// Link-local addresses, and the metadata services of Alibaba Cloud and Azure, which lie outside them.
const METADATA: [&str; 3] = ["169.254.0.0/16", "100.100.100.200/32", "168.63.129.16/32"];
/// How Gateway implementations label the Pods of a Gateway.
const GATEWAY_LABELS: [&str; 2] = [
    "gateway.networking.k8s.io/gateway-name",
    "gateway.envoyproxy.io/owning-gateway-name",
];

/// Returns the rules for DNS, the chart's `allowTo` and all that lies outside the `infrastructure`,
/// which consists of the addresses of its Pods and hosts.
pub fn site_egress(settings: &IsolationSettings, infrastructure: &[Cidr]) -> Vec<Value> {
    let mut rules = always(settings);
    rules.push(json!({ "to": [all_except(closed(infrastructure))] }));
    rules
}

pub(super) fn rules(desired: &Desired, observed: &Observed) -> Vec<Value> {
    let mut infrastructure = pod_cidrs(desired, observed);
    infrastructure.extend(observed.isolation.hosts.iter());
    let settings = &desired.settings.isolation;
    let mut rules = vec![
        json!({ "to": [machines(desired)] }),
        json!({ "to": [restores()], "ports": [port("TCP", SNAPSHOT_PORT)] }),
    ];
    if restricts_egress(desired) {
        rules.extend(always(settings));
    } else {
        rules.extend(site_egress(settings, &infrastructure));
        rules.push(other_guests());
    }
    let ways = endpoint_ports(desired, observed).into_iter();
    rules.extend(ways.filter_map(|way| endpoint(desired, observed, &infrastructure, way)));
    rules.extend(gateway_pods(desired));
    let own = desired.network.isolation.iter();
    let allowed = own.flat_map(|own| &own.allow_to);
    rules.extend(allowed.filter_map(|rule| user_rule("to", rule)));
    rules
}

fn always(settings: &IsolationSettings) -> Vec<Value> {
    let dns = |number| [port("UDP", number), port("TCP", number)];
    let mut rules = vec![
        // No selector matches a node-local DNS cache.
        json!({ "ports": dns(53) }),
        json!({ "to": [namespace("openshift-dns")], "ports": dns(5353) }),
    ];
    let allowed = settings.allow_to.iter();
    rules.extend(allowed.filter_map(|rule| user_rule("to", rule)));
    rules
}

fn closed(infrastructure: &[Cidr]) -> impl Iterator<Item = Cidr> {
    let metadata = METADATA.iter().filter_map(|text| text.parse().ok());
    metadata.chain(infrastructure.iter().copied())
}

/// Allows other guests' APIs and load balancers. Each guest's own policy decides which are open.
fn other_guests() -> Value {
    let guests =
        json!({ "namespaceSelector": { "matchLabels": { labels::GUESTS_NAMESPACE: "true" } } });
    let node_ports = |protocol| json!({ "protocol": protocol, "port": 30_000, "endPort": 32_767 });
    json!({
        "to": [labelled(guests, labels::KUBEVIRT_APP, labels::KUBEVIRT_LAUNCHER)],
        "ports": [port("TCP", API_PORT), node_ports("TCP"), node_ports("UDP")],
    })
}

/// Returns the endpoint's type and port, and the node port while machines move to a load balancer.
fn endpoint_ports(desired: &Desired, observed: &Observed) -> Vec<(EndpointType, u16)> {
    let (spec, published) = (desired.endpoint(), address::published(desired, observed));
    if spec.type_ != EndpointType::LoadBalancer {
        return Vec::from_iter(published.map(|(_, number)| (spec.type_, number)));
    }
    let service = observed
        .services
        .get(&names::endpoint_service(&desired.identity.name));
    let mut servers = observed
        .secrets
        .values()
        .filter_map(|secret| address::parse(secret.server.as_ref()?));
    let earlier = service.and_then(|own| {
        servers.find(|(host, number)| {
            own.node_port == Some(*number)
                && !own.load_balancer.contains(host)
                && spec.host.as_ref() != Some(host)
        })
    });
    let own = published
        .and(u16::try_from(spec.port).ok())
        .map(|number| (spec.type_, number));
    own.into_iter()
        .chain(earlier.map(|(_, number)| (EndpointType::NodePort, number)))
        .collect()
}

/// Lets machines reach their API endpoint, unless another rule does.
///
/// A tenant chooses `endpoint.host`, so only what the infrastructure has assigned opens a host.
fn endpoint(
    desired: &Desired,
    observed: &Observed,
    infrastructure: &[Cidr],
    (type_, number): (EndpointType, u16),
) -> Option<Value> {
    let name = names::endpoint_service(&desired.identity.name);
    let (host, _) = address::published(desired, observed)?;
    let hosts: BTreeSet<String> = match type_ {
        EndpointType::ClusterIp | EndpointType::Vip => return None,
        // With Cilium, no CIDR matches a host.
        EndpointType::NodePort if !restricts_egress(desired) => {
            return Some(json!({ "ports": [port("TCP", number)] }));
        }
        EndpointType::LoadBalancer => {
            let service = observed.services.get(&name)?;
            service.load_balancer.iter().cloned().collect()
        }
        EndpointType::NodePort | EndpointType::External => {
            // Machines keep the host that they joined with.
            let secrets = observed.secrets.values();
            let earlier = secrets.filter_map(|secret| address::parse(secret.server.as_ref()?));
            let hosts = earlier.map(|(host, _)| host).chain([host]);
            hosts.chain(desired.endpoint().host.clone()).collect()
        }
    };
    let peer = |host: &String| {
        // A policy cannot match a DNS name.
        let Ok(ip) = host.parse::<IpAddr>().map(IpNet::from) else {
            return match type_ {
                EndpointType::NodePort => Some(all_except(closed(&[]))),
                _ => restricts_egress(desired).then(|| all_except(closed(infrastructure))),
            };
        };
        let own = ip.to_string().parse::<Cidr>();
        let is_open = own.is_ok_and(|own| !closed(infrastructure).any(|cidr| cidr.overlaps(own)));
        let is_needed = restricts_egress(desired) || !is_open;
        (is_needed && (is_open || type_ != EndpointType::External)).then(|| ip_block(&ip))
    };
    let mut peers: Vec<_> = hosts.iter().filter_map(peer).collect();
    peers.dedup();
    (!peers.is_empty()).then(|| json!({ "to": peers, "ports": [port("TCP", number)] }))
}

/// A Gateway behind the site's load balancer is a Pod, which listens on a port of its own choice.
fn gateway_pods(desired: &Desired) -> Option<Value> {
    let gateway = gateway::offered(desired)?;
    let anywhere = json!({ "namespaceSelector": {} });
    let pods = GATEWAY_LABELS.map(|key| labelled(anywhere.clone(), key, &gateway.name));
    let peers: Vec<_> = pods
        .into_iter()
        .chain([namespace(&gateway.namespace)])
        .collect();
    Some(json!({ "to": peers }))
}
