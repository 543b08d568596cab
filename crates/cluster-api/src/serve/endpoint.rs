//! Reconciles the control-plane Service and the endpoint derived from it.

use std::collections::BTreeMap;

use guestcluster_api::labels::{self, Role};
use guestcluster_external_apis::capk::{Endpoint, KubevirtCluster};
use guestcluster_external_apis::core::SlimService;
use guestcluster_planner::model::digest::{RENDER, digest};
use guestcluster_planner::model::site::load_balancing::request_early_address;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::action::{Action, Plan};
use super::condition::{Severity, Verdict};
use super::observed::Observed;
use super::virtual_machine::{API_PORT, role_selector};
use crate::capi;

const MAX_SERVICE_NAME: usize = 63;
/// The default nodePort range.
const NODE_PORTS: std::ops::RangeInclusive<i32> = 30000..=32767;

/// MetalLB ignores a Service that sets both one of these and `loadBalancerIP`.
const METALLB_IP_ANNOTATIONS: [&str; 2] = [
    "metallb.io/loadBalancerIPs",
    "metallb.universe.tf/loadBalancerIPs",
];

const NOT_PROVISIONED: &str = "LoadBalancerProvisioningFailed";

/// Returns the Service's namespace: the template's, or else `namespace`.
pub fn service_namespace<'a>(namespace: &'a str, infra: &'a KubevirtCluster) -> &'a str {
    let template = &infra.spec.control_plane_service_template.metadata;
    template.namespace.as_deref().unwrap_or(namespace)
}

/// Reconciles the Service and endpoint. The error explains why the endpoint is unavailable.
pub(super) fn plan(
    observed: &Observed,
    infra: &KubevirtCluster,
    plan: &mut Plan,
) -> Result<(), Verdict> {
    validate(observed, infra)?;
    // Record the port first: after the apply it would look like our own choice.
    let proxied = proxied_port(observed, infra);
    if let Some(port) = proxied.filter(|port| recorded_port(infra) != Some(*port)) {
        plan.actions.push(Action::KeepNodePort(port));
    }
    let mut desired = service(observed, infra);
    let live = observed.service.as_ref();
    if live.is_none_or(|live| !is_up_to_date(live, &desired)) {
        check_host_ports(observed, &desired)?;
        request_early_address(&mut desired);
        let refused = observed.refused.as_ref();
        if refused.is_none_or(|refused| refused.is_due) {
            plan.actions.push(Action::ApplyService(desired));
        }
        if let Some(refused) = refused {
            let message = refused.why.clone();
            return Err(Verdict::fails(NOT_PROVISIONED, Severity::Error, message));
        }
    }
    let endpoint = configured_endpoint(infra);
    let Some(live) = live else {
        let message = if recorded_address(infra).is_some() {
            "recreating the deleted Service with the same address"
        } else {
            "creating the Service"
        };
        return Err(Verdict::fails(NOT_PROVISIONED, Severity::Info, message));
    };
    match (endpoint, recorded_address(infra), service_address(live)) {
        // A user-supplied host does not depend on the load balancer, so it is not in this arm.
        (None, _, None) | (_, Some(_), None) => {
            let message = "waiting for the Service's load balancer address";
            return Err(Verdict::fails(NOT_PROVISIONED, Severity::Info, message));
        }
        (None, _, Some(found)) => return set_endpoint(infra, &found, plan),
        (_, Some(expected), Some(found)) if expected != found && is_ip(&found) => {
            return Err(address_changed(expected, &found));
        }
        (Some(endpoint), None, Some(found)) if endpoint.host == found && is_ip(&found) => {
            plan.actions.push(Action::KeepAddress(found));
        }
        _ => {}
    }
    match endpoint {
        // Cluster API does not accept a host without a port.
        Some(endpoint) if endpoint.port <= 0 => set_endpoint(infra, &endpoint.host, plan),
        _ => Ok(()),
    }
}

