//! The Service before the API servers of a Cluster, and the address that it gives them.

use std::collections::BTreeMap;

use guestcluster_api::labels::{self, Role};
use guestcluster_foreign::capk::{Endpoint, KubevirtCluster};
use guestcluster_foreign::core::SlimService;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::action::{Action, Plan};
use super::condition::{Severity, Verdict};
use super::seen::Seen;
use super::virtual_machine::role_selector;
use crate::capi;

/// Port of a guest's API, at its endpoint and on its machines.
pub(super) const API_PORT: i32 = 6443;
/// The longest name of a Service.
const SERVICE_NAME: usize = 63;
/// Ports on hosts that Kubernetes gives away, unless an administrator chose others.
const NODE_PORTS: std::ops::RangeInclusive<i32> = 30000..=32767;

/// Annotations by which MetalLB is told an address. It serves no Service that names one in its
/// specification as well.
const CHOSEN_ADDRESS: [&str; 2] = [
    "metallb.io/loadBalancerIPs",
    "metallb.universe.tf/loadBalancerIPs",
];

/// Reason of an endpoint that is not there.
const NOT_PROVISIONED: &str = "LoadBalancerProvisioningFailed";

/// Namespace of the endpoint's Service: what its user wrote, or this one.
pub fn service_namespace<'a>(namespace: &'a str, infra: &'a KubevirtCluster) -> &'a str {
    let template = &infra.spec.control_plane_service_template.metadata;
    template.namespace.as_deref().unwrap_or(namespace)
}

/// Where the guest's API is to be found, or why nowhere.
pub(super) fn plan(seen: &Seen, infra: &KubevirtCluster, plan: &mut Plan) -> Result<(), Verdict> {
    refuse(seen, infra)?;
    // Before the Service is stated: afterwards nothing tells that its port was not our choice.
    if let Some(port) = proxied_port(seen, infra).filter(|port| kept_port(infra) != Some(*port)) {
        plan.actions.push(Action::KeepNodePort(port));
    }
    let desired = service(seen, infra);
    let live = seen.service.as_ref();
    if live.is_none_or(|live| !says(live, &desired)) {
        let refused = seen.refused.as_ref();
        if refused.is_none_or(|refused| refused.is_due) {
            plan.actions.push(Action::ApplyService(desired));
        }
        if let Some(refused) = refused {
            let why = refused.why.clone();
            return Err(Verdict::fails(NOT_PROVISIONED, Severity::Error, why));
        }
    }
    let known = infra
        .spec
        .control_plane_endpoint
        .as_ref()
        .filter(|known| !known.host.is_empty());
    let Some(live) = live else {
        let why = if own_address(infra).is_some() {
            "the Service is lost and is made again at the same address"
        } else {
            "the Service is being made"
        };
        return Err(Verdict::fails(NOT_PROVISIONED, Severity::Info, why));
    };
    match (known, own_address(infra), found(live)) {
        // A user-supplied host does not depend on the load balancer, so it is not in this arm.
        (None, _, None) | (_, Some(_), None) => {
            let why = "the Service waits for the address of its load balancer";
            return Err(Verdict::fails(NOT_PROVISIONED, Severity::Info, why));
        }
        (None, _, Some(found)) => return tell(infra, &found, plan),
        (_, Some(own), Some(found)) if own != found && is_address(&found) => {
            return Err(moved_to(own, &found));
        }
        (Some(known), None, Some(found)) if known.host == found && is_address(&found) => {
            plan.actions.push(Action::KeepAddress(found));
        }
        _ => {}
    }
    match known {
        // Cluster API does not accept a host without a port.
        Some(known) if known.port <= 0 => tell(infra, &known.host, plan),
        _ => Ok(()),
    }
}

/// Cluster API takes the endpoint when it hears that all is ready: it must stand there by then.
fn tell(infra: &KubevirtCluster, host: &str, plan: &mut Plan) -> Result<(), Verdict> {
    plan.actions.push(Action::SetEndpoint(Endpoint {
        host: host.to_owned(),
        port: port(infra.spec.control_plane_endpoint.as_ref()),
    }));
    let why = "the endpoint is being told";
    Err(Verdict::fails(NOT_PROVISIONED, Severity::Info, why))
}

/// The port that a person wrote, who may have a proxy of their own at the Service's address.
fn port(asked: Option<&Endpoint>) -> i32 {
    let written = asked.map(|asked| asked.port).filter(|port| *port > 0);
    written.unwrap_or(API_PORT)
}

