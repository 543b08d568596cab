//! All that an adoption is decided from: read once, as documents of other programs.
//!
//! What was asked and not answered is told apart from what is not there.

mod inside;
mod secret;

use std::collections::BTreeMap;
use std::fmt;

use guestcluster_api::labels;
use guestcluster_planner::observed::Probe;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

pub use inside::{EtcdPod, Guest, GuestNode};
pub use secret::Secret;

use super::copy::Copy;
use crate::capi;
use crate::import::value::text;

/// Kinds of objects that are read or written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// Cluster API's Cluster.
    Cluster,
    /// The control plane that kubeadm makes.
    KubeadmControlPlane,
    /// A pool of workers.
    MachineDeployment,
    /// One generation of a pool.
    MachineSet,
    /// One Node.
    Machine,
    /// A pool that the infrastructure counts.
    MachinePool,
    /// Who is replaced, and when.
    MachineHealthCheck,
    /// First boot of one Machine.
    KubeadmConfig,
    /// First boot of a pool's Machines.
    KubeadmConfigTemplate,
    /// CAPK's endpoint.
    KubevirtCluster,
    /// CAPK's machine.
    KubevirtMachine,
    /// What CAPK's machines are made from.
    KubevirtMachineTemplate,
    /// KubeVirt's machine.
    VirtualMachine,
    /// One run of it.
    VirtualMachineInstance,
    /// CDI's disk; images that guests are made from matter.
    DataVolume,
    /// Kubernetes' Service.
    Service,
    /// Ours.
    GuestCluster,
    /// Kubernetes' Pod; those that run machines matter.
    Pod,
    /// Kubernetes' Secret.
    Secret,
    /// The namespace itself.
    Namespace,
}

impl Kind {
    /// Those of which every object in the Cluster's namespace is read as it is. Secrets are read without
    /// their values, and of namespaces only this one.
    pub const ALL: [Self; 18] = [
        Self::Cluster,
        Self::KubeadmControlPlane,
        Self::MachineDeployment,
        Self::MachineSet,
        Self::Machine,
        Self::MachinePool,
        Self::MachineHealthCheck,
        Self::KubeadmConfig,
        Self::KubeadmConfigTemplate,
        Self::KubevirtCluster,
        Self::KubevirtMachine,
        Self::KubevirtMachineTemplate,
        Self::VirtualMachine,
        Self::VirtualMachineInstance,
        Self::DataVolume,
        Self::Service,
        Self::GuestCluster,
        Self::Pod,
    ];

    /// Group and version that are read. Cluster API has had `v1beta2` since v1.11.
    pub const fn group_version(self) -> (&'static str, &'static str) {
        match self {
            Self::Cluster
            | Self::MachineDeployment
            | Self::MachineSet
            | Self::Machine
            | Self::MachinePool
            | Self::MachineHealthCheck => (capi::CORE, "v1beta2"),
            Self::KubeadmControlPlane => (capi::CONTROL_PLANE, "v1beta2"),
            Self::KubeadmConfig | Self::KubeadmConfigTemplate => (capi::BOOTSTRAP, "v1beta2"),
            Self::KubevirtCluster | Self::KubevirtMachine | Self::KubevirtMachineTemplate => {
                (capi::INFRASTRUCTURE, "v1alpha1")
            }
            Self::VirtualMachine | Self::VirtualMachineInstance => ("kubevirt.io", "v1"),
            Self::DataVolume => ("cdi.kubevirt.io", "v1beta1"),
            Self::Service | Self::Pod | Self::Secret | Self::Namespace => ("", "v1"),
            Self::GuestCluster => (labels::GROUP, "v1alpha1"),
        }
    }