fn check_host_ports(observed: &Observed, service: &Value) -> Result<(), Verdict> {
    let held = observed.service.as_ref().map(SlimService::exposed_ports);
    let Some(conflict) = observed
        .load_balancing
        .conflict(service, &held.unwrap_or_default())
    else {
        return Ok(());
    };
    let message = format!(
        "{conflict}: set spec.controlPlaneServiceTemplate.spec.type to ClusterIP or NodePort"
    );
    Err(Verdict::fails(NOT_PROVISIONED, Severity::Error, message))
}

/// Cluster API copies the endpoint when it sees `ready`, so it must be set first.
fn set_endpoint(infra: &KubevirtCluster, host: &str, plan: &mut Plan) -> Result<(), Verdict> {
    // Keep a user-supplied port, which may belong to a proxy at the Service's address.
    let configured = infra.spec.control_plane_endpoint.as_ref().map(|e| e.port);
    plan.actions.push(Action::SetEndpoint(Endpoint {
        host: host.to_owned(),
        port: configured.filter(|port| *port > 0).unwrap_or(API_PORT),
    }));
    let message = "setting spec.controlPlaneEndpoint";
    Err(Verdict::fails(NOT_PROVISIONED, Severity::Info, message))
}

/// Returns the endpoint host if it came from the Service. Any other host is routed by the user.
fn recorded_address(infra: &KubevirtCluster) -> Option<&str> {
    let endpoint = infra.spec.control_plane_endpoint.as_ref()?;
    let expected = infra.annotations().get(capi::SERVICE_ADDRESS)?;
    (*expected == endpoint.host).then_some(expected)
}

/// Returns the nodePort that the Service must have, if any.
fn node_port(observed: &Observed, infra: &KubevirtCluster) -> Option<i32> {
    let endpoint = infra.spec.control_plane_endpoint.as_ref();
    let endpoint_port = endpoint.map(|endpoint| endpoint.port);
    proxied_port(observed, infra).or_else(|| endpoint_port.filter(|port| NODE_PORTS.contains(port)))
}

/// Returns the nodePort behind an external proxy. With CAPK a proxy is the only way to expose a
/// NodePort Service: the port is auto-allocated and any endpoint is accepted.
fn proxied_port(observed: &Observed, infra: &KubevirtCluster) -> Option<i32> {
    if let Some(recorded) = recorded_port(infra) {
        return Some(recorded);
    }
    let endpoint = infra.spec.control_plane_endpoint.as_ref()?;
    let live = observed.service.as_ref().filter(|s| is_node_port(s))?;
    let mut ports = live.spec.ports.iter();
    let port = ports.find(|port| port.port == API_PORT)?.node_port?;
    let is_own_address = live.spec.cluster_ip.as_deref() == Some(endpoint.host.as_str());
    // A working guest keeps its port. An uninitialized one may need the endpoint's port.
    let is_ours = live.labels().contains_key(labels::NAMESPACE) || !is_initialized(observed);
    let is_requested = is_ours && NODE_PORTS.contains(&endpoint.port);
    (port != endpoint.port && !is_own_address && !is_requested).then_some(port)
}

fn configured_endpoint(infra: &KubevirtCluster) -> Option<&Endpoint> {
    let endpoint = infra.spec.control_plane_endpoint.as_ref();
    endpoint.filter(|endpoint| !endpoint.host.is_empty())
}

fn recorded_port(infra: &KubevirtCluster) -> Option<i32> {
    let recorded = infra.annotations().get(capi::SERVICE_NODE_PORT)?;
    recorded.parse().ok()
}

fn is_initialized(observed: &Observed) -> bool {
    let status = observed.cluster.as_ref().and_then(|c| c.status.as_ref());
    status.is_some_and(|status| status.initialization.control_plane_initialized)
}

fn is_node_port(service: &SlimService) -> bool {
    service.spec.type_.as_deref() == Some("NodePort")
}

fn address_changed(expected: &str, actual: &str) -> Verdict {
    let message = format!(
        "the Service has address {actual}, but machines and certificates use {expected}: restore \
         it with spec.loadBalancerIP or your load balancer's annotation"
    );
    Verdict::fails(NOT_PROVISIONED, Severity::Error, message)
}

