//! The input and findings of the preflight checks.

use std::fmt;

use serde::Serialize;

use crate::adopt::convert::Converted;
use crate::adopt::inventory::Member;
use crate::adopt::observed::Observed;

/// The input of every check.
pub(in crate::adopt) struct Input<'a> {
    pub observed: &'a Observed,
    pub members: &'a [Member],
    pub converted: &'a Converted,
}

/// The cause of a preflight error or warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub enum Reason {
    /// A resource could not be read.
    NotRead,
    /// The topology controller would revert changes.
    ClusterClass,
    /// The control plane is not a KubeadmControlPlane.
    ControlPlaneProvider,
    /// The bootstrap provider is not kubeadm.
    BootstrapProvider,
    /// The bootstrap format is not cloud-config.
    BootFormat,
    /// The infrastructure provider is not CAPK.
    InfrastructureProvider,
    /// etcd is external.
    ExternalEtcd,
    /// The VMs run in an external infrastructure cluster.
    OtherInfrastructure,
    /// The KubevirtCluster is externally managed.
    ManagedElsewhere,
    /// The VMs or the Service are in another namespace.
    OtherNamespace,
    /// The Cluster has MachinePools.
    MachinePool,
    /// A Machine belongs to no pool.
    StandsAlone,
    /// An object is paused, so its status may be stale.
    Paused,
    /// An object is being deleted.
    Deleting,
    /// Argo CD or Flux would recreate an object.
    AppliedByOthers,
    /// A pool is scaling or rolling out.
    Rollout,
    /// A machine is being replaced because it failed.
    Remediation,
    /// A Machine is not Running or has no Node.
    NotRunning,
    /// A Machine's KubevirtMachine or VM is missing, failed or not its own.
    NoMachine,
    /// A VMI or Node is not ready.
    NotReady,
    /// A VMI is being evicted or migrated.
    Leaving,
    /// A user marked a VM as terminally failed.
    GivenUp,
    /// A VM or a KubevirtMachine without a Machine.
    StrayMachine,
    /// A Node does not match its Machine or its VM's name.
    NodeDiffers,
    /// A Node without a Machine.
    StrayNode,
    /// The guest could not be read.
    GuestUnknown,
    /// etcd is unhealthy, or its health is unknown.
    EtcdUnhealthy,
    /// The etcd members do not match the control-plane machines.
    EtcdMembers,
    /// A CA, its key or the kubeconfig is missing.
    KeysMissing,
    /// A user-data Secret is missing.
    UserDataMissing,
    /// The Cluster does not convert to a valid GuestCluster.
    NoGuestCluster,
    /// The cluster or pool name is invalid for a GuestCluster.
    Name,
    /// The Kubernetes version is unsupported.
    Version,
    /// Kubernetes versions differ within the cluster.
    VersionsDiffer,
    /// A CIDR is unsupported or differs from the one in use.
    Ranges,
    /// New machines could not reach the control plane's network.
    Network,
    /// New machines would lack a required file.
    FileMissing,
    /// A template does not specify CPU and memory.
    SizeUnknown,
    /// The image that new machines need is in another namespace.
    ImageElsewhere,
    /// The endpoint cannot be kept.
    Endpoint,
    /// A required object name is in use.
    NameTaken,
    /// The backup does not fit into a Secret.
    TooLarge,
    /// A pool is autoscaled.
    Autoscaler,
    /// A Node is cordoned.
    Cordoned,
    /// A VM has changes that apply on its next restart.
    RestartPending,
    /// Control-plane machines share a host.
    SharesHost,
    /// The namespace contains other Clusters or standalone VMs.
    SharesNamespace,
    /// Control-plane machines lose their address when they restart.
    AddressOfPod,
    /// The endpoint is managed externally.
    ForeignEndpoint,
}

impl Reason {
    /// Returns `true` for errors and `false` for warnings.
    pub const fn blocks(self) -> bool {
        !matches!(
            self,
            Self::Autoscaler
                | Self::Cordoned
                | Self::RestartPending
                | Self::SharesHost
                | Self::SharesNamespace
                | Self::AddressOfPod
                | Self::ForeignEndpoint
        )
    }

    /// Returns whether only an unpaused Cluster API can resolve this.
    const fn awaits_cluster_api(self) -> bool {
        matches!(
            self,
            Self::StandsAlone
                | Self::Deleting
                | Self::Rollout
                | Self::Remediation
                | Self::NotRunning
                | Self::NoMachine
                | Self::StrayMachine
                | Self::NodeDiffers
                | Self::VersionsDiffer
        )
    }
}

/// A preflight error or warning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The category.
    pub reason: Reason,
    /// The affected object, as `Kind name`.
    pub object: String,
    /// The problem.
    pub what: String,
    /// The next step.
    pub cure: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; {}", self.object, self.what, self.cure)
    }
}

/// The preflight findings, in check order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Verdict {
    /// Errors that block the adoption.
    pub reasons: Vec<Finding>,
    /// Findings that do not block it.
    pub warnings: Vec<Finding>,
}

impl Verdict {
    /// Returns whether preflight passed.
    pub fn is_accepted(&self) -> bool {
        self.reasons.is_empty()
    }

    /// Joins all errors into one line.
    pub fn refusals(&self) -> String {
        let reasons = self.reasons.iter().map(ToString::to_string);
        reasons.collect::<Vec<_>>().join("; ")
    }

    /// Joins the errors that cannot clear while Cluster API is paused.
    pub(in crate::adopt) fn blocked_by_pause(&self) -> Option<String> {
        let reasons = self.reasons.iter();
        let blocked_by_pause = reasons.filter(|finding| finding.reason.awaits_cluster_api());
        let blocked_by_pause: Vec<_> = blocked_by_pause
            .map(|finding| format!("{}: {}", finding.object, finding.what))
            .collect();
        (!blocked_by_pause.is_empty()).then(|| blocked_by_pause.join("; "))
    }

    pub(super) fn add(
        &mut self,
        reason: Reason,
        object: impl Into<String>,
        problem: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        let finding = Finding {
            reason,
            object: object.into(),
            what: problem.into(),
            cure: remedy.into(),
        };
        if reason.blocks() {
            self.reasons.push(finding);
        } else {
            self.warnings.push(finding);
        }
    }
}