    /// The kind as objects name it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "Cluster",
            Self::KubeadmControlPlane => "KubeadmControlPlane",
            Self::MachineDeployment => "MachineDeployment",
            Self::MachineSet => "MachineSet",
            Self::Machine => "Machine",
            Self::MachinePool => "MachinePool",
            Self::MachineHealthCheck => "MachineHealthCheck",
            Self::KubeadmConfig => "KubeadmConfig",
            Self::KubeadmConfigTemplate => "KubeadmConfigTemplate",
            Self::KubevirtCluster => "KubevirtCluster",
            Self::KubevirtMachine => "KubevirtMachine",
            Self::KubevirtMachineTemplate => "KubevirtMachineTemplate",
            Self::VirtualMachine => "VirtualMachine",
            Self::VirtualMachineInstance => "VirtualMachineInstance",
            Self::DataVolume => "DataVolume",
            Self::Service => "Service",
            Self::GuestCluster => "GuestCluster",
            Self::Pod => "Pod",
            Self::Secret => "Secret",
            Self::Namespace => "Namespace",
        }
    }

    /// Whether CAPK serves it: its controllers heed no pause of the Cluster.
    pub(super) const fn is_of_capk(self) -> bool {
        matches!(self, Self::KubevirtCluster | Self::KubevirtMachine)
    }

    /// Whether it is Cluster API's or a provider's.
    pub(super) fn is_of_cluster_api(self) -> bool {
        self.group_version().0.ends_with(capi::CORE)
    }
}

/// An object by kind and name, in the Cluster's namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Object {
    /// Kind.
    pub kind: Kind,
    /// Name.
    pub name: String,
}

impl Object {
    /// The object of that kind and name.
    pub fn new(kind: Kind, name: impl Into<String>) -> Self {
        Self {
            kind,
            name: name.into(),
        }
    }

    /// Which one a document describes; none if it is of another kind than is read.
    pub(super) fn of(document: &Value) -> Option<Self> {
        let mut kinds = Kind::ALL.into_iter();
        let kind = kinds.find(|kind| document["kind"] == kind.as_str())?;
        Some(Self::new(kind, name(document)))
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.as_str(), self.name)
    }
}

impl Serialize for Object {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

/// One reading of a Cluster and of all that belongs to it.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// The Cluster's namespace.
    pub namespace: String,
    /// The Cluster's name.
    pub name: String,
    /// Objects of the namespace, whosever they are, with `kind` and `apiVersion`. A kind that the API
    /// server does not know has none.
    pub objects: BTreeMap<Kind, Probe<Vec<Value>>>,
    /// Secrets of the namespace, without their values.
    pub secrets: Probe<Vec<Secret>>,
    /// Labels of the namespace.
    pub namespace_labels: Probe<BTreeMap<String, String>>,
    /// Labels of the [namespace that shares the image](super::shared_image_namespace).
    pub image_namespace_labels: Probe<BTreeMap<String, String>>,
    /// The guest, asked with the kubeconfig that its control plane publishes.
    pub guest: Probe<Guest>,
    /// How all was before an adoption changed it, if one has begun.
    pub copy: Probe<Option<Copy>>,
}

impl Seen {
    /// The copy, if it was read and an adoption has begun.
    pub fn kept(&self) -> Option<&Copy> {
        self.copy.known()?.as_ref()
    }

    /// What was not read, each with the reason.
    pub(super) fn unread(&self) -> impl Iterator<Item = (String, &str)> {
        let kinds = Kind::ALL.into_iter().map(|kind| {
            let why = self.objects.get(&kind).map_or(Some(UNASKED), unknown);
            (format!("{}s", kind.as_str()), why)
        });
        let others = [
            ("Secrets".to_owned(), unknown(&self.secrets)),
            (Copy::secret(&self.name).to_string(), unknown(&self.copy)),
            (
                format!("Namespace {}", self.namespace),
                unknown(&self.namespace_labels),
            ),
        ];
        let all = kinds.chain(others);
        all.filter_map(|(what, why)| Some((what, why?)))
    }

    /// Objects of a kind as far as they were read, whosever they are.
    pub fn all(&self, kind: Kind) -> &[Value] {
        let read = self.objects.get(&kind).and_then(Probe::known);
        read.map(Vec::as_slice).unwrap_or_default()
    }

    /// The object of that kind and name.
    pub fn named(&self, kind: Kind, name: &str) -> Option<&Value> {
        let mut all = self.all(kind).iter();
        all.find(|object| self::name(object) == name)
    }

