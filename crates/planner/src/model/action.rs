//! Plans and their actions. Actions are plain data that the operator executes and tests inspect.

mod credentials;
mod dependencies;
mod describe;
mod etcd;
mod execution;
mod load_balancers;
mod object;
mod restore;

use std::collections::BTreeMap;

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::addons::Request;
use super::desired::Desired;
use super::disruption::DisruptionReason;
use super::node_update::NodeUpdate;
use super::observed::{GuestPod, Launcher};
use super::volumes::attachments::Mismatch;

pub use credentials::CredentialsAction;
pub use etcd::EtcdOperation;
pub use execution::{Executor, Outcome};
pub use load_balancers::LoadBalancerAction;
pub use object::{Kind, Object, VersionedRef};
pub use restore::RestoreAction;

/// The outcome of planning one reconcile.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// Actions in execution order. [`Action::depends_on`] says what a failure holds up.
    pub actions: Vec<Action>,
    /// Reasons why the plan makes no further progress.
    pub blockers: Vec<Blocker>,
    /// When to reconcile again if nothing changes.
    pub requeue: Requeue,
    /// The add-ons to keep in sync. `None` stops syncing, and prunes nothing.
    pub addons: Option<Request>,
    /// A rollout is under way, which brings the operator's default images.
    pub updates_default_images: bool,
    /// Target size of each pool. Empty if planning stopped earlier.
    pub sizes: BTreeMap<String, u32>,
    /// Machines being permanently removed. `None` if planning stopped earlier.
    pub removals: Option<BTreeMap<String, DisruptionReason>>,
    /// Machines that are being evicted, or cannot be.
    pub evictions: BTreeMap<String, guestcluster_api::status::MachineEviction>,
    /// Workers whose eviction waits for the availability budget.
    pub held_evictions: Vec<String>,
}

/// When to reconcile again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Requeue {
    /// On the next watch event.
    #[default]
    OnChange,
    /// At the given time. The string names the cause.
    At(Timestamp, &'static str),
}

impl Requeue {
    /// Returns the earlier of the two.
    #[must_use]
    pub fn sooner(self, other: Self) -> Self {
        match (&self, &other) {
            (Self::OnChange, _) => other,
            (_, Self::OnChange) => self,
            (Self::At(a, _), Self::At(b, _)) => {
                if a <= b {
                    self
                } else {
                    other
                }
            }
        }
    }
}

/// A reason for waiting. It does not fail the reconcile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocker {
    /// Reason for conditions and metrics.
    pub reason: Reason,
    /// Message with the object, the cause and the next step.
    pub message: String,
    /// Whether manual intervention is needed.
    pub needs_intervention: bool,
}

impl Blocker {
    pub(crate) fn wait(reason: Reason, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            needs_intervention: false,
        }
    }

    pub(crate) fn for_user(reason: Reason, message: impl Into<String>) -> Self {
        let mut blocker = Self::wait(reason, message);
        blocker.needs_intervention = true;
        blocker
    }
}

/// A CA or key that is generated once per cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CaKind {
    /// The cluster CA.
    Kubernetes,
    /// The etcd CA.
    Etcd,
    /// The front-proxy CA.
    FrontProxy,
    /// Service-account token signing keys.
    ServiceAccount,
    /// The key for encryption at rest.
    EncryptionKey,
}

impl CaKind {
    /// The four that every guest has.
    pub const ALL: [Self; 4] = [
        Self::Kubernetes,
        Self::Etcd,
        Self::FrontProxy,
        Self::ServiceAccount,
    ];

    /// Returns the CAs and keys that this guest needs.
    pub fn required(desired: &Desired) -> impl Iterator<Item = Self> {
        let key = desired
            .control_plane
            .encrypts()
            .then_some(Self::EncryptionKey);
        Self::ALL.into_iter().chain(key)
    }

    /// Returns the name of its Secret.
    pub fn secret(self, cluster: &str) -> String {
        use guestcluster_api::names::secrets;
        match self {
            Self::Kubernetes => secrets::ca(cluster),
            Self::Etcd => secrets::etcd(cluster),
            Self::FrontProxy => secrets::proxy(cluster),
            Self::ServiceAccount => secrets::service_account(cluster),
            Self::EncryptionKey => secrets::encryption(cluster),
        }
    }
}

