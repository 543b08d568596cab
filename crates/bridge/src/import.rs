//! The GuestCluster that manifests of Cluster API and CAPK describe.
//!
//! Both versions of Cluster API's kinds are read. What a GuestCluster cannot say is found by exporting
//! it again: whatever the manifests say beyond that is listed.

mod api_server;
mod disks;
mod kubeadm;
mod machine;
mod node;
mod normalize;
mod unread;
pub(crate) mod value;
mod workers;

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{
    Addons, Cni, ControlPlane, Endpoint, EndpointType, GuestNetwork, Profile, Topology,
};
use guestcluster_api::{GuestCluster, GuestClusterSpec};
use guestcluster_planner::Wanted;
use guestcluster_planner::wanted::Settings;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use crate::capi;
use crate::leaves::{self, Kept, Path};
use value::{number, text};

pub use unread::Unread;

/// A GuestCluster, and what it cannot say of the manifests that it was read from.
#[derive(Clone, Debug)]
pub struct Import {
    /// The GuestCluster. Whether it can be accepted as it is, the API server says.
    pub cluster: GuestCluster,
    /// What was not read.
    pub unread: Vec<Unread>,
}

/// Why nothing is imported.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// A kind is not there, or not the one that is referred to.
    #[error("there is no {kind} {name}: give all objects of one Cluster")]
    Missing {
        /// The kind.
        kind: &'static str,
        /// Its name, as referred to.
        name: String,
    },
    /// There is more than one Cluster.
    #[error("there are {0} Clusters: give the objects of one")]
    NotOne(usize),
    /// The annotation that an export left cannot be read.
    #[error(
        "the annotation guestcluster.dev/kept-by-export of the Cluster cannot be read ({0}): remove it, or export again"
    )]
    Annotation(String),
    /// What was read is no specification.
    #[error("the objects describe no GuestCluster: {0}")]
    Spec(String),
}

/// Reads manifests, and lists what a GuestCluster cannot say of them.
///
/// # Errors
/// If objects are missing, or say what no GuestCluster can be.
pub fn import(objects: &[Value]) -> Result<Import, ImportError> {
    let Import { cluster, .. } = read(objects)?;
    let unread = unread::unread(objects, &cluster);
    Ok(Import { cluster, unread })
}

/// The manifests of one cluster.
struct Objects<'a>(&'a [Value]);

impl<'a> Objects<'a> {
    fn of_kind(&self, kind: &str) -> impl Iterator<Item = &'a Value> {
        self.0.iter().filter(move |object| object["kind"] == kind)
    }

    fn named(&self, kind: &'static str, name: &str) -> Result<&'a Value, ImportError> {
        let mut found = self.of_kind(kind);
        found
            .find(|object| object["metadata"]["name"] == name)
            .ok_or_else(|| ImportError::Missing {
                kind,
                name: name.to_owned(),
            })
    }
}

/// Reads manifests.
pub(crate) fn read(objects: &[Value]) -> Result<Import, ImportError> {
    let all = Objects(objects);
    let clusters: Vec<_> = all.of_kind("Cluster").collect();
    let [cluster] = clusters[..] else {
        return Err(ImportError::NotOne(clusters.len()));
    };
    if cluster["spec"]["topology"].is_object() && cluster["spec"]["controlPlaneRef"].is_null() {
        let why =
            "the Cluster uses a ClusterClass: give the objects that Cluster API generated from it";
        return Err(ImportError::Spec(why.to_owned()));
    }
    let spec = spec(&all, cluster)?;
    let spec = restore(cluster, spec)?;
    let name = text(cluster, "/metadata/name").unwrap_or_default();
    let mut guest = GuestCluster::new(&name, spec);
    guest.metadata.namespace = text(cluster, "/metadata/namespace");
    Ok(Import {
        cluster: guest,
        unread: Vec::new(),
    })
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
    let instance = machine::instance(template);
    let topology = match kubeadm
        .pointer("/spec/kubeadmConfigSpec/initConfiguration/nodeRegistration/taints")
    {
        Some(Value::Array(taints)) if taints.is_empty() => Topology::Converged,
        _ => Topology::Dedicated,
    };
    let replicas = number(kubeadm, "/spec/replicas").unwrap_or(1);
    let profile = if replicas == 1 && instance.pointer("/affinity/podAntiAffinity").is_none() {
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
        placement: machine::placement(instance),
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
        rollout_after: rollout_after(all, kubeadm),
        topology,
        profile,
        control_plane,
        workers: workers::pools(all, cluster)?,
        network: network(cluster, config, instance),
        addons: Addons {
            cni: Cni::None,
            flannel_image: None,
        },
        paused: cluster.pointer("/spec/paused") == Some(&Value::Bool(true)),
        ..GuestClusterSpec::default()
    })
}