/// The address of the endpoint, if the Service has had it. One that it never had is a person's, who leads
/// it to the machines by ways that we do not see.
fn own_address(infra: &KubevirtCluster) -> Option<&str> {
    let known = infra.spec.control_plane_endpoint.as_ref()?;
    let own = infra.annotations().get(capi::SERVICE_ADDRESS)?;
    (*own == known.host).then_some(own)
}

/// The port on hosts that the Service is to have, if that matters to anybody.
fn node_port(seen: &Seen, infra: &KubevirtCluster) -> Option<i32> {
    let known = infra.spec.control_plane_endpoint.as_ref();
    let told = known.map(|known| known.port);
    proxied_port(seen, infra).or_else(|| told.filter(|port| NODE_PORTS.contains(port)))
}

/// The port on hosts to which somebody leads those who call the endpoint, which is elsewhere. With CAPK
/// there is no other way to a Service of type NodePort from outside: it has its port given away, and takes
/// any endpoint that a person wrote.
fn proxied_port(seen: &Seen, infra: &KubevirtCluster) -> Option<i32> {
    if let Some(kept) = kept_port(infra) {
        return Some(kept);
    }
    let known = infra.spec.control_plane_endpoint.as_ref()?;
    let live = seen.service.as_ref().filter(|live| is_on_hosts(live))?;
    let mut ports = live.spec.ports.iter();
    let port = ports.find(|port| port.port == API_PORT)?.node_port?;
    let is_own_address = live.spec.cluster_ip.as_deref() == Some(known.host.as_str());
    // A guest that answers is reached as it is. One that never did may wait for the port of its endpoint.
    let is_ours = live.labels().contains_key(labels::NAMESPACE) || !has_answered(seen);
    let is_asked_for = is_ours && NODE_PORTS.contains(&known.port);
    (port != known.port && !is_own_address && !is_asked_for).then_some(port)
}

/// The same as it was noted.
fn kept_port(infra: &KubevirtCluster) -> Option<i32> {
    let noted = infra.annotations().get(capi::SERVICE_NODE_PORT)?;
    noted.parse().ok()
}

fn has_answered(seen: &Seen) -> bool {
    let status = seen.cluster.as_ref().and_then(|c| c.status.as_ref());
    status.is_some_and(|status| status.initialization.control_plane_initialized)
}

fn is_on_hosts(service: &SlimService) -> bool {
    service.spec.type_.as_deref() == Some("NodePort")
}

fn moved_to(own: &str, at: &str) -> Verdict {
    let message = format!(
        "the Service has the address {at}, but machines and certificates know {own}: give the Service \
         that address back (spec.loadBalancerIP, or the annotation of your load balancer)"
    );
    Verdict::fails(NOT_PROVISIONED, Severity::Error, message)
}

/// The address that a Service has, or the name of its load balancer.
fn found(service: &SlimService) -> Option<String> {
    if service.spec.type_.as_deref() == Some("LoadBalancer") {
        let ingress = service.status.load_balancer.ingress.first()?;
        return ingress.ip.clone().or_else(|| ingress.hostname.clone());
    }
    let address = service.spec.cluster_ip.as_deref();
    address
        .filter(|ip| !ip.is_empty() && *ip != "None")
        .map(str::to_owned)
}

/// What can be told to be wrong before anything is made.
fn refuse(seen: &Seen, infra: &KubevirtCluster) -> Result<(), Verdict> {
    let wrong = |message: String| Err(Verdict::fails(NOT_PROVISIONED, Severity::Error, message));
    let name = capi::endpoint_service(&seen.name);
    if name.len() > SERVICE_NAME {
        let most = SERVICE_NAME - capi::endpoint_service("").len();
        return wrong(format!(
            "the name {} is too long: its Service would be called {name}, and names of Services \
             have at most {SERVICE_NAME} characters; choose one of at most {most}",
            seen.name
        ));
    }
    let namesake = seen.namesake.as_ref();
    if let Some(namesake) = namesake.filter(|other| !is_first(seen, other)) {
        return wrong(format!(
            "the Cluster {namesake} has the Service {name} in the same namespace: give this Cluster \
             another name, or its machines another namespace"
        ));
    }
    match type_of(infra) {
        "ClusterIP" | "LoadBalancer" => Ok(()),
        "NodePort" if leads_to_hosts(seen, infra) => Ok(()),
        "NodePort" => wrong(format!(
            "a Service of type NodePort has no address of its own: write into \
             spec.controlPlaneEndpoint a host that leads to the hosts, and a port from {} to {} that \
             becomes the nodePort",
            NODE_PORTS.start(),
            NODE_PORTS.end()
        )),
        other => wrong(format!(
            "spec.controlPlaneServiceTemplate.spec.type {other} is not served: write ClusterIP, \
             NodePort or LoadBalancer"
        )),
    }
}

