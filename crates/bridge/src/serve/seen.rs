//! All that a plan may look at: one Cluster with everything that belongs to it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::labels::Role;
use guestcluster_foreign::capi;
use guestcluster_foreign::capk::{KubevirtCluster, KubevirtMachine, SecretReference};
use guestcluster_foreign::cdi::DataVolume;
use guestcluster_foreign::core::{LauncherPod, SlimService};
use guestcluster_foreign::kubevirt::{VirtualMachine, VirtualMachineInstance};
use guestcluster_planner::foresight::Foresight;
use guestcluster_planner::observed::{GuestNode, GuestPod, Probe};
use kube::ResourceExt;

use super::action::Target;
use super::extras::ExtraKind;
use super::user_data::Content;
use crate::capi::{CONTROL_PLANE_MACHINE, MACHINE_FINALIZER, provider_id};

/// The schema that the cluster's API server has for the provider's kinds. Both are called v1alpha1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// Release 0.11: Cluster API's contract v1beta1.
    #[default]
    V1Beta1,
    /// The main branch: contract v1beta2.
    V1Beta2,
}

/// In which cluster virtual machines run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Infra {
    /// In that of Cluster API's objects.
    #[default]
    Here,
    /// In another one, in this namespace unless their user names one.
    Elsewhere(String),
    /// In another one, of which nothing is known just now; the text says why.
    Unknown(String),
}

/// One Cluster as seen.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// The schema of what is reported.
    pub dialect: Dialect,
    /// The contract by which Cluster API reads it: what the definitions' labels promise, which the main
    /// branch has not brought up to its schema.
    pub contract: Dialect,
    /// Namespace of the Cluster.
    pub namespace: String,
    /// Name of the Cluster.
    pub name: String,
    /// The Cluster itself; absent once it is gone.
    pub cluster: Option<capi::Cluster>,
    /// Its infrastructure; absent if there is none or another provider's.
    pub infra: Option<KubevirtCluster>,
    /// Where its Service is.
    pub place: Infra,
    /// Its machines, by name of the KubevirtMachine.
    pub machines: BTreeMap<String, Machine>,
    /// Services by the name of the endpoint's, in the namespace that it is to be in.
    pub service: Option<SlimService>,
    /// Another Cluster, as `namespace/name`, whose machines would stand behind the same Service.
    pub namesake: Option<String>,
    /// What the API server last said against the Service.
    pub refused: Option<Refusal>,
    /// Zones that have a host which may take machines.
    pub zones: BTreeSet<String>,
    /// Hosts that a HostMaintenance empties: what it says of machines that find no other one, and whether all
    /// would.
    pub emptied: BTreeMap<String, (CapacityPolicy, Foresight)>,
    /// What the guest says.
    pub guest: Probe<Guest>,
    /// Objects that go with the Cluster and are not going yet.
    pub extras: Probe<Vec<(ExtraKind, Target)>>,
}

/// A machine as seen.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    /// The provider's object.
    pub object: KubevirtMachine,
    /// The Machine that owns it; absent if none does, or it is gone.
    pub owner: Option<capi::Machine>,
    /// Where it runs.
    pub place: Infra,
    /// The virtual machine of that name, whosever it is.
    pub vm: Option<VirtualMachine>,
    /// Its instance.
    pub instance: Option<VirtualMachineInstance>,
    /// The Pod of the instance.
    pub launcher: Option<LauncherPod>,
    /// The Secret that it boots from.
    pub user_data: Option<UserData>,
    /// Why that Secret could not be restored for an existing VM.
    pub restore_refused: Option<Refusal>,
    /// The DataVolumes named by [`pending_disks`](super::pending_disks), as far as they could be read.
    pub data_volumes: Vec<DataVolume>,
    /// What the API server or the webhooks of KubeVirt last said against making or deleting it, or why its
    /// first-boot document could not be written.
    pub refused: Option<Refusal>,
}

/// Why an object could not be made or deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Refusal {
    /// In the words of who refused it.
    pub why: String,
    /// It is time to try again.
    pub is_due: bool,
}

/// The Secret that a machine boots from; never its content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserData {
    /// Name, in the namespace of the virtual machine.
    pub name: String,
    /// UID.
    pub uid: String,
    /// Resource version.
    pub resource_version: String,
    /// Keys and tokens have been taken out of it, and its machine can start again from the rest.
    pub is_scrubbed: bool,
    /// UID of the instance that had joined by then, if that is known.
    pub joined: Option<String>,
    /// Address by which its guest knows a member of etcd that would have another one after a start.
    pub address: Option<IpAddr>,
    /// The machine it was last written for, which `joined` and `address` describe.
    pub machine: Option<String>,
    /// What kind of data it holds; `None` if it could not be read.
    pub content: Option<Content>,
}

