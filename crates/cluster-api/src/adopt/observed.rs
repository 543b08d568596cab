//! The snapshot from which an adoption is planned, as untyped objects.
//!
//! Unreadable objects are distinguished from absent ones.

mod guest;
mod secret;

use std::collections::BTreeMap;
use std::fmt;

use guestcluster_api::labels;
use guestcluster_planner::model::observed::Probe;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

pub use guest::{EtcdPod, Guest, GuestNode};
pub use secret::Secret;

use crate::capi;
use crate::import::value::text;

/// Kinds of objects that are read or written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A Cluster API cluster.
    Cluster,
    /// A kubeadm control plane.
    KubeadmControlPlane,
    /// A pool of workers.
    MachineDeployment,
    /// One generation of a pool.
    MachineSet,
    /// A Cluster API machine.
    Machine,
    /// A pool scaled by the infrastructure provider.
    MachinePool,
    /// A remediation policy.
    MachineHealthCheck,
    /// Bootstrap config of one Machine.
    KubeadmConfig,
    /// Bootstrap config of a pool.
    KubeadmConfigTemplate,
    /// CAPK's cluster infrastructure.
    KubevirtCluster,
    /// CAPK's machine.
    KubevirtMachine,
    /// CAPK's machine template.
    KubevirtMachineTemplate,
    /// A KubeVirt VM.
    VirtualMachine,
    /// A running KubeVirt VM.
    VirtualMachineInstance,
    /// A CDI disk; only golden images are relevant.
    DataVolume,
    /// A Service.
    Service,
    /// A GuestCluster.
    GuestCluster,
    /// A Pod; only launcher Pods are relevant.
    Pod,
    /// A Secret.
    Secret,
    /// The Cluster's namespace.
    Namespace,
}

impl Kind {
    /// Kinds that are listed in full. Secrets (without values) and the Namespace are read
    /// separately.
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

    /// Returns the API group and version. Cluster API serves `v1beta2` since v1.11.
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

    /// Returns the value of the `kind` field.
    pub const fn as_str(self) -> &'static str {
        guestcluster_api::variant_name! { self =>
            Cluster KubeadmControlPlane MachineDeployment MachineSet Machine MachinePool
            MachineHealthCheck KubeadmConfig KubeadmConfigTemplate KubevirtCluster KubevirtMachine
            KubevirtMachineTemplate VirtualMachine VirtualMachineInstance DataVolume Service
            GuestCluster Pod Secret Namespace
        }
    }

    /// Returns whether CAPK, which ignores the Cluster's pause, reconciles this kind.
    pub(super) const fn is_capk(self) -> bool {
        matches!(self, Self::KubevirtCluster | Self::KubevirtMachine)
    }

    /// Returns whether the kind belongs to Cluster API or a provider.
    pub(super) fn is_cluster_api(self) -> bool {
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
    /// Creates a reference.
    pub fn new(kind: Kind, name: impl Into<String>) -> Self {
        Self {
            kind,
            name: name.into(),
        }
    }

    /// Returns `None` for kinds outside [`Kind::ALL`].
    pub(super) fn from_manifest(document: &Value) -> Option<Self> {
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
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A snapshot of a Cluster and its related objects.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// The Cluster's namespace.
    pub namespace: String,
    /// The Cluster's name.
    pub name: String,
    /// All objects in the namespace, with `kind` and `apiVersion`. A kind without a CRD has an
    /// empty list.
    pub objects: BTreeMap<Kind, Probe<Vec<Value>>>,
    /// Secrets of the namespace, without their values.
    pub secrets: Probe<Vec<Secret>>,
    /// Labels of the namespace.
    pub namespace_labels: Probe<BTreeMap<String, String>>,
    /// Labels of the [namespace that shares the image](super::shared_image_namespace).
    pub image_namespace_labels: Probe<BTreeMap<String, String>>,
    /// The guest's state, read with its kubeconfig Secret.
    pub guest: Probe<Guest>,
    /// The backup, if an adoption has started.
    pub backup: Probe<Option<Backup>>,
}

/// A Cluster with every object that an adoption changes or deletes.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) namespace_labels: BTreeMap<String, String>,
    pub(super) objects: Vec<Value>,
    pub(super) secrets: Vec<Secret>,
    pub(super) guest: Guest,
}

/// Redacted, because bootstrap configs may hold keys.
impl fmt::Debug for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backup")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Backup {
    /// Returns the Secret that stores a Cluster's backup.
    pub fn secret(cluster: &str) -> Object {
        Object::new(Kind::Secret, format!("{cluster}-adoption"))
    }
}

impl Observed {
    /// Returns the backup, if it exists and was readable.
    pub fn backup(&self) -> Option<&Backup> {
        self.backup.known()?.as_ref()
    }