/// Whether an endpoint leads to a Service of type NodePort. One that is in use does, whatever it says: CAPK
/// writes the address that the Service has inside the cluster, or a person has a proxy there.
fn leads_to_hosts(seen: &Seen, infra: &KubevirtCluster) -> bool {
    let known = infra.spec.control_plane_endpoint.as_ref();
    let Some(known) = known.filter(|known| !known.host.is_empty()) else {
        return false;
    };
    let is_in_use = match &seen.service {
        Some(live) => {
            is_on_hosts(live) || live.spec.cluster_ip.as_deref() == Some(known.host.as_str())
        }
        // It is lost, and is made again.
        None => infra.status.as_ref().is_some_and(|status| status.ready),
    };
    is_in_use || NODE_PORTS.contains(&known.port)
}

/// Of two Clusters that want one Service it is for the one that it names, and before it is there for the
/// first by name.
fn is_first(seen: &Seen, other: &str) -> bool {
    match &seen.service {
        Some(service) => service.labels().get(labels::NAMESPACE) == Some(&seen.namespace),
        None => *format!("{}/{}", seen.namespace, seen.name) < *other,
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

fn is_address(host: &str) -> bool {
    host.parse::<std::net::IpAddr>().is_ok()
}

/// The Service as it is to be. One that is made anew asks for the address that its guest knows.
fn service(seen: &Seen, infra: &KubevirtCluster) -> Value {
    let template = &infra.spec.control_plane_service_template.metadata;
    let mut all_labels = template.labels.clone().unwrap_or_default();
    all_labels.insert(capi::CLUSTER_NAME.to_owned(), seen.name.clone());
    all_labels.insert(labels::NAMESPACE.to_owned(), seen.namespace.clone());
    let type_ = type_of(infra);
    let mut port = json!({ "port": API_PORT, "targetPort": API_PORT, "protocol": "TCP" });
    if let Some(on_hosts) = node_port(seen, infra).filter(|_| type_ == "NodePort") {
        port["nodePort"] = json!(on_hosts);
    }
    let mut spec = json!({
        "type": type_,
        "selector": role_selector(seen, Role::ControlPlane),
        "ports": [port],
    });
    let annotations = template.annotations.as_ref().filter(|all| !all.is_empty());
    let is_chosen = annotations.is_some_and(|all| {
        let mut choices = CHOSEN_ADDRESS.iter();
        choices.any(|choice| all.contains_key(*choice))
    });
    match (type_, own_address(infra)) {
        ("ClusterIP" | "NodePort", Some(address)) if seen.service.is_none() => {
            spec["clusterIP"] = json!(address);
        }
        ("LoadBalancer", Some(address)) if !is_chosen => spec["loadBalancerIP"] = json!(address),
        _ => {}
    }
    let mut metadata = json!({
        "name": capi::endpoint_service(&seen.name),
        "namespace": service_namespace(seen.place.namespace(&seen.namespace), infra),
        "labels": all_labels,
    });
    if let Some(annotations) = annotations {
        metadata["annotations"] = json!(annotations);
    }
    json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec })
}

/// Whether a live Service is as it is to be. What it has besides is somebody else's.
fn says(live: &SlimService, desired: &Value) -> bool {
    let node_port = desired["spec"]["ports"][0]["nodePort"].as_i64();
    let mut ports = live.spec.ports.iter();
    covers(
        live.metadata.labels.as_ref(),
        &desired["metadata"]["labels"],
    ) && covers(
        live.metadata.annotations.as_ref(),
        &desired["metadata"]["annotations"],
    ) && covers(live.spec.selector.as_ref(), &desired["spec"]["selector"])
        && live.spec.type_.as_deref() == desired["spec"]["type"].as_str()
        && ports.any(|live| {
            live.port == API_PORT
                && node_port.is_none_or(|wanted| live.node_port.map(i64::from) == Some(wanted))
        })
}

fn covers(live: Option<&BTreeMap<String, String>>, wanted: &Value) -> bool {
    let mut wanted = wanted.as_object().into_iter().flatten();
    wanted.all(|(key, value)| {
        live.and_then(|live| live.get(key)).map(String::as_str) == value.as_str()
    })
}
