//! Renders the endpoint Service and the machines' address Services.

use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use guestcluster_api::spec::EndpointType;
use serde_json::{Value, json};

use super::{cluster_labels, launcher_selector, machine_labels, metadata, object, role_selector};
use crate::model::action::{Kind, Object};
use crate::model::desired::{Desired, Pool};
use crate::model::digest::{RENDER, digest};
use crate::model::site::load_balancing::request_early_address;

pub(crate) const API_PORT: u16 = 6443;
pub(crate) const ETCD_CLIENT_PORT: u16 = 2379;
pub(crate) const ETCD_PEER_PORT: u16 = 2380;
pub(crate) const KUBELET_PORT: u16 = 10250;

/// Renders the endpoint Service. It selects ready launcher Pods, so it works while the operator is
/// down.
pub fn endpoint_service(desired: &Desired) -> Object {
    let name = names::endpoint_service(&desired.identity.name);
    let mut metadata = metadata(desired, &name, &cluster_labels(desired));
    let mut annotations = json!(desired.endpoint().annotations);
    annotations[RENDER] = json!(endpoint_digest(desired));
    metadata["annotations"] = annotations;
    object(Kind::Service, &metadata, &endpoint_spec(desired))
}

/// Renders the endpoint Service for a write. What this adds is outside the digest, so its absence
/// causes no write and is no drift.
pub(crate) fn applied_endpoint(desired: &Desired) -> Object {
    let mut service = endpoint_service(desired);
    request_early_address(&mut service.body);
    service
}

/// Requests IPv4 for a Service that does not exist yet. It would otherwise get the infrastructure's
/// first IP family. Updates name no family, so an existing Service keeps the ones it has.
pub(crate) fn with_ipv4(mut service: Object) -> Object {
    service.body["spec"]["ipFamilies"] = json!(["IPv4"]);
    service
}

/// Renders the endpoint Service with its previous ClusterIP.
pub(crate) fn former_endpoint_service(desired: &Desired, address: &str) -> Object {
    let mut service = endpoint_service(desired);
    service.body["spec"]["clusterIP"] = json!(address);
    service
}

/// Returns the digest that an up-to-date endpoint Service is annotated with.
pub fn endpoint_digest(desired: &Desired) -> String {
    let applied = json!([endpoint_spec(desired), desired.endpoint().annotations]);
    digest(&applied.to_string(), 16)
}

fn endpoint_spec(desired: &Desired) -> Value {
    let endpoint = desired.endpoint();
    let mut selector = role_selector(desired, Role::ControlPlane);
    selector[labels::ENDPOINT] = json!(labels::ENDPOINT_SERVING);
    let mut port = json!({
        "name": "https",
        "port": endpoint.port,
        "targetPort": API_PORT,
        "protocol": "TCP",
    });
    let type_ = match endpoint.type_ {
        EndpointType::LoadBalancer => "LoadBalancer",
        EndpointType::NodePort => "NodePort",
        EndpointType::ClusterIp | EndpointType::External | EndpointType::Vip => "ClusterIP",
    };
    // A port in the NodePort range also pins the node port.
    if endpoint.type_ == EndpointType::NodePort && endpoint.port >= 30_000 {
        port["nodePort"] = json!(endpoint.port);
    }
    let mut spec = json!({ "type": type_, "selector": selector, "ports": [port] });
    if let Some(class) = &endpoint.load_balancer_class {
        spec["loadBalancerClass"] = json!(class);
    }
    if let Some(ranges) = &endpoint.source_ranges {
        spec["loadBalancerSourceRanges"] = json!(ranges);
    }
    spec
}

/// With masquerade, the Service IP is also the Node IP, so it must expose the kubelet and VXLAN
/// too.
fn address_ports(desired: &Desired, pool: &Pool) -> Value {
    let port = |name: &str, port: u16, protocol: &str| json!({ "name": name, "port": port, "protocol": protocol });
    let mut ports = Vec::new();
    if pool.role == Role::ControlPlane {
        ports.extend([
            port("api", API_PORT, "TCP"),
            port("etcd-client", ETCD_CLIENT_PORT, "TCP"),
            port("etcd-peer", ETCD_PEER_PORT, "TCP"),
        ]);
    }
    if desired.is_masqueraded() {
        ports.extend([
            port("kubelet", KUBELET_PORT, "TCP"),
            port("vxlan", desired.network.overlay_port(), "UDP"),
        ]);
    }
    Value::Array(ports)
}

/// Renders the Service that gives a machine a stable IP. kubeadm writes that IP into static Pods,
/// certificates and etcd, whereas the Pod IP changes on every restart.
///
/// A bridged machine's Service selects its launcher Pod, so that it follows a restart without the
/// operator. A masqueraded machine's cannot, because its two Pods in a live migration have two addresses.
pub fn address_service(desired: &Desired, pool: &Pool, machine: &str) -> Object {
    let metadata = metadata(desired, machine, &machine_labels(desired, pool, machine));
    let mut spec = json!({ "type": "ClusterIP", "ports": address_ports(desired, pool) });
    if !desired.is_masqueraded() {
        spec["selector"] = launcher_selector(desired, pool.role);
        spec["selector"][labels::MACHINE] = json!(machine);
        // A member becomes ready only after its peers have reached it.
        spec["publishNotReadyAddresses"] = json!(true);
    }
    object(Kind::Service, &metadata, &spec)
}

/// Renders the address Service with the ClusterIP that the machine joined with.
pub(crate) fn former_address_service(
    desired: &Desired,
    pool: &Pool,
    machine: &str,
    address: &str,
) -> Object {
    let mut service = address_service(desired, pool, machine);
    service.body["spec"]["clusterIP"] = json!(address);
    service
}

/// Renders the address Service's EndpointSlice. Without `address` it is empty, so connections fail
/// fast.
pub fn address_slice(
    desired: &Desired,
    pool: &Pool,
    machine: &str,
    address: Option<&str>,
) -> Object {
    let mut labels = machine_labels(desired, pool, machine);
    labels.insert("kubernetes.io/service-name".to_owned(), machine.to_owned());
    labels.insert(
        "endpointslice.kubernetes.io/managed-by".to_owned(),
        "guestcluster.dev".to_owned(),
    );
    let endpoints: Vec<Value> = address
        .map(|address| json!({ "addresses": [address], "conditions": { "ready": true } }))
        .into_iter()
        .collect();
    let body = json!({
        "apiVersion": Kind::EndpointSlice.api_version(),
        "kind": Kind::EndpointSlice.name(),
        "metadata": metadata(desired, machine, &labels),
        "addressType": "IPv4",
        "endpoints": endpoints,
        "ports": address_ports(desired, pool),
    });
    Object {
        kind: Kind::EndpointSlice,
        name: machine.to_owned(),
        body,
    }
}
