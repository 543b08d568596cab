//! The provider's input: a snapshot of one Cluster and its related objects.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::labels::Role;
use guestcluster_foreign::capi;
use guestcluster_foreign::capk::{KubevirtCluster, KubevirtMachine, SecretReference};
use guestcluster_foreign::cdi::DataVolume;
use guestcluster_foreign::core::{LauncherPod, SlimService};
use guestcluster_foreign::kubevirt::{VirtualMachine, VirtualMachineInstance};
use guestcluster_planner::n_plus_one::Feasibility;
use guestcluster_planner::observed::{GuestNode, GuestPod, Probe};
use kube::ResourceExt;

use super::action::Target;
use super::extras::ExtraKind;
use super::user_data::Content;
use crate::capi::{CONTROL_PLANE_MACHINE, MACHINE_FINALIZER, provider_id};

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
    pub dialect: Schema,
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
    pub place: Infra,
    /// Machines by KubevirtMachine name.
    pub machines: BTreeMap<String, Machine>,
    /// The Service with the endpoint's name and namespace, whoever owns it.
    pub service: Option<SlimService>,
    /// Another Cluster (`namespace/name`) that would use the same Service.
    pub namesake: Option<String>,
    /// The last rejection of a write to the Service.
    pub refused: Option<Refusal>,
    /// Zones with an eligible host.
    pub zones: BTreeSet<String>,
    /// Hosts being drained by a HostMaintenance, with its capacity policy and analysis.
    pub emptied: BTreeMap<String, (CapacityPolicy, Feasibility)>,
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
    pub place: Infra,
    /// The VM with the machine's name, whoever owns it.
    pub vm: Option<VirtualMachine>,
    /// The VMI.
    pub instance: Option<VirtualMachineInstance>,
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

    /// Looks up the Node by `nodeRef`, machine name, then provider ID, because
    /// `nodeRegistration.name` can be anything.
    fn find_node(&self, machine: &Machine) -> Option<(&str, &GuestNode)> {
        let nodes = &self.guest.known()?.nodes;
        let by_name = |name: &str| nodes.get_key_value(name);
        let id = provider_id(machine.name());
        let by_provider_id = || {
            nodes
                .iter()
                .find(|(_, n)| n.provider_id.as_ref() == Some(&id))
        };
        let found = machine.node_ref().and_then(by_name);
        let found = found
            .or_else(|| by_name(machine.name()))
            .or_else(by_provider_id);
        found.map(|(name, node)| (name.as_str(), node))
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
        let has = |labels: &Option<BTreeMap<String, String>>| {
            labels
                .as_ref()
                .is_some_and(|labels| labels.contains_key(CONTROL_PLANE_MACHINE))
        };
        let owner = self.owner.as_ref().map(|owner| &owner.metadata.labels);
        has(&self.object.metadata.labels) || owner.is_some_and(has)
    }

    /// Returns the VM's namespace: the template's, or the infrastructure cluster's default.
    pub fn vm_namespace(&self) -> &str {
        let template = self.object.spec.virtual_machine_template.metadata.as_ref();
        let configured = template.and_then(|meta| meta.namespace.as_deref());
        let own = self.object.metadata.namespace.as_deref();
        configured.unwrap_or_else(|| self.place.namespace(own.unwrap_or_default()))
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
}
