//! Builds the Cluster and KubevirtCluster, which hold the CIDRs and the endpoint.

use guestcluster_api::spec::EndpointType;
use guestcluster_planner::model::desired::Desired;
use serde_json::{Value, json};

use super::metadata::metadata;
use super::{ApiVersion, control_plane};
use crate::capi;

/// The fixed port of CAPK's endpoint Service.
pub(super) const PORT: i32 = 6443;

pub(super) fn cluster(desired: &Desired, version: ApiVersion) -> [Value; 2] {
    let name = &desired.identity.name;
    let infrastructure = (capi::INFRASTRUCTURE, "KubevirtCluster");
    let control_plane = control_plane::name(desired);
    let mut spec = json!({
        "clusterNetwork": {
            "pods": { "cidrBlocks": [desired.network.pod_cidr] },
            "services": { "cidrBlocks": [desired.network.service_cidr] },
            "serviceDomain": desired.network.dns_domain,
        },
        "infrastructureRef": version.reference(infrastructure, name),
        "controlPlaneRef": version.reference(control_plane::KIND, &control_plane),
    });
    if desired.paused {
        spec["paused"] = json!(true);
    }
    let cluster = json!({
        "apiVersion": version.for_group(capi::CORE),
        "kind": "Cluster",
        "metadata": metadata(desired, name),
        "spec": spec,
    });
    let kubevirt = json!({
        "apiVersion": version.for_group(capi::INFRASTRUCTURE),
        "kind": "KubevirtCluster",
        "metadata": metadata(desired, name),
        "spec": endpoint(desired),
    });
    [cluster, kubevirt]
}

/// CAPK needs both host and port, or neither. An unallocated nodePort is not known here.
fn endpoint(desired: &Desired) -> Value {
    let endpoint = desired.endpoint();
    let (type_, port) = match endpoint.type_ {
        EndpointType::LoadBalancer => ("LoadBalancer", Some(PORT)),
        EndpointType::ClusterIp | EndpointType::Vip => ("ClusterIP", Some(PORT)),
        EndpointType::External => ("ClusterIP", Some(endpoint.port)),
        EndpointType::NodePort => (
            "ClusterIP",
            Some(endpoint.port).filter(|port| *port >= 30_000),
        ),
    };
    let mut service = json!({ "spec": { "type": type_ } });
    if !endpoint.annotations.is_empty() {
        service["metadata"] = json!({ "annotations": endpoint.annotations });
    }
    let mut spec = json!({ "controlPlaneServiceTemplate": service });
    if let (Some(host), Some(port)) = (&endpoint.host, port) {
        spec["controlPlaneEndpoint"] = json!({ "host": host, "port": port });
    }
    spec
}