/// What a guest says of itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Guest {
    /// Its Nodes, by name.
    pub nodes: BTreeMap<String, GuestNode>,
    /// Pods that a drain must evict, of each Node that we drain.
    pub pods: BTreeMap<String, Vec<GuestPod>>,
    /// Addresses of its API servers that answer.
    pub servers: BTreeSet<String>,
}

impl Infra {
    /// The namespace of what names none itself, for an object of this namespace.
    pub fn namespace<'a>(&'a self, own: &'a str) -> &'a str {
        match self {
            Self::Elsewhere(namespace) => namespace,
            Self::Here | Self::Unknown(_) => own,
        }
    }
}

/// The Secret that leads to the cluster in which a machine runs, if that is another one. What its Cluster
/// says counts for machines that are still to begin, and is then written into them: one that runs here
/// stays here.
pub fn infra_secret<'a>(
    infra: Option<&'a KubevirtCluster>,
    machine: &'a KubevirtMachine,
) -> Option<&'a SecretReference> {
    let has_begun = machine.finalizers().iter().any(|f| f == MACHINE_FINALIZER);
    let own = machine.spec.infra_cluster_secret_ref.as_ref();
    let inherited = infra.filter(|_| !has_begun);
    own.or_else(|| inherited?.spec.infra_cluster_secret_ref.as_ref())
}

impl Seen {
    /// The Node of a machine, as far as the guest says.
    pub(super) fn node(&self, machine: &Machine) -> Option<&GuestNode> {
        self.named_node(machine).map(|(_, node)| node)
    }

    /// Its name, which is mostly that of the machine.
    pub(super) fn node_name<'a>(&'a self, machine: &'a Machine) -> &'a str {
        let found = self.named_node(machine);
        found.map_or(machine.name(), |(name, _)| name)
    }

    /// The Node that Cluster API has found, or the one that kubeadm calls after its machine, or the one that
    /// carries the machine's id: a bootstrap configuration can give it any name (`nodeRegistration.name`).
    fn named_node(&self, machine: &Machine) -> Option<(&str, &GuestNode)> {
        let nodes = &self.guest.known()?.nodes;
        let called = |name: &str| nodes.get_key_value(name);
        let id = provider_id(machine.name());
        let carries = || {
            nodes
                .iter()
                .find(|(_, n)| n.provider_id.as_ref() == Some(&id))
        };
        let found = machine.node_ref().and_then(called);
        let found = found.or_else(|| called(machine.name())).or_else(carries);
        found.map(|(name, node)| (name.as_str(), node))
    }

    /// Whether the Cluster and all that belongs to it is to be left as it is.
    pub fn is_paused(&self) -> bool {
        self.cluster.as_ref().is_some_and(|c| c.spec.paused)
    }
}

impl Machine {
    /// Its name, which is that of its virtual machine as well, and mostly of its Node and member of etcd.
    pub fn name(&self) -> &str {
        self.object.metadata.name.as_deref().unwrap_or_default()
    }

    /// Name of the Node that Cluster API has found for it, which stays when the Node is gone.
    pub(super) fn node_ref(&self) -> Option<&str> {
        let status = self.owner.as_ref()?.status.as_ref()?;
        status.node_ref.as_ref().map(|node| node.name.as_str())
    }

    /// Whether it runs the guest's API server.
    pub fn is_control_plane(&self) -> bool {
        let has = |labels: &Option<BTreeMap<String, String>>| {
            labels
                .as_ref()
                .is_some_and(|labels| labels.contains_key(CONTROL_PLANE_MACHINE))
        };
        let owner = self.owner.as_ref().map(|owner| &owner.metadata.labels);
        has(&self.object.metadata.labels) || owner.is_some_and(has)
    }

    /// Namespace of the virtual machine: what its user wrote, or that of the place where it runs.
    pub fn vm_namespace(&self) -> &str {
        let template = self.object.spec.virtual_machine_template.metadata.as_ref();
        let written = template.and_then(|meta| meta.namespace.as_deref());
        let own = self.object.metadata.namespace.as_deref();
        written.unwrap_or_else(|| self.place.namespace(own.unwrap_or_default()))
    }

    /// What it is for its guest.
    pub fn role(&self) -> Role {
        if self.is_control_plane() {
            Role::ControlPlane
        } else {
            Role::Worker
        }
    }

    /// The zone that Cluster API chose for it.
    pub fn failure_domain(&self) -> Option<&str> {
        let chosen = self.owner.as_ref()?.spec.failure_domain.as_deref();
        chosen.filter(|zone| !zone.is_empty())
    }

    /// Whether it is to go.
    pub fn is_deleting(&self) -> bool {
        self.object.metadata.deletion_timestamp.is_some()
    }
}
