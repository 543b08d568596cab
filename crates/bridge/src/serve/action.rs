//! What a plan asks for.

use std::collections::BTreeMap;
use std::net::IpAddr;

use guestcluster_foreign::capk::{
    Endpoint, KubevirtClusterStatus, KubevirtMachineStatus, SecretReference,
};
use guestcluster_planner::observed::GuestPod;
use k8s_openapi::jiff::Timestamp;
use kube::{Resource, ResourceExt};
use serde_json::Value;

use super::extras::ExtraKind;
use super::machine::REFUSED;

/// One of the provider's two kinds that carry a finalizer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The KubevirtCluster.
    Cluster,
    /// The KubevirtMachine of this name.
    Machine(String),
}

/// An object that a delete means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Namespace.
    pub namespace: String,
    /// Name.
    pub name: String,
    /// UID: another object of that name is left alone.
    pub uid: String,
    /// Resource version: an object that has changed since is looked at again.
    pub resource_version: String,
}

impl Target {
    /// The object as it was seen.
    pub fn of<K: Resource>(object: &K) -> Self {
        Self {
            namespace: object.namespace().unwrap_or_default(),
            name: object.name_any(),
            uid: object.uid().unwrap_or_default(),
            resource_version: object.resource_version().unwrap_or_default(),
        }
    }
}

/// One write.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Puts our finalizer on an object.
    AddFinalizer(Owner),
    /// Takes it off, which lets the object go.
    RemoveFinalizer(Owner),
    /// Writes into a KubevirtMachine which cluster it runs in, as its Cluster says.
    SetInfraSecret {
        /// The machine.
        machine: String,
        /// The Secret that leads there.
        secret: SecretReference,
    },
    /// States the endpoint's Service.
    ApplyService(Value),
    /// Deletes it.
    DeleteService(Target),
    /// Deletes an object that was hung on the Cluster.
    DeleteExtra {
        /// Its kind.
        kind: ExtraKind,
        /// The object.
        target: Target,
    },
    /// Tells in the KubevirtCluster where the guest's API is.
    SetEndpoint(Endpoint),
    /// Notes in the KubevirtCluster that its endpoint is an address that its Service has had.
    KeepAddress(String),
    /// Notes in the KubevirtCluster by which port on hosts its endpoint is reached.
    KeepNodePort(i32),
    /// Takes zones out of the KubevirtCluster's status that are in the shape of the other schema.
    ForgetZones,
    /// Takes out of a KubevirtMachine's status that it is beyond help, whoever said so.
    ForgetFailure {
        /// The machine.
        machine: String,
    },
    /// Makes the Secret that a machine boots from out of its bootstrap Secret.
    WriteUserData {
        /// The machine.
        machine: String,
        /// Namespace of the virtual machine.
        namespace: String,
        /// Name of the bootstrap Secret, in the namespace of the Cluster.
        bootstrap: String,
        /// Name of the Secret, in the namespace of the Cluster, whose public key may log in.
        ssh_keys: Option<String>,
    },
    /// Takes keys and tokens out of it, and notes who joined with them, and where.
    ScrubUserData {
        /// The machine.
        machine: String,
        /// The Secret.
        secret: Target,
        /// UID of the instance that has joined.
        joined: String,
        /// Address by which its guest knows it, if a start would change that.
        address: Option<IpAddr>,
    },
    /// Records a join on the KubevirtMachine, because its user-data Secret is shared.
    RecordJoin {
        /// The machine.
        machine: String,
        /// UID of the VMI that joined.
        joined: String,
        /// The address etcd knows the machine by, if a restart would change it.
        address: Option<IpAddr>,
    },
    /// Deletes a user-data Secret.
    DeleteUserData {
        /// The machine.
        machine: String,
        /// The Secret.
        secret: Target,
    },
    /// Makes a virtual machine.
    CreateVm {
        /// The machine.
        machine: String,
        /// The object.
        body: Value,
    },
    /// Deletes a virtual machine, with what hangs on it.
    DeleteVm(Target),
    /// Deletes an instance, so that its machine starts anew, on another host.
    DeleteInstance(Target),
    /// Tells in the KubevirtMachine which Node is its own.
    SetProviderId {
        /// The machine.
        machine: String,
        /// The id.
        id: String,
    },
    /// Tells in the guest's Node which machine is its own.
    SetNodeProviderId {
        /// The Node.
        node: String,
        /// Its UID.
        uid: String,
        /// The id.
        id: String,
    },
    /// Cordons a Node of the guest and notes since when, or undoes both.
    SetDrain {
        /// The Node.
        node: String,
        /// Its UID.
        uid: String,
        /// When the drain began; none ends it.
        since: Option<Timestamp>,
    },
    /// Asks for the eviction of Pods of the guest.
    Evict {
        /// The Node that they leave.
        node: String,
        /// The Pods.
        pods: Vec<GuestPod>,
    },
}