/// The kubeadm command that bootstraps a machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FirstBoot {
    /// `kubeadm init`, on the first control-plane machine.
    Init,
    /// `kubeadm join --control-plane`.
    JoinControlPlane,
    /// `kubeadm join`.
    #[default]
    JoinWorker,
}

/// Inputs for a machine's user-data. Plans hold no keys or tokens: the operator reads or generates
/// them during execution.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UserData {
    /// Name of the machine.
    pub machine: String,
    /// Its pool.
    pub pool: String,
    /// The kubeadm command to run.
    pub boot: FirstBoot,
    /// `host:port` of the guest's API.
    pub endpoint: (String, u16),
    /// Extra SANs for `kubeadm init`. A joining machine reads them from kubeadm-config.
    pub cert_sans: Vec<String>,
    /// The machine's Service address (control plane).
    pub address: Option<String>,
    /// Metadata of the Secret: labels and owner.
    pub metadata: Value,
}

impl UserData {
    /// Returns whether the machine boots before its turn, so that its token is issued later.
    pub fn waits(&self) -> bool {
        self.metadata["annotations"][guestcluster_api::labels::JOIN_TURN].is_string()
    }
}

/// An annotation to set on a guest Node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAnnotation {
    /// Name of the Node.
    pub node: String,
    /// Key.
    pub key: &'static str,
    /// Value.
    pub value: String,
}