/// Returns the Service's IP or load balancer hostname.
fn service_address(service: &SlimService) -> Option<String> {
    if service.spec.type_.as_deref() == Some("LoadBalancer") {
        let ingress = service.status.load_balancer.ingress.first()?;
        return ingress.ip.clone().or_else(|| ingress.hostname.clone());
    }
    let address = service.spec.cluster_ip.as_deref();
    address
        .filter(|ip| !ip.is_empty() && *ip != "None")
        .map(str::to_owned)
}

fn validate(observed: &Observed, infra: &KubevirtCluster) -> Result<(), Verdict> {
    let invalid = |message: String| Err(Verdict::fails(NOT_PROVISIONED, Severity::Error, message));
    let name = capi::endpoint_service(&observed.name);
    if name.len() > MAX_SERVICE_NAME {
        let max_len = MAX_SERVICE_NAME - capi::endpoint_service("").len();
        return invalid(format!(
            "Cluster name {} is too long: Service name {name} exceeds {MAX_SERVICE_NAME} \
             characters; use a name of at most {max_len}",
            observed.name
        ));
    }
    let conflicting = observed.conflicting_cluster.as_ref();
    if let Some(conflicting) = conflicting.filter(|other| !wins_name_conflict(observed, other)) {
        return invalid(format!(
            "Cluster {conflicting} already uses Service {name} in the same namespace: use another \
             Cluster name or VM namespace"
        ));
    }
    match type_of(infra) {
        "ClusterIP" | "LoadBalancer" => Ok(()),
        "NodePort" if routes_to_node_port(observed, infra) => Ok(()),
        "NodePort" => invalid(format!(
            "a NodePort Service has no external address: set spec.controlPlaneEndpoint to a host \
             that routes to the infrastructure Nodes and a nodePort from {} to {}",
            NODE_PORTS.start(),
            NODE_PORTS.end()
        )),
        other => invalid(format!(
            "spec.controlPlaneServiceTemplate.spec.type {other} is not supported: use ClusterIP, \
             NodePort or LoadBalancer"
        )),
    }
}

/// Returns whether the endpoint can reach a NodePort Service. One already in use can: it is either
/// the cluster IP that CAPK wrote or a user's proxy.
fn routes_to_node_port(observed: &Observed, infra: &KubevirtCluster) -> bool {
    let Some(endpoint) = configured_endpoint(infra) else {
        return false;
    };
    let is_in_use = match &observed.service {
        Some(live) => {
            is_node_port(live) || live.spec.cluster_ip.as_deref() == Some(endpoint.host.as_str())
        }
        // The Service was deleted and will be recreated.
        None => infra.status.as_ref().is_some_and(|status| status.ready),
    };
    is_in_use || NODE_PORTS.contains(&endpoint.port)
}

/// An existing Service belongs to the Cluster in its labels. Otherwise the first by name wins.
fn wins_name_conflict(observed: &Observed, other: &str) -> bool {
    match &observed.service {
        Some(service) => service.labels().get(labels::NAMESPACE) == Some(&observed.namespace),
        None => *format!("{}/{}", observed.namespace, observed.name) < *other,
    }
}

fn type_of(infra: &KubevirtCluster) -> &str {
    let template = &infra.spec.control_plane_service_template.spec;
    template
        .type_
        .as_deref()
        .filter(|t| !t.is_empty())
        .unwrap_or("ClusterIP")
}

fn is_ip(host: &str) -> bool {
    host.parse::<std::net::IpAddr>().is_ok()
}

