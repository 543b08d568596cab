//! Who may connect to a guest's machines.
//!
//! Load balancers, and kube-proxy with `masqueradeAll`, replace the client's address with a host's.

use guestcluster_api::labels;
use serde_json::{Value, json};

use super::{
    all_except, ip_block, labelled, machines, namespace, pod_cidrs, port, requested, restores,
    user_rule,
};
use crate::manifests::mirrors::mirrors;
use crate::manifests::service::{API_PORT, ETCD_CLIENT_PORT, ETCD_PEER_PORT, KUBELET_PORT};
use crate::model::cidr::Cidr;
use crate::model::desired::Desired;
use crate::model::observed::Observed;

pub(super) fn rules(desired: &Desired, observed: &Observed) -> Vec<Value> {
    let mut peers = vec![machines(desired)];
    // `virtctl ssh` and `port-forward`, which RBAC guards.
    let kubevirt = observed.isolation.kubevirt_namespace.as_deref();
    peers.extend(kubevirt.map(|name| labelled(namespace(name), labels::KUBEVIRT_APP, "virt-api")));
    let mut rules = vec![json!({ "from": peers })];
    rules.extend(through_cluster_ips(desired, observed));

    let ranges = desired.endpoint().source_ranges.as_deref();
    let api = vec![port("TCP", API_PORT)];
    let mut api = published(desired, observed, api, ranges.unwrap_or_default());
    if let Some(peers) = api.get_mut("from").and_then(Value::as_array_mut) {
        // The CSI controller, the autoscaler, and the Pods of backups and restores.
        let no_vm = json!({ "key": labels::KUBEVIRT_APP, "operator": "DoesNotExist" });
        peers.push(json!({ "podSelector": { "matchExpressions": [no_vm] } }));
    }
    rules.push(api);
    for (_, mirror) in mirrors(observed) {
        let ports = mirror.mirrored_ports.iter().flatten();
        let ports: Vec<_> = ports.map(|(name, number)| port(name, *number)).collect();
        // A rule without ports would open all of them.
        if !ports.is_empty() {
            rules.push(published(desired, observed, ports, &mirror.source_ranges));
        }
    }
    let own = requested(desired).into_iter();
    let allowed = own.flat_map(|own| &own.allow_from);
    let allowed = desired.settings.isolation.allow_from.iter().chain(allowed);
    rules.extend(allowed.filter_map(|rule| user_rule("from", rule)));
    rules
}

/// The ports at which machines reach each other through their address Services.
fn through_cluster_ips(desired: &Desired, observed: &Observed) -> Vec<Value> {
    let mut ports = vec![port("TCP", ETCD_CLIENT_PORT), port("TCP", ETCD_PEER_PORT)];
    let mut rules = Vec::new();
    if requested(desired).is_some() {
        let backups = labelled(Value::Null, labels::BACKUP_OF, &desired.identity.name);
        let clients = [operator(desired), backups, restores()];
        rules.push(json!({ "from": clients, "ports": [port("TCP", ETCD_CLIENT_PORT)] }));
    } else {
        // etcd demands certificates, and its quorum must not depend on knowing every host's address.
        rules.push(json!({ "ports": std::mem::take(&mut ports) }));
    }
    if desired.is_masqueraded() {
        let overlay = desired.network.overlay_port();
        ports.extend([port("TCP", KUBELET_PORT), port("UDP", overlay)]);
    }
    let hosts: Vec<_> = observed.isolation.hosts.iter().map(ip_block).collect();
    if !hosts.is_empty() && !ports.is_empty() {
        rules.push(json!({ "from": hosts, "ports": ports }));
    }
    rules
}

/// The load balancer enforces source ranges, so it remains to refuse the Pods that bypass it.
fn published(
    desired: &Desired,
    observed: &Observed,
    ports: Vec<Value>,
    ranges: &[String],
) -> Value {
    let mut rule = json!({ "ports": Value::Array(ports) });
    let listed = ranges.iter().filter_map(|range| range.trim().parse().ok());
    let listed: Vec<Cidr> = listed.collect();
    if ranges.is_empty() || listed.iter().any(|range| range.prefix_len() == 0) {
        return rule;
    }
    let pods = pod_cidrs(desired, observed);
    let exempt = listed.iter().chain(observed.isolation.hosts.iter());
    let exempt = exempt.filter(|cidr| pods.iter().any(|pods| pods.overlaps(**cidr)));
    let others = [all_except(pods.iter().copied()), operator(desired)];
    rule["from"] = others.into_iter().chain(exempt.map(ip_block)).collect();
    rule
}

fn operator(desired: &Desired) -> Value {
    let own = namespace(&desired.settings.operator_namespace);
    labelled(own, "app.kubernetes.io/name", labels::OPERATOR)
}
