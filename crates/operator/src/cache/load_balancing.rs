//! Learns from hosts and existing Services how the site's load balancers assign addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use guestcluster_external_apis::core::HostNode;
use guestcluster_planner::model::load_balancers::limits::Limits;
use guestcluster_planner::model::site::load_balancing::{
    LoadBalancing, exposed_ports, requested_addresses,
};
use k8s_openapi::api::core::v1::Service;
use kube::api::{DynamicObject, ObjectMeta};
use kube::{Resource, ResourceExt};
use serde::Deserialize;
use serde_json::json;

use super::stores::Stores;
use crate::mutex::lock;

/// Field selector of LoadBalancer Services.
pub const SELECTOR: &str = "spec.type=LoadBalancer";
/// Cilium's class for the addresses of Nodes.
const NODE_CLASS: &str = "io.cilium/node";

/// What any LoadBalancer Service of the site shows about its implementation.
#[derive(Resource, Deserialize, Clone, Debug, Default, PartialEq)]
#[resource(inherit = Service)]
#[serde(from = "DynamicObject")]
pub struct LoadBalancer {
    metadata: ObjectMeta,
    class: String,
    is_requested: bool,
    addresses: Vec<String>,
    ports: Vec<(String, u16)>,
}

impl From<DynamicObject> for LoadBalancer {
    fn from(service: DynamicObject) -> Self {
        let spec = &service.data["spec"];
        // kube-vip's allocator writes both kinds of request itself, and adds this label.
        let is_allocated = service
            .labels()
            .get("implementation")
            .is_some_and(|name| name == "kube-vip");
        let has_request = requested_addresses(&json!(service)).next().is_some();
        let ingress = service.data["status"]["loadBalancer"]["ingress"].as_array();
        let addresses = ingress
            .into_iter()
            .flatten()
            .filter_map(|entry| entry["ip"].as_str().or(entry["hostname"].as_str()));
        Self {
            class: spec["loadBalancerClass"]
                .as_str()
                .unwrap_or_default()
                .to_owned(),
            is_requested: has_request && !is_allocated,
            addresses: addresses.map(str::to_owned).collect(),
            ports: exposed_ports(spec).collect(),
            metadata: ObjectMeta {
                name: service.metadata.name,
                namespace: service.metadata.namespace,
                resource_version: service.metadata.resource_version,
                ..ObjectMeta::default()
            },
        }
    }
}

/// Returns the site's behaviour, without the host ports of Pods.
pub fn detect(hosts: &[&HostNode], services: &[&LoadBalancer], limits: &Limits) -> LoadBalancing {
    let own: BTreeSet<_> = hosts
        .iter()
        .flat_map(|host| &host.status.addresses)
        .map(|entry| &entry.address)
        .collect();
    let served = || {
        services
            .iter()
            .filter(|service| !service.addresses.is_empty())
    };
    // One address from a pool shows that a new Service need not get a host's.
    let mut classes = BTreeMap::from([(NODE_CLASS, true)]);
    for service in served().filter(|service| !service.is_requested) {
        *classes.entry(&service.class).or_insert(true) &= service
            .addresses
            .iter()
            .any(|address| own.contains(address));
    }
    let has_service_lb = hosts.iter().any(|host| runs_service_lb(host));
    if limits.on_hosts.unwrap_or(has_service_lb) {
        classes.insert("", true);
    }
    let mut site = LoadBalancing {
        only_on_request: !classes.contains_key("")
            && served().any(|service| service.class.is_empty()),
        ..LoadBalancing::default()
    };
    if limits.on_hosts == Some(false) {
        return site;
    }
    site.host_addresses = own.into_iter().cloned().collect();
    classes.retain(|_, on_hosts| *on_hosts);
    for service in services
        .iter()
        .filter(|service| classes.contains_key(&*service.class))
    {
        site.host_ports.extend(service.ports.iter().cloned());
    }
    let api_ports = hosts
        .iter()
        .flat_map(|host| flag(&arguments(host, "k3s"), "--https-listen-port"));
    let api_ports = api_ports.filter_map(|port| port.parse().ok());
    for port in limits.reserved_host_ports.iter().copied().chain(api_ports) {
        site.host_ports
            .extend(["TCP", "UDP", "SCTP"].map(|protocol| (protocol.to_owned(), port)));
    }
    site.on_hosts = classes.into_keys().map(str::to_owned).collect();
    site
}

/// Returns the addresses in use, with the name of their Service if it is in `namespace`.
pub(crate) fn held_addresses(stores: &Stores, namespace: &str) -> Vec<(String, Option<String>)> {
    stores.load_balancers.fold(Vec::new(), |mut all, service| {
        let meta = &service.metadata;
        let name = (meta.name.as_ref()).filter(|_| meta.namespace.as_deref() == Some(namespace));
        all.extend((service.addresses.iter()).map(|address| (address.clone(), name.cloned())));
        all
    })
}

