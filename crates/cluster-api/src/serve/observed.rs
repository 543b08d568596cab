//! The provider's input: a snapshot of one Cluster and its related objects.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::labels::Role;
use guestcluster_external_apis::capi;
use guestcluster_external_apis::capk::{KubevirtCluster, KubevirtMachine, SecretReference};
use guestcluster_external_apis::cdi::DataVolume;
use guestcluster_external_apis::core::{LauncherPod, SlimService};
use guestcluster_external_apis::kubevirt::{
    VirtualMachine, VirtualMachineInstance, VirtualMachineInstanceStatus,
};
use guestcluster_planner::model::n_plus_one::Feasibility;
use guestcluster_planner::model::observed::{GuestNode, GuestPod, Probe};
use guestcluster_planner::model::site::eviction::Eviction;
use guestcluster_planner::model::site::load_balancing::LoadBalancing;
use kube::{Resource, ResourceExt};

use super::user_data::Content;
use crate::capi::{CONTROL_PLANE_MACHINE, MACHINE_FINALIZER, MOVED, PAUSED, provider_id};

/// The schema of the installed CAPK CRDs. Both variants are served as v1alpha1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Schema {
    /// CAPK v0.11: Cluster API contract v1beta1.
    #[default]
    V1Beta1,
    /// CAPK's main branch: contract v1beta2.
    V1Beta2,
}

/// The infrastructure cluster that runs the VMs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Infra {
    /// The management cluster.
    #[default]
    Here,
    /// An external cluster; holds the default namespace.
    Elsewhere(String),
    /// An external cluster that is unreachable; holds the error.
    Unknown(String),
}

/// A snapshot of one Cluster.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// The schema in which statuses are written.
    pub schema: Schema,
    /// The contract in the CRD labels, by which Cluster API reads statuses. On CAPK's main branch
    /// it lags behind the schema.
    pub contract: Schema,
    /// Namespace of the Cluster.
    pub namespace: String,
    /// Name of the Cluster.
    pub name: String,
    /// The Cluster; `None` once deleted.
    pub cluster: Option<capi::Cluster>,
    /// The KubevirtCluster; `None` if missing or another provider is used.
    pub infra: Option<KubevirtCluster>,
    /// The cluster that hosts the Service.
    pub infra_cluster: Infra,
    /// Machines by KubevirtMachine name.
    pub machines: BTreeMap<String, Machine>,
    /// The Service with the endpoint's name and namespace, whoever owns it.
    pub service: Option<SlimService>,
    /// Another Cluster (`namespace/name`) that would use the same Service.
    pub conflicting_cluster: Option<String>,
    /// The last rejection of a write to the Service.
    pub refused: Option<Refusal>,
    /// Errors of other writes that keep failing, by [`Action::id`](super::Action::id).
    pub rejections: BTreeMap<String, String>,
    /// The management cluster has the default PriorityClass of control-plane VMs.
    pub has_priority_class: bool,
    /// How the Service gets an address. Not known for an external cluster.
    pub load_balancing: std::sync::Arc<LoadBalancing>,
    /// Zones with an eligible host.
    pub zones: BTreeSet<String>,
    /// Hosts being drained by a HostMaintenance, with its capacity policy and analysis.
    pub draining_hosts: BTreeMap<String, (CapacityPolicy, Feasibility)>,
    /// Those hosts whose `forceAfterSeconds` has elapsed.
    pub forced: BTreeSet<String>,
    /// The guest's state.
    pub guest: Probe<Guest>,
    /// Extra resources that are not yet terminating.
    pub extras: Probe<Vec<(ExtraKind, Target)>>,
}

/// A snapshot of one machine.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    /// The KubevirtMachine.
    pub object: KubevirtMachine,
    /// The owning Machine, if it exists.
    pub owner: Option<capi::Machine>,
    /// The cluster that runs the VM.
    pub infra_cluster: Infra,
    /// The VM with the machine's name, whoever owns it.
    pub vm: Option<VirtualMachine>,
    /// The VMI.
    pub vmi: Option<VirtualMachineInstance>,
    /// What evicts the VMI. Not known in an external cluster, where every eviction counts as a drain.
    pub eviction: Option<Eviction>,
    /// The launcher Pod.
    pub launcher: Option<LauncherPod>,
    /// The user-data Secret.
    pub user_data: Option<UserData>,
    /// Why that Secret could not be restored for an existing VM.
    pub restore_refused: Option<Refusal>,
    /// The DataVolumes named by [`pending_disks`](super::pending_disks), as far as they could be read.
    pub data_volumes: Vec<DataVolume>,
    /// The last failure to create or delete the VM, or to write its user-data.
    pub refused: Option<Refusal>,
}