impl Action {
    /// The machine that it is for, or its Node, which is mostly called the same; none if it is for the Cluster.
    pub fn machine(&self) -> Option<&str> {
        match self {
            Self::AddFinalizer(Owner::Machine(name))
            | Self::RemoveFinalizer(Owner::Machine(name)) => Some(name),
            Self::WriteUserData { machine, .. }
            | Self::ScrubUserData { machine, .. }
            | Self::RecordJoin { machine, .. }
            | Self::DeleteUserData { machine, .. }
            | Self::CreateVm { machine, .. }
            | Self::SetInfraSecret { machine, .. }
            | Self::ForgetFailure { machine }
            | Self::SetProviderId { machine, .. } => Some(machine),
            Self::SetNodeProviderId { node, .. }
            | Self::SetDrain { node, .. }
            | Self::Evict { node, .. } => Some(node),
            // It goes by the name of its machine.
            Self::DeleteVm(target) | Self::DeleteInstance(target) => Some(&target.name),
            Self::AddFinalizer(Owner::Cluster)
            | Self::RemoveFinalizer(Owner::Cluster)
            | Self::ApplyService(_)
            | Self::DeleteService(_)
            | Self::DeleteExtra { .. }
            | Self::SetEndpoint(_)
            | Self::KeepAddress(_)
            | Self::KeepNodePort(_)
            | Self::ForgetZones => None,
        }
    }

    /// The kind of action, one word.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::AddFinalizer(_) => "AddFinalizer",
            Self::RemoveFinalizer(_) => "RemoveFinalizer",
            Self::SetInfraSecret { .. } => "SetInfraSecret",
            Self::ApplyService(_) => "ApplyService",
            Self::DeleteService(_) => "DeleteService",
            Self::DeleteExtra { .. } => "DeleteExtra",
            Self::SetEndpoint(_) => "SetEndpoint",
            Self::KeepAddress(_) => "KeepAddress",
            Self::KeepNodePort(_) => "KeepNodePort",
            Self::ForgetZones => "ForgetZones",
            Self::ForgetFailure { .. } => "ForgetFailure",
            Self::WriteUserData { .. } => "WriteUserData",
            Self::ScrubUserData { .. } => "ScrubUserData",
            Self::RecordJoin { .. } => "RecordJoin",
            Self::DeleteUserData { .. } => "DeleteUserData",
            Self::CreateVm { .. } => "CreateVm",
            Self::DeleteVm(_) => "DeleteVm",
            Self::DeleteInstance(_) => "DeleteInstance",
            Self::SetProviderId { .. } => "SetProviderId",
            Self::SetNodeProviderId { .. } => "SetNodeProviderId",
            Self::SetDrain { .. } => "SetDrain",
            Self::Evict { .. } => "Evict",
        }
    }
}

/// What to do and what to say.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// Writes, in order.
    pub actions: Vec<Action>,
    /// What to say of the cluster; none leaves its status alone.
    pub cluster: Option<KubevirtClusterStatus>,
    /// What to say of machines, by name; one that is not named is left alone.
    pub machines: BTreeMap<String, KubevirtMachineStatus>,
    /// When to look again if nothing changes before.
    pub look_again: Option<Timestamp>,
}

impl Plan {
    /// When to look again if nothing changes before, given what was done the last time. What is done has
    /// changed something, which is looked at at once; unless the same was done before.
    pub fn next_look(&self, before: &[Action], now: Timestamp) -> Option<Timestamp> {
        let done = match &*self.actions {
            [] => None,
            again if again == before => Some(now + REFUSED),
            _ => Some(now),
        };
        done.into_iter().chain(self.look_again).min()
    }

    /// Looks again at this time, or earlier if somebody else asks for that.
    pub(super) fn look_again_at(&mut self, at: Timestamp) {
        self.look_again = Some(self.look_again.map_or(at, |other| other.min(at)));
    }
}
