//! The objects that are checked for drift, and the findings.

use super::action::Kind;

/// How an object compares with its manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// The object has not been read yet.
    #[default]
    Unknown,
    /// The object has every field of the manifest.
    Matches,
    /// The object does not exist.
    Missing,
    /// The field at this path differs.
    Altered(String),
}

impl State {
    /// Returns whether the object is known to differ.
    pub const fn has_drifted(&self) -> bool {
        matches!(self, Self::Missing | Self::Altered(_))
    }
}

/// The latest check of one object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Finding {
    /// The result.
    pub state: State,
    /// The object was just read and no repair was attempted recently. This limits the write rate if
    /// a webhook or another controller undoes each repair.
    pub due: bool,
    /// The first read was left to a later reconcile.
    pub deferred: bool,
}

/// An object that is checked for drift.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Managed {
    /// The endpoint Service.
    Endpoint,
    /// The MigrationPolicy.
    MigrationPolicy,
    /// The NetworkPolicy.
    NetworkPolicy,
    /// The kubeconfig Secret.
    Kubeconfig,
    /// The Role that may read the kubeconfig.
    KubeconfigRole,
    /// A machine's address Service.
    Address(String),
    /// The EndpointSlice of a machine's address Service.
    AddressSlice(String),
    /// The mirror of a guest Service.
    Mirror(String),
    /// A machine's VirtualMachine.
    Vm(String),
    /// flannel's object of this kind.
    Flannel(String),
    /// The ConfigMap that every join reads.
    KubeadmConfig,
    /// The CoreDNS Deployment.
    CoreDns,
    /// The kube-proxy DaemonSet.
    KubeProxy,
    /// The CSI controller's object of this kind.
    Csi(Kind),
}

impl Managed {
    /// Returns whether the object is in the guest.
    pub const fn is_in_guest(&self) -> bool {
        matches!(
            self,
            Self::Flannel(_) | Self::KubeadmConfig | Self::CoreDns | Self::KubeProxy
        )
    }

    /// Returns the entry in `status.enforced`. Machines share one, which keeps status small.
    pub(crate) fn class(&self) -> String {
        match self {
            Self::Flannel(kind) => return format!("flannel {kind}"),
            Self::Csi(kind) => return format!("CSI {}", kind.name()),
            Self::Endpoint => "endpoint Service",
            Self::MigrationPolicy => "MigrationPolicy",
            Self::NetworkPolicy => "NetworkPolicy",
            Self::Kubeconfig => "kubeconfig Secret",
            Self::KubeconfigRole => "kubeconfig Role",
            Self::Address(_) => "address Service",
            Self::AddressSlice(_) => "address EndpointSlice",
            Self::Mirror(_) => "mirror Service",
            Self::Vm(_) => "VirtualMachine",
            Self::KubeadmConfig => "kubeadm-config ConfigMap",
            Self::CoreDns => "coredns Deployment",
            Self::KubeProxy => "kube-proxy DaemonSet",
        }
        .to_owned()
    }

    /// Returns what the user must do if the operator cannot repair the object.
    pub(crate) const fn manual_fix(&self, state: &State) -> Option<&'static str> {
        match (self, state) {
            (Self::Vm(_), _) => Some("revert the edit, or delete the VM to replace it"),
            (Self::KubeconfigRole, State::Altered(_)) => Some("revert the edit"),
            (Self::CoreDns | Self::KubeProxy, _) => {
                Some("reinstall it with `kubeadm init phase addon`")
            }
            _ => None,
        }
    }
}