/// A rejected write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Refusal {
    /// The error message.
    pub why: String,
    /// Whether the backoff has elapsed.
    pub is_due: bool,
}

/// Metadata of a user-data Secret, without its data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserData {
    /// Name, in the VM's namespace.
    pub name: String,
    /// UID.
    pub uid: String,
    /// Resource version.
    pub resource_version: String,
    /// Whether keys and tokens were removed, leaving bootable user-data.
    pub is_scrubbed: bool,
    /// UID of the VMI that joined, if known.
    pub joined: Option<String>,
    /// The address etcd knows the machine by, if a restart would change it.
    pub address: Option<IpAddr>,
    /// The machine it was last written for, which `joined` and `address` describe.
    pub machine: Option<String>,
    /// What kind of data it holds; `None` if it could not be read.
    pub content: Option<Content>,
}

/// State read from the guest's API.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Guest {
    /// Its Nodes, by name.
    pub nodes: BTreeMap<String, GuestNode>,
    /// Pods to evict, for each Node being drained.
    pub pods: BTreeMap<String, Vec<GuestPod>>,
    /// Addresses of the healthy API servers.
    pub servers: BTreeSet<String>,
}

/// An object reference with write preconditions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Namespace.
    pub namespace: String,
    /// Name.
    pub name: String,
    /// UID, so that a recreated object is left alone.
    pub uid: String,
    /// Resource version, so that a changed object is reconciled again.
    pub resource_version: String,
}

impl Target {
    /// Builds a target from an observed object.
    pub fn of<K: Resource>(object: &K) -> Self {
        Self {
            namespace: object.namespace().unwrap_or_default(),
            name: object.name_any(),
            uid: object.uid().unwrap_or_default(),
            resource_version: object.resource_version().unwrap_or_default(),
        }
    }
}

/// The kind of an extra resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtraKind {
    /// ConfigMap.
    ConfigMap,
    /// ServiceAccount.
    ServiceAccount,
    /// Deployment.
    Deployment,
    /// Role.
    Role,
    /// RoleBinding.
    RoleBinding,
}

impl ExtraKind {
    /// All kinds, in deletion order.
    pub const ALL: [Self; 5] = [
        Self::ConfigMap,
        Self::ServiceAccount,
        Self::Deployment,
        Self::Role,
        Self::RoleBinding,
    ];
}

impl Infra {
    /// Returns the default infrastructure namespace for an object in namespace `own`.
    pub fn namespace<'a>(&'a self, own: &'a str) -> &'a str {
        match self {
            Self::Elsewhere(namespace) => namespace,
            Self::Here | Self::Unknown(_) => own,
        }
    }
}

/// Returns the kubeconfig Secret of the machine's external infrastructure cluster, if any. Only new
/// machines inherit it from the KubevirtCluster, so existing ones never move.
pub fn infra_secret<'a>(
    infra: Option<&'a KubevirtCluster>,
    machine: &'a KubevirtMachine,
) -> Option<&'a SecretReference> {
    let has_finalizer = machine.finalizers().iter().any(|f| f == MACHINE_FINALIZER);
    let own = machine.spec.infra_cluster_secret_ref.as_ref();
    let inherited = infra.filter(|_| !has_finalizer);
    own.or_else(|| inherited?.spec.infra_cluster_secret_ref.as_ref())
}

impl Observed {
    pub(super) fn node(&self, machine: &Machine) -> Option<&GuestNode> {
        self.find_node(machine).map(|(_, node)| node)
    }

    /// Returns the Node's name, defaulting to the machine's.
    pub(super) fn node_name<'a>(&'a self, machine: &'a Machine) -> &'a str {
        let found = self.find_node(machine);
        found.map_or(machine.name(), |(name, _)| name)
    }

    /// Returns the names that the machines' Nodes may have.
    pub fn node_names(&self) -> impl Iterator<Item = &str> {
        let machines = self.machines.values();
        machines.flat_map(|machine| machine.node_ref().into_iter().chain([machine.name()]))
    }

    /// Looks up the Node by `nodeRef`, machine name, then provider ID, because
    /// `nodeRegistration.name` can be anything.
    fn find_node(&self, machine: &Machine) -> Option<(&str, &GuestNode)> {
        let nodes = &self.guest.known()?.nodes;
        let by_name = |name: &str| nodes.get_key_value(name);
        let id = provider_id(machine.name());
        let has_id = |node: &GuestNode| node.provider_id.as_ref() == Some(&id);
        let found = machine
            .node_ref()
            .and_then(by_name)
            .or_else(|| by_name(machine.name()))
            .or_else(|| nodes.iter().find(|(_, node)| has_id(node)));
        found.map(|(name, node)| (name.as_str(), node))
    }