    /// Whether an object is there as it was: nobody deletes it, and no other has come in its place.
    pub(super) fn has_still(&self, then: &Value) -> bool {
        let now = Object::of(then).and_then(|object| self.named(object.kind, &object.name));
        now.is_some_and(|now| {
            let (now, then) = (&now["metadata"], &then["metadata"]);
            now["uid"] == then["uid"] && now["deletionTimestamp"].is_null()
        })
    }

    /// The Cluster itself.
    pub fn cluster(&self) -> Option<&Value> {
        self.named(Kind::Cluster, &self.name)
    }

    /// Objects of a kind that say that they are of this Cluster.
    pub fn own(&self, kind: Kind) -> impl Iterator<Item = &Value> {
        self.all(kind).iter().filter(|object| {
            let said = object["spec"]["clusterName"].as_str();
            let labelled = label(object, capi::CLUSTER_NAME);
            said.or(labelled) == Some(&*self.name)
        })
    }

    /// The object of `kind` to which the Cluster's reference at `field` leads.
    pub fn referred(&self, field: &str, kind: Kind) -> Option<&Value> {
        let reference = &self.cluster()?["spec"][field];
        let name = reference["name"].as_str()?;
        (reference["kind"] == kind.as_str()).then(|| self.named(kind, name))?
    }

    /// The control plane that kubeadm makes, if there is one.
    pub fn control_plane(&self) -> Option<&Value> {
        self.referred("controlPlaneRef", Kind::KubeadmControlPlane)
    }

    /// CAPK's object, if there is one.
    pub fn infrastructure(&self) -> Option<&Value> {
        self.referred("infrastructureRef", Kind::KubevirtCluster)
    }

    /// The Service before the API servers.
    pub fn endpoint_service(&self) -> Option<&Value> {
        self.named(Kind::Service, &capi::endpoint_service(&self.name))
    }

    /// Whether the namespace carries that label.
    pub fn is_labelled(&self, key: &str) -> bool {
        let labels = self.namespace_labels.known();
        labels.is_some_and(|labels| labels.contains_key(key))
    }

    /// The Secret of that name, if Secrets were read and it is there.
    pub fn secret(&self, name: &str) -> Option<&Secret> {
        let mut all = self.secrets.known()?.iter();
        all.find(|secret| secret.metadata.name.as_deref() == Some(name))
    }

    /// An object as far as it was read: of a Secret no values, of the namespace its labels.
    pub fn document(&self, object: &Object) -> Option<Value> {
        match object.kind {
            Kind::Secret => serde_json::to_value(self.secret(&object.name)?).ok(),
            Kind::Namespace => {
                let labels = self.namespace_labels.known()?;
                Some(json!({ "metadata": { "name": object.name, "labels": labels } }))
            }
            kind => self.named(kind, &object.name).cloned(),
        }
    }
}

/// Why nobody knows what nobody asked for.
const UNASKED: &str = "nobody asked";

/// Why something is not known.
pub(super) fn unknown<T>(probe: &Probe<T>) -> Option<&str> {
    match probe {
        Probe::Known(_) => None,
        Probe::Unreachable(why) => Some(why),
        Probe::NotAsked => Some(UNASKED),
    }
}

/// An object's name.
pub(super) fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

/// An object as people name it.
pub(super) fn title(object: &Value) -> String {
    let kind = text(object, "/kind").unwrap_or_default();
    format!("{kind} {}", name(object))
}

/// A label's value.
pub(super) fn label<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["metadata"]["labels"][key].as_str()
}

/// An annotation's value.
pub(super) fn annotation<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["metadata"]["annotations"][key].as_str()
}

/// A condition.
pub(super) fn condition<'a>(object: &'a Value, type_: &str) -> Option<&'a Value> {
    let conditions = object["status"]["conditions"].as_array()?;
    conditions.iter().find(|one| one["type"] == type_)
}

/// Whether a condition has that status.
pub(super) fn says(object: &Value, type_: &str, status: &str) -> bool {
    condition(object, type_).is_some_and(|one| one["status"] == status)
}
