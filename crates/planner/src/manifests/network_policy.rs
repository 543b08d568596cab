//! Renders the NetworkPolicy that isolates a guest's machines.
//!
//! Policies see Pod IPs and target ports, because Services are translated first. Live migration needs
//! no rule: it runs between virt-handlers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use guestcluster_api::restore::SNAPSHOT_PORT;
use guestcluster_api::spec::{EndpointType, Isolation, IsolationRule};
use guestcluster_api::{labels, names};
use ipnet::IpNet;
use serde_json::{Value, json};

use super::mirrors::published_ports;
use super::service::{API_PORT, ETCD_CLIENT_PORT};
use super::{cluster_labels, metadata, object};
use crate::model::action::{Kind, Object};
use crate::model::address;
use crate::model::desired::Desired;
use crate::model::digest::{RENDER, digest};
use crate::model::observed::Observed;

/// Renders the NetworkPolicy if the guest is isolated.
pub fn network_policy(desired: &Desired, observed: &Observed) -> Option<Object> {
    let isolation = desired
        .network
        .isolation
        .as_ref()
        .filter(|isolation| isolation.enabled)?;
    let mut spec = machines(desired);
    spec["policyTypes"] = json!(["Ingress"]);
    spec["ingress"] = ingress(desired, observed, isolation).into();
    if isolation.restrict_egress {
        spec["policyTypes"] = json!(["Ingress", "Egress"]);
        spec["egress"] = egress(desired, observed, isolation).into();
    }
    let name = names::network_policy(&desired.identity.name);
    let mut metadata = metadata(desired, &name, &cluster_labels(desired));
    metadata["annotations"][RENDER] = digest(&spec.to_string(), 16).into();
    Some(object(Kind::NetworkPolicy, &metadata, &spec))
}

fn ingress(desired: &Desired, observed: &Observed, isolation: &Isolation) -> Vec<Value> {
    let mut operator = namespace(&desired.settings.operator_namespace);
    operator["podSelector"]["matchLabels"]["app.kubernetes.io/name"] = labels::OPERATOR.into();
    let backups =
        json!({ "podSelector": { "matchLabels": { labels::BACKUP_OF: desired.identity.name } } });
    // Load balancers often hide the client's address, so these ports are open to all.
    let mut public = vec![port("TCP", API_PORT)];
    public.extend(
        published_ports(observed)
            .iter()
            .map(|(protocol, number)| port(protocol, *number)),
    );
    let mut rules = vec![
        json!({ "from": [machines(desired)] }),
        json!({ "from": [operator, backups, restores()], "ports": [port("TCP", ETCD_CLIENT_PORT)] }),
        json!({ "ports": public }),
    ];
    rules.extend(
        isolation
            .allow_from
            .iter()
            .filter_map(|rule| user_rule("from", rule)),
    );
    rules
}

fn egress(desired: &Desired, observed: &Observed, isolation: &Isolation) -> Vec<Value> {
    let dns = |number| [port("UDP", number), port("TCP", number)];
    let mut rules = vec![
        json!({ "to": [machines(desired)] }),
        // No selector matches a node-local DNS cache.
        json!({ "ports": dns(53) }),
        json!({ "to": [namespace("openshift-dns")], "ports": dns(5353) }),
        json!({ "to": [restores()], "ports": [port("TCP", SNAPSHOT_PORT)] }),
    ];
    rules.extend(endpoint_rule(desired, observed));
    rules.extend(
        isolation
            .allow_to
            .iter()
            .filter_map(|rule| user_rule("to", rule)),
    );
    rules
}

/// Lets machines reach an API endpoint that lies outside the pod network.
fn endpoint_rule(desired: &Desired, observed: &Observed) -> Option<Value> {
    let (host, number) = address::published(desired, observed)?;
    let type_ = desired.endpoint().type_;
    let mut hosts: BTreeSet<&str> = BTreeSet::new();
    if type_ == EndpointType::LoadBalancer {
        let service = observed
            .services
            .get(&names::endpoint_service(&desired.identity.name))?;
        hosts.extend(service.load_balancer.iter().map(String::as_str));
    } else if matches!(type_, EndpointType::NodePort | EndpointType::External) {
        hosts.insert(&host);
        hosts.extend(desired.endpoint().host.as_deref());
        // Machines keep the host that they joined with.
        hosts.extend(
            observed
                .secrets
                .values()
                .filter_map(|secret| Some(secret.server.as_ref()?.rsplit_once(':')?.0)),
        );
    }
    let block = |host: &&str| {
        Some(ip_block(
            &IpNet::from(host.parse::<IpAddr>().ok()?).to_string(),
        ))
    };
    let mut rule = json!({ "ports": [port("TCP", number)] });
    // A policy cannot match a DNS name, so a name opens the port for every destination.
    if let Some(blocks) = hosts.iter().map(block).collect::<Option<Value>>() {
        rule["to"] = blocks;
    }
    (!hosts.is_empty()).then_some(rule)
}

/// Skips a rule without a peer, which would allow everyone.
fn user_rule(direction: &str, rule: &IsolationRule) -> Option<Value> {
    let peer = match &rule.cidr {
        Some(cidr) => ip_block(cidr),
        None => namespace(rule.namespace_name.as_ref()?),
    };
    let mut rendered = json!({ direction: [peer] });
    if !rule.ports.is_empty() {
        rendered["ports"] = json!(rule.ports);
    }
    Some(rendered)
}

/// Excludes CDI's Pods, which inherit the cluster's labels from their disk.
fn machines(desired: &Desired) -> Value {
    json!({ "podSelector": { "matchLabels": {
        labels::CLUSTER_UID: desired.identity.uid,
        labels::KUBEVIRT_APP: labels::KUBEVIRT_LAUNCHER,
    }}})
}

fn restores() -> Value {
    json!({ "podSelector": { "matchExpressions": [{ "key": labels::RESTORE, "operator": "Exists" }] } })
}

fn namespace(name: &str) -> Value {
    json!({ "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": name } } })
}

fn ip_block(cidr: &str) -> Value {
    json!({ "ipBlock": { "cidr": cidr } })
}

fn port(protocol: &str, number: u16) -> Value {
    json!({ "protocol": protocol, "port": number })
}