/// Builds the desired Service. A recreated Service requests the address that the guest uses.
fn service(observed: &Observed, infra: &KubevirtCluster) -> Value {
    let template = &infra.spec.control_plane_service_template.metadata;
    let mut all_labels = template.labels.clone().unwrap_or_default();
    all_labels.insert(labels::CAPI_CLUSTER.to_owned(), observed.name.clone());
    all_labels.insert(labels::NAMESPACE.to_owned(), observed.namespace.clone());
    // Shows that a key was removed from the template, which comparing the remaining ones cannot.
    let keys = [&template.labels, &template.annotations]
        .map(|map| map.iter().flat_map(BTreeMap::keys).collect::<Vec<_>>());
    all_labels.insert(RENDER.to_owned(), digest(&json!(keys).to_string(), 16));
    let type_ = type_of(infra);
    let mut port = json!({ "port": API_PORT, "targetPort": API_PORT, "protocol": "TCP" });
    if let Some(number) = node_port(observed, infra).filter(|_| type_ == "NodePort") {
        port["nodePort"] = json!(number);
    }
    let mut spec = json!({
        "type": type_,
        "selector": role_selector(observed, Role::ControlPlane),
        "ports": [port],
    });
    let annotations = template.annotations.as_ref().filter(|all| !all.is_empty());
    let is_chosen = annotations.is_some_and(|all| {
        let mut choices = METALLB_IP_ANNOTATIONS.iter();
        choices.any(|choice| all.contains_key(*choice))
    });
    match (type_, recorded_address(infra)) {
        ("ClusterIP" | "NodePort", Some(address)) if observed.service.is_none() => {
            spec["clusterIP"] = json!(address);
        }
        ("LoadBalancer", Some(address)) if !is_chosen => spec["loadBalancerIP"] = json!(address),
        _ => {}
    }
    if observed.service.is_none() && needs_ipv4(observed, infra) {
        spec["ipFamilies"] = json!(["IPv4"]);
    }
    let mut metadata = json!({
        "name": capi::endpoint_service(&observed.name),
        "namespace": service_namespace(observed.infra_cluster.namespace(&observed.namespace), infra),
        "labels": all_labels,
    });
    if let Some(annotations) = annotations {
        metadata["annotations"] = json!(annotations);
    }
    json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec })
}

/// As with CAPK, other Clusters get the infrastructure's first IP family, which may be its only one.
fn needs_ipv4(observed: &Observed, infra: &KubevirtCluster) -> bool {
    let pod_cidr = || {
        let network = observed.cluster.as_ref()?.spec.cluster_network.as_ref()?;
        network.pods.cidr_blocks.first().map(String::as_str)
    };
    let address = recorded_address(infra).or_else(pod_cidr);
    address.is_some_and(|address| !address.contains(':'))
}

/// Ignores fields added by others.
fn is_up_to_date(live: &SlimService, desired: &Value) -> bool {
    let metadata = &desired["metadata"];
    let node_port = desired["spec"]["ports"][0]["nodePort"].as_i64();
    let mut ports = live.spec.ports.iter();
    let mut labels = metadata["labels"].clone();
    if live.labels().contains_key(RENDER) {
        if !has_same_backends(live, desired) {
            return false;
        }
    } else {
        // Taking over a Service from CAPK or an older release must not revert manual changes.
        labels[RENDER] = Value::Null;
    }
    covers(Some(live.labels()), &labels)
        && covers(Some(live.annotations()), &metadata["annotations"])
        && covers(live.spec.selector.as_ref(), &desired["spec"]["selector"])
        && live.spec.type_.as_deref() == desired["spec"]["type"].as_str()
        && ports.any(|live| {
            live.port == API_PORT
                && node_port.is_none_or(|expected| live.node_port.map(i64::from) == Some(expected))
        })
}

fn has_same_backends(live: &SlimService, desired: &Value) -> bool {
    let mut ports = live.spec.ports.iter();
    json!(live.spec.selector) == desired["spec"]["selector"]
        && ports.any(|port| port.port == API_PORT && json!(port.target_port) == API_PORT)
}

fn covers(live: Option<&BTreeMap<String, String>>, desired: &Value) -> bool {
    let mut desired = desired.as_object().into_iter().flatten();
    desired.all(|(key, value)| {
        live.and_then(|live| live.get(key)).map(String::as_str) == value.as_str()
    })
}
