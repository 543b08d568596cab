//! The parts of a guest's LoadBalancer Service that its mirror depends on.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels;
use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec, SessionAffinityConfig};
use k8s_openapi::jiff::Timestamp;

use super::exposure::limits_exposure;
use super::limits::Limits;
use crate::model::digest::digest;

/// Type of the operator's condition on a guest Service.
pub const CONDITION: &str = "guestcluster.dev/LoadBalancerReady";
/// The older form of `spec.loadBalancerSourceRanges`.
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
/// Annotations of deployment tools, which nobody expects on a mirror.
const TOOL_PREFIXES: [&str; 3] = [
    "kubectl.kubernetes.io/",
    "meta.helm.sh/",
    "argocd.argoproj.io/",
];
const MAX_IGNORED: usize = 8;

/// Identifies a guest Service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceRef {
    /// Namespace.
    pub namespace: String,
    /// Name.
    pub name: String,
    /// UID.
    pub uid: String,
}

impl std::fmt::Display for ServiceRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

impl ServiceRef {
    /// Leaves out the UID, so that a restored Service finds its mirror.
    pub(crate) fn digest(&self) -> String {
        digest(&self.to_string(), 16)
    }
}

/// What the operator writes to a guest Service's status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceStatus {
    /// IPs and hostnames.
    pub addresses: Vec<String>,
    /// Reason of the [`CONDITION`].
    pub reason: String,
    /// Its message.
    pub message: String,
}

/// A guest Service of type LoadBalancer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GuestService {
    /// Identity.
    pub id: ServiceRef,
    /// Creation time.
    pub created: Option<Timestamp>,
    /// With the traffic policy `Local`, the Nodes that have a ready endpoint.
    pub local_nodes: Option<BTreeSet<String>>,
    /// Its status, if the operator wrote one.
    pub status: Option<ServiceStatus>,
    /// Another controller has assigned an address.
    pub(crate) has_foreign_address: bool,
    /// `spec.loadBalancerIP`.
    pub(crate) address: Option<String>,
    pub(crate) ports: Vec<ServicePort>,
    pub(crate) source_ranges: Vec<String>,
    pub(crate) session_affinity: Option<SessionAffinityConfig>,
    /// The allowed annotations.
    pub(crate) annotations: BTreeMap<String, String>,
    /// Fields and annotations that are not copied.
    pub(crate) ignored: Vec<String>,
    /// An annotation that is not allowed, and without which the Service would be more exposed.
    pub(crate) unmet: Option<String>,
}

impl GuestService {
    /// Returns `None` for a Service that is terminating, of another type, or has a class.
    pub fn new(service: Service, limits: &Limits) -> Option<Self> {
        let (meta, spec) = (service.metadata, service.spec?);
        if spec.type_.as_deref() != Some("LoadBalancer")
            || spec.load_balancer_class.is_some()
            || meta.deletion_timestamp.is_some()
        {
            return None;
        }
        let mut annotations = meta.annotations.unwrap_or_default();
        let source_ranges = source_ranges(
            &spec,
            &annotations.remove(SOURCE_RANGES).unwrap_or_default(),
        );
        let (annotations, refused) = annotations
            .into_iter()
            .partition(|(key, _)| limits.allows(key));
        let status = service.status.unwrap_or_default();
        let ingress = status
            .load_balancer
            .and_then(|status| status.ingress)
            .unwrap_or_default();
        let addresses: Vec<_> = ingress
            .into_iter()
            .flat_map(|i| [i.ip, i.hostname])
            .flatten()
            .collect();
        let condition = status
            .conditions
            .into_iter()
            .flatten()
            .find(|c| c.type_ == CONDITION);
        let mut ignored = ignored(&spec, &refused);
        let ports = usable_ports(spec.ports.unwrap_or_default(), &mut ignored);
        Some(Self {
            id: ServiceRef {
                namespace: meta.namespace?,
                name: meta.name?,
                uid: meta.uid.unwrap_or_default(),
            },
            created: meta.creation_timestamp.map(|time| time.0),
            local_nodes: (spec.external_traffic_policy.as_deref() == Some("Local"))
                .then(BTreeSet::new),
            has_foreign_address: condition.is_none() && !addresses.is_empty(),
            status: condition.map(|c| ServiceStatus {
                addresses,
                reason: c.reason,
                message: c.message,
            }),
            ignored,
            ports,
            unmet: unmet(&refused),
            source_ranges,
            session_affinity: spec.session_affinity_config,
            address: spec.load_balancer_ip,
            annotations,
        })
    }

    /// Returns the launcher Pod label that its mirror selects.
    pub(crate) fn backend_label(&self) -> String {
        match self.local_nodes {
            Some(_) => self.local_backend_label(),
            None => labels::BACKEND.to_owned(),
        }
    }

    /// Returns that label for the traffic policy `Local`.
    pub(crate) fn local_backend_label(&self) -> String {
        format!("{}-{}", labels::BACKEND, self.id.digest())
    }

    /// Returns whether its node ports on this Node lead to endpoints.
    pub(crate) fn is_served_on(&self, node: &str) -> bool {
        self.local_nodes
            .as_ref()
            .is_none_or(|nodes| nodes.contains(node))
    }
}

/// Skips ports without a node port if others have one, so that adding one does not cost the address.
fn usable_ports(mut ports: Vec<ServicePort>, ignored: &mut Vec<String>) -> Vec<ServicePort> {
    let usable = ports.iter().filter(|port| port.node_port.is_some()).count();
    if (1..ports.len()).contains(&usable) {
        ports.retain(|port| port.node_port.is_some());
        ignored.push("ports without a nodePort".to_owned());
    }
    ports
}

fn source_ranges(spec: &ServiceSpec, annotation: &str) -> Vec<String> {
    let field = spec
        .load_balancer_source_ranges
        .as_deref()
        .unwrap_or_default()
        .join(",");
    let list = if field.is_empty() { annotation } else { &field };
    let ranges = list.split(',').map(str::trim);
    ranges
        .filter(|range| !range.is_empty())
        .map(str::to_owned)
        .collect()
}

fn unmet(refused: &BTreeMap<String, String>) -> Option<String> {
    let mut all = refused.iter();
    let (key, _) = all.find(|(key, value)| limits_exposure(key, value))?;
    Some(key.clone())
}

fn ignored(spec: &ServiceSpec, annotations: &BTreeMap<String, String>) -> Vec<String> {
    let field = spec.external_ips.as_ref().map(|_| "spec.externalIPs");
    let keys = annotations.keys().map(String::as_str);
    let keys = keys.filter(|key| !TOOL_PREFIXES.iter().any(|prefix| key.starts_with(prefix)));
    field
        .into_iter()
        .chain(keys)
        .take(MAX_IGNORED)
        .map(str::to_owned)
        .collect()
}