/// A single change to make.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Add the finalizer to the GuestCluster.
    AddFinalizer,
    /// Remove the finalizer after cleanup.
    RemoveFinalizer,
    /// Record each pool's highest ordinal in status before creating objects with that name.
    RecordOrdinals(BTreeMap<String, u32>),
    /// Record the sizes of these autoscaled pools in status.
    RecordPoolSizes(BTreeMap<String, guestcluster_api::autoscaler::AutoscalingStatus>),
    /// Record in status that the objects labelled with this UID belong to the GuestCluster.
    RecordTakeBack(String),
    /// Make the GuestCluster the controller of an object that has none.
    SetOwner(VersionedRef),
    /// Set annotations on an object. Only its UID is a precondition.
    Annotate {
        /// The object.
        object: VersionedRef,
        /// The annotations to set.
        annotations: BTreeMap<&'static str, String>,
    },
    /// Create a CA Secret. An existing Secret is never overwritten.
    MintAuthority {
        /// The CA to generate.
        ca: CaKind,
        /// Metadata of the Secret.
        metadata: Value,
    },
    /// Create or renew the admin kubeconfig.
    MintKubeconfig {
        /// The Secret that it replaces.
        former: Option<VersionedRef>,
        /// `host:port` of the guest's API.
        endpoint: (String, u16),
        /// Metadata of the Secret.
        metadata: Value,
    },
    /// Write the CSI controller's kubeconfig Secret with this metadata, replacing the given one.
    IssueCsiKubeconfig(Value, Option<VersionedRef>),
    /// The same for the autoscaler.
    IssueAutoscalerKubeconfig(Value, Option<VersionedRef>),
    /// Create an object that must not exist yet.
    Create(Object),
    /// Apply an object server-side.
    Apply(Object),
    /// Create a machine's user-data Secret and, for a join that need not wait, its bootstrap token.
    WriteUserData(Box<UserData>),
    /// Remove keys and tokens from a machine's user-data Secret.
    ScrubUserData {
        /// Name of the machine.
        machine: String,
        /// Role. Control-plane machines keep their address unit.
        role: Role,
        /// The observed Secret.
        secret: VersionedRef,
    },
    /// Create the bootstrap token of a machine whose turn has come.
    IssueToken {
        /// Name of the machine.
        machine: String,
        /// Its role.
        role: Role,
    },
    /// Extend the bootstrap token of a machine that has not joined yet.
    ExtendToken {
        /// Id of the token.
        token: String,
    },
    /// Delete a token in the guest.
    DeleteToken {
        /// Id of the token.
        token: String,
    },
    /// Update the labels of a guest Node.
    LabelNode {
        /// Name of the Node.
        node: String,
        /// Labels to set. `None` removes a label.
        labels: BTreeMap<String, Option<String>>,
        /// Also add the control-plane taint, which an interrupted join leaves out.
        taint_control_plane: bool,
    },
    /// Apply an edit of a pool's labels and taints to a guest Node.
    UpdateNode(NodeUpdate),
    /// Annotate a guest Node.
    AnnotateNode(NodeAnnotation),
    /// Delete a stale VolumeAttachment in the guest, or unplug a volume that has none.
    RepairAttachment(Mismatch),
    /// Apply the CNI manifests in the guest.
    ApplyCni {
        /// Digest of the manifests.
        digest: String,
        /// Objects in order.
        objects: Vec<Value>,
    },
    /// Record in status that a machine will be removed, before the removal starts.
    RecordDeparture {
        /// Name of the machine.
        machine: String,
        /// Reason for the removal.
        why: DisruptionReason,
    },
    /// Add a machine to the endpoint or remove it, by labelling its launcher Pod.
    SetServing {
        /// Name of the machine.
        machine: String,
        /// The observed Pod.
        pod: Launcher,
        /// Removal time to record on the Pod. `None` adds the machine back.
        out_since: Option<Timestamp>,
    },
    /// Record on a launcher Pod that its live migration timed out and must not be retried.
    RuleOutMigration {
        /// Name of the machine.
        machine: String,
        /// The observed Pod.
        pod: Launcher,
    },
    /// Compact or defragment etcd, or disarm an alarm.
    MaintainEtcd(EtcdOperation),
    /// Update a guest Service's status, or the backends of mirrors.
    LoadBalancer(LoadBalancerAction),
    /// Revoke or rotate credentials.
    Credentials(CredentialsAction),
    /// Stop a VM for a hibernation at this time, or start it again. Both record that on the VM.
    SetHibernated(VersionedRef, Option<Timestamp>),
    /// Answer a certificate request, or publish an issuer's keys.
    Security(super::security::SecurityAction),
    /// Advance a restore.
    Restore(RestoreAction),
    /// Transfer etcd leadership before the leader stops.
    MoveLeader {
        /// Machine of the current leader.
        from: String,
        /// Member ID of the new leader.
        to: u64,
    },
    /// Cordon a guest Node and record when its drain began, or undo both.
    SetDrain {
        /// Name of the Node.
        node: String,
        /// Its UID.
        uid: String,
        /// `None` ends the drain.
        since: Option<Timestamp>,
    },
    /// Give the Pods without a controller on this guest Node the usual time to outlast its stop.
    KeepPods(String),
    /// Evict Pods from a guest Node that is being drained.
    Evict {
        /// Name of the Node.
        node: String,
        /// The Pods to evict.
        pods: Vec<GuestPod>,
    },
    /// Delete the guest Node of a machine that is gone.
    DeleteNode {
        /// Name of the Node.
        node: String,
        /// Its UID.
        uid: String,
    },
    /// Update the guest's kubeadm-config, which control-plane joins read.
    WriteConfiguration {
        /// Digest of the configuration.
        digest: String,
        /// `host:port` of the guest's API.
        endpoint: (String, u16),
        /// SANs for the API server certificates.
        names: Vec<String>,
    },
    /// Point joins and kube-proxy at a new endpoint.
    MoveEndpoint {
        /// `host:port` of the guest's API.
        server: String,
    },
    /// Upgrade kube-proxy and CoreDNS to match the control plane.
    UpgradeAddons {
        /// Version of Kubernetes.
        version: String,
    },
    /// Take kube-proxy off every guest Node, or undo that.
    StopKubeProxy(bool),
    /// Remove a machine's etcd member before deleting the machine.
    RemoveEtcdMember {
        /// ID of the member.
        id: u64,
        /// Machine that it belonged to.
        machine: String,
    },
    /// Delete an object.
    Delete {
        /// The object to delete.
        object: VersionedRef,
        /// Human-readable reason.
        why: String,
    },
    /// Keep a disk after its cluster is deleted, by orphaning and labelling the PVC.
    RetainDisk {
        /// The DataVolume or PVC.
        object: VersionedRef,
        /// Labels that identify the disk's origin.
        labels: BTreeMap<String, String>,
    },
}