    /// Returns whether `clusterctl move` is deleting the object, so its VM must keep running. The
    /// Cluster's pause is not enough, because the Cluster's deletion may be observed first. While
    /// the Cluster exists the annotation is ignored: a retried move copies it to the target.
    pub(super) fn is_moved<K: Resource>(&self, object: &K) -> bool {
        self.cluster.is_none() && object.annotations().contains_key(MOVED)
    }

    /// Returns whether the Cluster is paused.
    pub fn is_paused(&self) -> bool {
        self.cluster.as_ref().is_some_and(|c| c.spec.paused)
    }
}

impl Machine {
    /// Returns the name shared with the VM, and usually with the Node and etcd member.
    pub fn name(&self) -> &str {
        self.object.metadata.name.as_deref().unwrap_or_default()
    }

    /// Returns the Machine's `nodeRef`, which outlives the Node.
    pub(super) fn node_ref(&self) -> Option<&str> {
        let status = self.owner.as_ref()?.status.as_ref()?;
        status.node_ref.as_ref().map(|node| node.name.as_str())
    }

    /// Returns whether this is a control-plane machine.
    pub fn is_control_plane(&self) -> bool {
        let has = |labels: &BTreeMap<String, String>| labels.contains_key(CONTROL_PLANE_MACHINE);
        has(self.object.labels()) || self.owner.as_ref().is_some_and(|owner| has(owner.labels()))
    }

    /// Returns the VM's namespace: the template's, or the infrastructure cluster's default.
    pub fn vm_namespace(&self) -> &str {
        let template = self.object.spec.virtual_machine_template.metadata.as_ref();
        let configured = template.and_then(|meta| meta.namespace.as_deref());
        let own = self.object.metadata.namespace.as_deref();
        configured.unwrap_or_else(|| self.infra_cluster.namespace(own.unwrap_or_default()))
    }

    /// Returns the machine's role.
    pub fn role(&self) -> Role {
        if self.is_control_plane() {
            Role::ControlPlane
        } else {
            Role::Worker
        }
    }

    /// Returns the zone that Cluster API assigned.
    pub fn failure_domain(&self) -> Option<&str> {
        let chosen = self.owner.as_ref()?.spec.failure_domain.as_deref();
        chosen.filter(|zone| !zone.is_empty())
    }

    /// Returns whether the KubevirtMachine is being deleted.
    pub fn is_deleting(&self) -> bool {
        self.object.metadata.deletion_timestamp.is_some()
    }

    pub(super) fn is_paused(&self) -> bool {
        self.object.annotations().contains_key(PAUSED)
    }

    /// Returns whether the stored status reports a terminal failure.
    pub(super) fn has_failed(&self) -> bool {
        let status = self.object.status.as_ref();
        status.is_some_and(|status| status.failure_message.is_some())
    }

    /// Returns whether the stored status records the Node's provider ID as set.
    pub(super) fn was_linked(&self) -> bool {
        self.object.status.as_ref().is_some_and(|s| s.nodeupdated)
    }

    pub(super) fn template_annotation(&self, key: &str) -> Option<&str> {
        let meta = self.object.spec.virtual_machine_template.metadata.as_ref();
        meta?.annotations.as_ref()?.get(key).map(String::as_str)
    }

    pub(super) fn vmi_status(&self) -> Option<&VirtualMachineInstanceStatus> {
        self.vmi.as_ref()?.status.as_ref()
    }

    pub(super) fn host(&self) -> Option<&str> {
        self.vmi_status()?.node_name.as_deref()
    }

    /// Prefers the VMI, because only it shows KubeVirt's cluster-wide default.
    pub(super) fn eviction_strategy(&self) -> Option<&str> {
        let effective = self.vmi.as_ref()?.spec.eviction_strategy.as_deref();
        let spec = &self.object.spec.virtual_machine_template.spec;
        effective.or_else(|| spec.pointer("/template/spec/evictionStrategy")?.as_str())
    }

    /// Returns whether KubeVirt has left an eviction to us that is worth a restart.
    pub(super) fn is_evicted(&self) -> bool {
        let status = self.vmi_status();
        let marked = status.and_then(|status| status.evacuation_node_name.as_deref());
        // `evacuationNodeName` stays set after a migration.
        let is_marked = marked.is_some() && marked == self.host();
        let must_go = self
            .eviction
            .map_or(is_marked, |cause| cause != Eviction::Rebalancing);
        must_go && self.eviction_strategy() == Some("External")
    }
}