/// ServiceLB takes host ports from the first Service on, and also beside another load balancer.
fn runs_service_lb(host: &HostNode) -> bool {
    let (k3s, rke2) = (arguments(host, "k3s"), arguments(host, "rke2"));
    let is_disabled = flag(&k3s, "--disable")
        .iter()
        .flat_map(|list| list.split(','))
        .any(|name| name.trim() == "servicelb");
    let variables = host.annotations().get("rke2.io/node-env");
    (k3s.iter().any(|argument| argument == "server") && !is_disabled)
        || flag(&rke2, "--enable-servicelb")
            .last()
            .is_some_and(|value| value != "false")
        || variables.is_some_and(|all| all.contains(r#""RKE2_ENABLE_SERVICELB":"true""#))
}

/// k3s and RKE2 record their flags and configuration file on the Node, with each value apart.
fn arguments(host: &HostNode, program: &str) -> Vec<String> {
    let text = host.annotations().get(&format!("{program}.io/node-args"));
    text.and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default()
}

/// Returns what follows each use of a flag.
fn flag(arguments: &[String], name: &str) -> Vec<String> {
    let after = arguments.split(|argument| argument == name).skip(1);
    after
        .map(|rest| rest.first().cloned().unwrap_or_default())
        .collect()
}

/// The last result and the revisions of its stores, because every reconcile asks for it.
#[derive(Clone, Debug, Default)]
pub struct Detected(Arc<Mutex<Option<Entry>>>);

type Entry = ([u64; 3], Arc<LoadBalancing>);

pub(crate) fn of_site(stores: &Stores, limits: &Limits) -> Arc<LoadBalancing> {
    let revisions = [
        stores.hosts.revision(),
        stores.load_balancers.revision(),
        stores.host_pods.revision(),
    ];
    let mut last = lock(&stores.load_balancing.0);
    if let Some((_, site)) = last.as_ref().filter(|(old, _)| *old == revisions) {
        return site.clone();
    }
    let (hosts, services) = (stores.hosts.all(), stores.load_balancers.all());
    let hosts: Vec<_> = hosts.iter().map(AsRef::as_ref).collect();
    let services: Vec<_> = services.iter().map(AsRef::as_ref).collect();
    let site = stores
        .host_pods
        .fold(detect(&hosts, &services, limits), |mut site, pod| {
            site.host_ports.extend(pod.host_ports.iter().cloned());
            site
        });
    last.insert((revisions, Arc::new(site))).1.clone()
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::site::load_balancing::REQUESTED_ADDRESS;
    use rstest::rstest;
    use serde_json::{Value, from_value};

    use super::*;

    const HOST: &str = "192.0.2.1";
    const POOL: &str = "192.0.2.200";

    fn site(annotations: &Value, services: &[(&str, Value)], limits: &Limits) -> LoadBalancing {
        let status = json!({ "addresses": [{ "type": "InternalIP", "address": HOST }] });
        let host =
            from_value(json!({ "metadata": { "annotations": annotations }, "status": status }))
                .unwrap();
        let services = services.iter().map(|(address, metadata)| {
            let spec = json!({ "type": "LoadBalancer", "ports": [{ "port": 443 }] });
            let status = json!({ "loadBalancer": { "ingress": [{ "ip": address }] } });
            from_value(json!({ "metadata": metadata, "spec": spec, "status": status })).unwrap()
        });
        let services: Vec<LoadBalancer> = services.collect();
        detect(&[&host], &services.iter().collect::<Vec<_>>(), limits)
    }

    #[rstest]
    #[case("k3s", "server", true)]
    #[case("k3s", "server --disable traefik", true)]
    #[case("k3s", "server --disable traefik,servicelb", false)]
    #[case("k3s", "server --disable servicelb --disable traefik", false)]
    #[case("k3s", "agent", false)]
    #[case("rke2", "server", false)]
    #[case("rke2", "server --enable-servicelb", true)]
    #[case("rke2", "server --enable-servicelb false", false)]
    fn finds_service_lb_before_its_first_service(
        #[case] program: &str,
        #[case] flags: &str,
        #[case] expected: bool,
    ) {
        let flags: Value = flags.split(' ').collect();
        let annotations = json!({ format!("{program}.io/node-args"): flags.to_string() });
        assert_eq!(
            site(&annotations, &[], &Limits::default()).is_on_hosts(None),
            expected
        );
    }

    #[test]
    fn judges_by_the_services_that_asked_for_no_address() {
        let asked = json!({ "annotations": { REQUESTED_ADDRESS: "any" } });
        let mut allocated = asked.clone();
        allocated["labels"] = json!({ "implementation": "kube-vip" });
        for (services, expected) in [
            (vec![], (false, false)),
            (vec![(HOST, json!({}))], (true, false)),
            (vec![(HOST, json!({})), (POOL, json!({}))], (false, false)),
            (vec![(HOST, asked.clone()), (POOL, asked)], (false, true)),
            (vec![(POOL, allocated)], (false, false)),
        ] {
            let site = site(&json!({}), &services, &Limits::default());
            assert_eq!(
                (site.is_on_hosts(None), site.only_on_request),
                expected,
                "{services:?}"
            );
            assert_eq!(
                site.host_ports.contains(&("TCP".to_owned(), 443)),
                expected.0
            );
        }
    }

    #[test]
    fn the_administrator_overrides_detection() {
        for (address, on_hosts) in [(HOST, false), (POOL, true)] {
            let limits = Limits {
                on_hosts: Some(on_hosts),
                reserved_host_ports: vec![2222],
                ..Limits::default()
            };
            let spec = json!({ "type": "LoadBalancer", "ports": [{ "port": 2222 }] });
            let conflict = site(&json!({}), &[(address, json!({}))], &limits)
                .conflict(&json!({ "spec": spec }), &[]);
            assert_eq!(conflict.is_some(), on_hosts);
            assert_eq!(
                site(&json!({}), &[], &limits).is_on_hosts(Some(NODE_CLASS)),
                on_hosts
            );
        }
    }
}
