//! Converts the manifests of one Cluster to a GuestCluster.

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{
    Addons, Cni, ControlPlane, Endpoint, EndpointType, GuestCluster, GuestClusterSpec,
    GuestNetwork, Profile, Topology,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::objects::{ImportError, Objects};
use super::value::{self, number, text};
use super::{api_server, disks, kubeadm, machine, node, workers};
use crate::capi;
use crate::spec_diff::{self, Path, SavedField};

/// Imports manifests without listing unsupported settings.
pub(crate) fn read(objects: &[Value]) -> Result<GuestCluster, ImportError> {
    let all = Objects(objects);
    let clusters: Vec<_> = all.of_kind("Cluster").collect();
    let [cluster] = clusters[..] else {
        return Err(ImportError::NotOne(clusters.len()));
    };
    if cluster["spec"]["topology"].is_object() && cluster["spec"]["controlPlaneRef"].is_null() {
        let reason =
            "the Cluster uses a ClusterClass: pass the objects that Cluster API generated from it";
        return Err(ImportError::Spec(reason.to_owned()));
    }
    let spec = spec(&all, cluster)?;
    let spec = restore(cluster, spec)?;
    let name = text(cluster, "/metadata/name").unwrap_or_default();
    let mut guest = GuestCluster::new(&name, spec);
    guest.metadata.namespace = text(cluster, "/metadata/namespace");
    Ok(guest)
}

fn spec(all: &Objects<'_>, cluster: &Value) -> Result<GuestClusterSpec, ImportError> {
    let reference = |path: &str| text(cluster, path).unwrap_or_default();
    let infrastructure = all.named(
        "KubevirtCluster",
        &reference("/spec/infrastructureRef/name"),
    )?;
    let kubeadm = all.named(
        "KubeadmControlPlane",
        &reference("/spec/controlPlaneRef/name"),
    )?;
    let template = text(kubeadm, "/spec/machineTemplate/spec/infrastructureRef/name")
        .or_else(|| text(kubeadm, "/spec/machineTemplate/infrastructureRef/name"));
    let template = all.named("KubevirtMachineTemplate", &template.unwrap_or_default())?;
    let vmi = value::vmi_spec(template);
    let topology = match kubeadm
        .pointer("/spec/kubeadmConfigSpec/initConfiguration/nodeRegistration/taints")
    {
        Some(Value::Array(taints)) if taints.is_empty() => Topology::Converged,
        _ => Topology::Dedicated,
    };
    let replicas = number(kubeadm, "/spec/replicas").unwrap_or(1);
    let profile = if replicas == 1 && vmi.pointer("/affinity/podAntiAffinity").is_none() {
        Profile::Lab
    } else {
        Profile::Production
    };
    let config = &kubeadm["spec"]["kubeadmConfigSpec"];
    let hardware = machine::machine(template, Role::ControlPlane);
    let mut control_plane = ControlPlane {
        replicas,
        node: node::read(
            config,
            (topology == Topology::Converged).then_some(&hardware),
        ),
        machine: hardware,
        placement: machine::placement(vmi),
        endpoint: endpoint(infrastructure, kubeadm),
        ..kubeadm::settings(kubeadm)
    };
    api_server::read(&mut control_plane);
    Ok(GuestClusterSpec {
        tenant: machine::tenant(template),
        version: text(kubeadm, "/spec/version").unwrap_or_default(),
        image: disks::image(template),
        image_repository: text(config, "/clusterConfiguration/imageRepository")
            .filter(|text| !text.is_empty()),
        kubeadm_timeout_seconds: None,
        rollout_after: rollout_after(all, kubeadm),
        topology,
        profile,
        control_plane,
        workers: workers::pools(all, cluster)?,
        network: network(cluster, config, vmi),
        addons: Addons {
            cni: Cni::None,
            kube_proxy: kubeadm::skips_kube_proxy(config).then_some(false),
            ..Addons::default()
        },
        paused: cluster.pointer("/spec/paused") == Some(&Value::Bool(true)),
        ..GuestClusterSpec::default()
    })
}

/// `rolloutAfter` applies to all pools, so it is imported only if all pools agree.
fn rollout_after(all: &Objects<'_>, kubeadm: &Value) -> Option<Time> {
    let time_of = |object: &Value| {
        value::parsed::<Option<Time>>(object, "/spec/rollout/after")
            .or_else(|| value::parsed(object, "/spec/rolloutAfter"))
    };
    time_of(kubeadm).filter(|time| {
        all.of_kind("MachineDeployment")
            .all(|pool| time_of(pool).as_ref() == Some(time))
    })
}

fn endpoint(infrastructure: &Value, kubeadm: &Value) -> Endpoint {
    let service = "/spec/controlPlaneServiceTemplate";
    let host = text(infrastructure, "/spec/controlPlaneEndpoint/host");
    let type_ = text(infrastructure, &format!("{service}/spec/type"));
    let defaults = Endpoint::default();
    let type_ = match (type_.as_deref(), &host) {
        (Some("LoadBalancer"), _) => EndpointType::LoadBalancer,
        (Some("NodePort"), _) => EndpointType::NodePort,
        (_, None) => EndpointType::ClusterIp,
        (_, Some(_)) => EndpointType::External,
    };
    let names = "/spec/kubeadmConfigSpec/clusterConfiguration/apiServer/certSANs";
    Endpoint {
        type_,
        host,
        port: number(infrastructure, "/spec/controlPlaneEndpoint/port").unwrap_or(defaults.port),
        cert_sans: value::parsed(kubeadm, names),
        annotations: value::parsed(infrastructure, &format!("{service}/metadata/annotations")),
        ..defaults
    }
}

/// As in Cluster API, kubeadm's own `networking` wins over the Cluster's.
fn network(cluster: &Value, config: &Value, vmi: &Value) -> GuestNetwork {
    let lookup = |field: &str, path: &str| {
        text(config, &format!("/clusterConfiguration/networking/{field}"))
            .filter(|text| !text.is_empty())
            .or_else(|| text(cluster, &format!("/spec/clusterNetwork/{path}")))
    };
    let defaults = GuestNetwork::default();
    GuestNetwork {
        pod_cidr: lookup("podSubnet", "pods/cidrBlocks/0").unwrap_or(defaults.pod_cidr),
        service_cidr: lookup("serviceSubnet", "services/cidrBlocks/0")
            .unwrap_or(defaults.service_cidr),
        dns_domain: lookup("dnsDomain", "serviceDomain").unwrap_or(defaults.dns_domain),
        machine: machine::network(vmi),
        ..defaults
    }
}

/// Restores the fields saved in the export annotation.
fn restore(cluster: &Value, spec: GuestClusterSpec) -> Result<GuestClusterSpec, ImportError> {
    let annotations = &cluster["metadata"]["annotations"];
    let Some(kept) = annotations[capi::KEPT].as_str() else {
        return Ok(spec);
    };
    let kept: BTreeMap<Path, SavedField> =
        serde_json::from_str(kept).map_err(|error| ImportError::Annotation(error.to_string()))?;
    let invalid_spec = |error: serde_json::Error| ImportError::Spec(error.to_string());
    let read = serde_json::to_value(spec).map_err(invalid_spec)?;
    serde_json::from_value(spec_diff::restore(read, &kept)).map_err(invalid_spec)
}