/// Ours applies to all pools, so a time that only some have would replace too many machines.
fn rollout_after(all: &Objects<'_>, kubeadm: &Value) -> Option<Time> {
    let of = |object: &Value| {
        value::parsed::<Option<Time>>(object, "/spec/rollout/after")
            .or_else(|| value::parsed(object, "/spec/rolloutAfter"))
    };
    of(kubeadm).filter(|time| {
        all.of_kind("MachineDeployment")
            .all(|pool| of(pool).as_ref() == Some(time))
    })
}

/// Whether the operator accepts a setting. One that it reserves is skipped and reported as unread.
fn is_valid(set: impl FnOnce(&mut ControlPlane)) -> bool {
    let parse = |cluster: &GuestCluster| Wanted::parse(cluster, &Settings::default()).err();
    let mut cluster = GuestCluster::new("import", GuestClusterSpec::default());
    let before = parse(&cluster);
    set(&mut cluster.spec.control_plane);
    parse(&cluster) == before
}

/// Whether a text can be part of host names, as the definition of GuestCluster asks.
pub(crate) fn is_name(text: &str, longest: usize) -> bool {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    text.len() <= longest
        && text.starts_with(|c: char| c.is_ascii_lowercase())
        && !text.ends_with('-')
        && text.chars().all(allowed)
}

fn endpoint(infrastructure: &Value, kubeadm: &Value) -> Endpoint {
    let service = "/spec/controlPlaneServiceTemplate";
    let host = text(infrastructure, "/spec/controlPlaneEndpoint/host");
    let type_ = text(infrastructure, &format!("{service}/spec/type"));
    let own = Endpoint::default();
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
        port: number(infrastructure, "/spec/controlPlaneEndpoint/port").unwrap_or(own.port),
        cert_sans: value::parsed(kubeadm, names),
        annotations: value::parsed(infrastructure, &format!("{service}/metadata/annotations")),
        ..own
    }
}

/// As in Cluster API, kubeadm's own `networking` wins over the Cluster's.
fn network(cluster: &Value, config: &Value, instance: &Value) -> GuestNetwork {
    let at = |field: &str, path: &str| {
        text(config, &format!("/clusterConfiguration/networking/{field}"))
            .filter(|text| !text.is_empty())
            .or_else(|| text(cluster, &format!("/spec/clusterNetwork/{path}")))
    };
    let own = GuestNetwork::default();
    GuestNetwork {
        pod_cidr: at("podSubnet", "pods/cidrBlocks/0").unwrap_or(own.pod_cidr),
        service_cidr: at("serviceSubnet", "services/cidrBlocks/0").unwrap_or(own.service_cidr),
        dns_domain: at("dnsDomain", "serviceDomain").unwrap_or(own.dns_domain),
        machine: machine::network(instance),
    }
}

/// What an export kept beside the objects.
fn restore(cluster: &Value, spec: GuestClusterSpec) -> Result<GuestClusterSpec, ImportError> {
    let annotations = &cluster["metadata"]["annotations"];
    let Some(kept) = annotations[capi::KEPT].as_str() else {
        return Ok(spec);
    };
    let kept: BTreeMap<Path, Kept> =
        serde_json::from_str(kept).map_err(|error| ImportError::Annotation(error.to_string()))?;
    let is_no_spec = |error: serde_json::Error| ImportError::Spec(error.to_string());
    let read = serde_json::to_value(spec).map_err(is_no_spec)?;
    serde_json::from_value(leaves::restore(read, &kept)).map_err(is_no_spec)
}
