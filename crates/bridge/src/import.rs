//! Imports Cluster API and CAPK manifests (v1beta1 or v1beta2) as a GuestCluster.
//!
//! Unsupported settings are found by exporting the result again and comparing it with the input.

mod api_server;
mod disks;
mod kubeadm;
mod machine;
mod node;
mod normalize;
mod unsupported;
pub(crate) mod value;
mod workers;

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{
    Addons, Cni, ControlPlane, Endpoint, EndpointType, GuestNetwork, Profile, Topology,
};
use guestcluster_api::{GuestCluster, GuestClusterSpec};
use guestcluster_planner::Desired;
use guestcluster_planner::desired::Settings;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use crate::capi;
use crate::spec_diff::{self, Path, SavedField};
use value::{number, text};

pub use unsupported::Unread;

/// The result of an import.
#[derive(Clone, Debug)]
pub struct Import {
    /// The GuestCluster, not yet validated by the API server.
    pub cluster: GuestCluster,
    /// Settings that were not imported.
    pub unread: Vec<Unread>,
}

/// An import failure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// A referenced object is missing.
    #[error("{kind} {name} not found: pass all objects of one Cluster")]
    Missing {
        /// The kind.
        kind: &'static str,
        /// The referenced name.
        name: String,
    },
    /// The input does not contain exactly one Cluster.
    #[error("found {0} Clusters: pass the objects of exactly one")]
    NotOne(usize),
    /// The export annotation is malformed.
    #[error(
        "cannot parse the Cluster's annotation guestcluster.dev/kept-by-export ({0}): remove it, \
         or export again"
    )]
    Annotation(String),
    /// The objects do not convert to a spec.
    #[error("cannot convert the objects to a GuestCluster: {0}")]
    Spec(String),
}

/// Imports manifests and lists the settings that a GuestCluster cannot express.
///
/// # Errors
/// If objects are missing or cannot be converted.
pub fn import(objects: &[Value]) -> Result<Import, ImportError> {
    let Import { cluster, .. } = read(objects)?;
    let unread = unsupported::find(objects, &cluster);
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

/// Imports manifests without listing unsupported settings.
pub(crate) fn read(objects: &[Value]) -> Result<Import, ImportError> {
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
    let vmi = machine::vmi_spec(template);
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

/// Whether the operator accepts a setting. One that it reserves is skipped and reported as unread.
fn is_valid(set: impl FnOnce(&mut ControlPlane)) -> bool {
    let parse = |cluster: &GuestCluster| Desired::parse(cluster, &Settings::default()).err();
    let mut cluster = GuestCluster::new("import", GuestClusterSpec::default());
    let before = parse(&cluster);
    set(&mut cluster.spec.control_plane);
    parse(&cluster) == before
}

/// Returns whether the text is a DNS-1035 label, as the GuestCluster CRD requires.
pub(crate) fn is_valid_name(text: &str, max_len: usize) -> bool {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    text.len() <= max_len
        && text.starts_with(|c: char| c.is_ascii_lowercase())
        && !text.ends_with('-')
        && text.chars().all(allowed)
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
