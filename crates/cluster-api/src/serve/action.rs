//! The provider's plan and its actions.

use std::collections::BTreeMap;
use std::net::IpAddr;

use guestcluster_external_apis::capk::{
    Endpoint, KubevirtClusterStatus, KubevirtMachineStatus, SecretReference,
};
use guestcluster_planner::model::observed::GuestPod;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::observed::{ExtraKind, Refusal, Target};

/// Delay before a rejected write is retried.
pub const RETRY_BACKOFF: SignedDuration = SignedDuration::from_secs(30);

/// An object that carries the provider's finalizer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The KubevirtCluster.
    Cluster,
    /// The KubevirtMachine of this name.
    Machine(String),
}

/// One write.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Adds our finalizer.
    AddFinalizer(Owner),
    /// Removes our finalizer.
    RemoveFinalizer(Owner),
    /// Copies `infraClusterSecretRef` from the KubevirtCluster to a KubevirtMachine.
    SetInfraSecret {
        /// The machine.
        machine: String,
        /// The infrastructure cluster's kubeconfig Secret.
        secret: SecretReference,
    },
    /// Applies the endpoint Service.
    ApplyService(Value),
    /// Deletes the endpoint Service.
    DeleteService(Target),
    /// Deletes an extra resource of the Cluster.
    DeleteExtra {
        /// Its kind.
        kind: ExtraKind,
        /// The object.
        target: Target,
    },
    /// Sets the KubevirtCluster's `controlPlaneEndpoint`.
    SetEndpoint(Endpoint),
    /// Records on the KubevirtCluster that its endpoint is the Service's address.
    KeepAddress(String),
    /// Records the endpoint's nodePort on the KubevirtCluster.
    KeepNodePort(i32),
    /// Clears `status.failureDomains` written in the other schema's format.
    ForgetZones,
    /// Clears a KubevirtMachine's failure fields, whichever manager set them.
    ForgetFailure {
        /// The machine.
        machine: String,
    },
    /// Creates the user-data Secret from the bootstrap Secret.
    WriteUserData {
        /// The machine.
        machine: String,
        /// Namespace of the VM.
        namespace: String,
        /// Name of the bootstrap Secret, in the namespace of the Cluster.
        bootstrap: String,
        /// Name of the Secret with the SSH public key, in the Cluster's namespace.
        ssh_keys: Option<String>,
    },
    /// Removes keys and tokens from the user-data and records the join.
    ScrubUserData {
        /// The machine.
        machine: String,
        /// The Secret.
        secret: Target,
        /// UID of the VMI that joined.
        joined: String,
        /// The address etcd knows the machine by, if a restart would change it.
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
    /// Creates a VM.
    CreateVm {
        /// The machine.
        machine: String,
        /// The object.
        body: Value,
    },
    /// Deletes a VM and its dependents.
    DeleteVm(Target),
    /// Deletes a VMI, so that the VM restarts on another host.
    DeleteInstance(Target),
    /// Sets the KubevirtMachine's `providerID`.
    SetProviderId {
        /// The machine.
        machine: String,
        /// The provider ID.
        id: String,
    },
    /// Sets the guest Node's `providerID`.
    SetNodeProviderId {
        /// The Node.
        node: String,
        /// Its UID.
        uid: String,
        /// The provider ID.
        id: String,
    },
    /// Cordons a guest Node and records the time, or reverts both.
    SetDrain {
        /// The Node.
        node: String,
        /// Its UID.
        uid: String,
        /// When the drain started; `None` uncordons.
        since: Option<Timestamp>,
    },
    /// Evicts guest Pods.
    Evict {
        /// The Node being drained.
        node: String,
        /// The Pods.
        pods: Vec<GuestPod>,
    },
    /// Sets or removes `cluster.x-k8s.io/skip-remediation` on the owning Machine.
    SkipRemediation {
        /// The machine.
        machine: String,
        /// The annotation's value; `None` removes it.
        reason: Option<String>,
    },
}

impl Action {
    /// Returns the affected machine or its Node, which usually share a name; `None` for
    /// cluster-level actions.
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
            | Self::SkipRemediation { machine, .. }
            | Self::SetProviderId { machine, .. } => Some(machine),
            Self::SetNodeProviderId { node, .. }
            | Self::SetDrain { node, .. }
            | Self::Evict { node, .. } => Some(node),
            // VMs and VMIs are named after their machine.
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

    /// Identifies the action across reconciles, such as `SetDrain prod-md-1`.
    pub fn id(&self) -> String {
        format!("{} {}", self.kind(), self.machine().unwrap_or_default())
    }

    /// Returns the variant name.
    pub const fn kind(&self) -> &'static str {
        guestcluster_api::variant_name! { self =>
            AddFinalizer RemoveFinalizer SetInfraSecret ApplyService DeleteService DeleteExtra
            SetEndpoint KeepAddress KeepNodePort ForgetZones ForgetFailure WriteUserData
            ScrubUserData RecordJoin DeleteUserData CreateVm DeleteVm DeleteInstance SetProviderId
            SetNodeProviderId SetDrain Evict SkipRemediation
        }
    }
}

/// The actions and statuses of one reconcile.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// Writes, in order.
    pub actions: Vec<Action>,
    /// The KubevirtCluster's new status; `None` leaves it unchanged.
    pub cluster: Option<KubevirtClusterStatus>,
    /// New KubevirtMachine statuses by name. Others are left unchanged.
    pub machines: BTreeMap<String, KubevirtMachineStatus>,
    /// The requeue time.
    pub requeue_at: Option<Timestamp>,
}

impl Plan {
    /// Returns the requeue time. New actions requeue immediately; repeating the previous actions
    /// backs off.
    pub fn next_requeue(&self, before: &[Action], now: Timestamp) -> Option<Timestamp> {
        let after_actions = match &*self.actions {
            [] => None,
            repeated if repeated == before => Some(now + RETRY_BACKOFF),
            _ => Some(now),
        };
        after_actions.into_iter().chain(self.requeue_at).min()
    }

    /// Schedules the retry of a rejected write, and returns whether it is still too early.
    pub(super) fn back_off(&mut self, refused: Option<&Refusal>, now: Timestamp) -> bool {
        let Some(refused) = refused else { return false };
        self.requeue_at(now + RETRY_BACKOFF);
        !refused.is_due
    }

    /// Requests a requeue. The earliest request wins.
    pub(super) fn requeue_at(&mut self, at: Timestamp) {
        self.requeue_at = Some(self.requeue_at.map_or(at, |other| other.min(at)));
    }
}