    /// Yields each unreadable resource with the error.
    pub(super) fn unreadable(&self) -> impl Iterator<Item = (String, &str)> {
        let kinds = Kind::ALL.into_iter().map(|kind| {
            let reason = self
                .objects
                .get(&kind)
                .map_or(Some(NOT_QUERIED), probe_error);
            (format!("{}s", kind.as_str()), reason)
        });
        let others = [
            ("Secrets".to_owned(), probe_error(&self.secrets)),
            (
                Backup::secret(&self.name).to_string(),
                probe_error(&self.backup),
            ),
            (
                format!("Namespace {}", self.namespace),
                probe_error(&self.namespace_labels),
            ),
        ];
        let all = kinds.chain(others);
        all.filter_map(|(resource, reason)| Some((resource, reason?)))
    }

    /// Returns all known objects of a kind in the namespace.
    pub fn all(&self, kind: Kind) -> &[Value] {
        let read = self.objects.get(&kind).and_then(Probe::known);
        read.map_or_default(Vec::as_slice)
    }

    /// Finds an object by kind and name.
    pub fn named(&self, kind: Kind, name: &str) -> Option<&Value> {
        let mut all = self.all(kind).iter();
        all.find(|object| self::name(object) == name)
    }

    /// Returns whether the object exists with the same UID and is not terminating.
    pub(super) fn still_exists(&self, before: &Value) -> bool {
        let now =
            Object::from_manifest(before).and_then(|object| self.named(object.kind, &object.name));
        now.is_some_and(|now| {
            let (now, before) = (&now["metadata"], &before["metadata"]);
            now["uid"] == before["uid"] && now["deletionTimestamp"].is_null()
        })
    }

    /// Returns the Cluster.
    pub fn cluster(&self) -> Option<&Value> {
        self.named(Kind::Cluster, &self.name)
    }

    /// Returns the objects of a kind that belong to this Cluster.
    pub fn own(&self, kind: Kind) -> impl Iterator<Item = &Value> {
        self.all(kind).iter().filter(|object| {
            let from_spec = object["spec"]["clusterName"].as_str();
            let from_label = label(object, labels::CAPI_CLUSTER);
            from_spec.or(from_label) == Some(&*self.name)
        })
    }

    /// Resolves the reference in the Cluster's `spec.<field>`.
    pub(crate) fn referred(&self, field: &str, kind: Kind) -> Option<&Value> {
        let reference = &self.cluster()?["spec"][field];
        let name = reference["name"].as_str()?;
        (reference["kind"] == kind.as_str()).then(|| self.named(kind, name))?
    }

    /// Returns the KubeadmControlPlane.
    pub fn control_plane(&self) -> Option<&Value> {
        self.referred("controlPlaneRef", Kind::KubeadmControlPlane)
    }

    /// Returns the KubevirtCluster.
    pub fn infrastructure(&self) -> Option<&Value> {
        self.referred("infrastructureRef", Kind::KubevirtCluster)
    }

    /// Returns the control-plane Service.
    pub fn endpoint_service(&self) -> Option<&Value> {
        self.named(Kind::Service, &capi::endpoint_service(&self.name))
    }

    /// Returns whether the namespace has the label.
    pub fn is_labelled(&self, key: &str) -> bool {
        let labels = self.namespace_labels.known();
        labels.is_some_and(|labels| labels.contains_key(key))
    }

    /// Finds a Secret by name.
    pub fn secret(&self, name: &str) -> Option<&Secret> {
        let mut all = self.secrets.known()?.iter();
        all.find(|secret| secret.metadata.name.as_deref() == Some(name))
    }

    /// Returns an object as JSON. Secrets have no values and the Namespace has only labels.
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

const NOT_QUERIED: &str = "not queried";

pub(super) fn probe_error<T>(probe: &Probe<T>) -> Option<&str> {
    match probe {
        Probe::Known(_) => None,
        Probe::Unreachable(reason) => Some(reason),
        Probe::NotProbed => Some(NOT_QUERIED),
    }
}

pub(super) fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

pub(super) fn kind_and_name(object: &Value) -> String {
    let kind = text(object, "/kind").unwrap_or_default();
    format!("{kind} {}", name(object))
}

pub(super) fn label<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["metadata"]["labels"][key].as_str()
}

pub(super) fn annotation<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["metadata"]["annotations"][key].as_str()
}

pub(super) fn condition<'a>(object: &'a Value, type_: &str) -> Option<&'a Value> {
    let conditions = object["status"]["conditions"].as_array()?;
    conditions.iter().find(|entry| entry["type"] == type_)
}

pub(super) fn has_condition(object: &Value, type_: &str, status: &str) -> bool {
    condition(object, type_).is_some_and(|entry| entry["status"] == status)
}

pub(super) fn finalizers(object: &Value) -> Vec<String> {
    let finalizers = object["metadata"]["finalizers"].as_array();
    let finalizers = finalizers.into_iter().flatten().filter_map(Value::as_str);
    finalizers.map(str::to_owned).collect()
}
