//! Inputs for rendering user-data. All except [`Secrets`] are safe to log and to keep in a plan.

use std::{collections::BTreeMap, fmt, net::Ipv4Addr};

use guestcluster_pki::{BootstrapToken, Certificate, ClusterPki};
use serde::Serialize;

use crate::{Size, Version};

/// Port of the API server on a control-plane machine.
pub const API_SERVER_PORT: u16 = 6443;

/// Bootstrap configuration of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MachineConfig {
    /// Cluster-wide settings.
    pub cluster: ClusterConfig,
    /// Hostname, and name of the Node, etcd member and VirtualMachine.
    pub name: String,
    /// ClusterIP of the machine's address Service. Required for the control plane and with
    /// [`Binding::Masquerade`]; otherwise it must be `None`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_address: Option<Ipv4Addr>,
    /// Labels that the Node registers with.
    pub labels: BTreeMap<String, String>,
    /// Taints that the Node registers with. [`Taint::control_plane`] is not added implicitly.
    pub taints: Vec<Taint>,
    /// The size of a control-plane machine that also runs workloads. It gets a
    /// [`Reservation`](crate::Reservation), and kubeadm neither taints nor labels its Node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub converged: Option<Size>,
    /// How the machine enters the cluster.
    pub role: Role,
}

/// Settings shared by all machines of a guest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterConfig {
    /// Name of the cluster.
    pub name: String,
    /// Kubernetes version, which the node image must contain.
    pub version: Version,
    /// The control-plane endpoint.
    pub endpoint: Endpoint,
    /// Pod CIDR, such as `10.200.0.0/16`.
    pub pod_cidr: String,
    /// Service CIDR, such as `10.201.0.0/16`.
    pub service_cidr: String,
    /// Domain of Services, such as `cluster.local`.
    pub dns_domain: String,
    /// How machines are attached to the infrastructure's pod network.
    pub binding: Binding,
}

/// A host and a port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Endpoint {
    /// An IPv4 address or a host name.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// How KubeVirt attaches a machine to the pod network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Binding {
    /// The VM uses its launcher Pod's IP. That changes on restart, so control-plane machines
    /// advertise their Service's IP.
    Bridge,
    /// Every VM has the same private IP behind NAT. Each must use its Service's IP as Node IP, or
    /// the API server would reach its own kubelet for every Node.
    Masquerade,
}

/// How a machine enters the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all_fields = "camelCase")]
pub enum Role {
    /// The first control-plane machine, which runs `kubeadm init`.
    Init {
        /// Whether etcd has a separate disk, attached with the serial `etcd`.
        etcd_disk: bool,
        /// Control-plane settings. Joining machines read them from `kubeadm-config`.
        components: Components,
    },
    /// An additional control-plane machine.
    JoinControlPlane {
        /// Whether etcd has a separate disk, attached with the serial `etcd`.
        etcd_disk: bool,
    },
    /// A worker.
    JoinWorker,
}

impl Role {
    /// Whether the machine runs an API server and etcd.
    pub const fn is_control_plane(&self) -> bool {
        !matches!(self, Self::JoinWorker)
    }

    pub(crate) const fn has_etcd_disk(&self) -> bool {
        match self {
            Self::Init { etcd_disk, .. } | Self::JoinControlPlane { etcd_disk } => *etcd_disk,
            Self::JoinWorker => false,
        }
    }
}

/// Settings of the control plane: arguments by name, without leading dashes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Components {
    /// Extra SANs for the API server. kubeadm adds the machine, Service IPs and endpoint itself.
    pub cert_sans: Vec<String>,
    /// Certificate lifetime as a Go duration. Default: one year.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_validity_period: Option<String>,
    /// Arguments of kube-apiserver.
    pub api_server: BTreeMap<String, String>,
    /// Arguments of kube-controller-manager.
    pub controller_manager: BTreeMap<String, String>,
    /// Arguments of kube-scheduler.
    pub scheduler: BTreeMap<String, String>,
    /// Arguments of etcd.
    pub etcd: BTreeMap<String, String>,
}

/// A taint of a Node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Taint {
    /// Key.
    pub key: String,
    /// Value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Effect.
    pub effect: TaintEffect,
}

impl Taint {
    /// Returns the standard control-plane taint.
    pub fn control_plane() -> Self {
        Self {
            key: "node-role.kubernetes.io/control-plane".to_owned(),
            value: None,
            effect: TaintEffect::NoSchedule,
        }
    }
}

/// What a taint does to Pods that do not tolerate it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum TaintEffect {
    /// Do not schedule them.
    NoSchedule,
    /// Avoid scheduling them.
    PreferNoSchedule,
    /// Also evict running Pods.
    NoExecute,
}

impl std::str::FromStr for TaintEffect {
    type Err = crate::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "NoSchedule" => Ok(Self::NoSchedule),
            "PreferNoSchedule" => Ok(Self::PreferNoSchedule),
            "NoExecute" => Ok(Self::NoExecute),
            _ => Err(crate::Error::BadValue {
                what: "taint effect",
                value: text.to_owned(),
                expected: "NoSchedule, PreferNoSchedule or NoExecute",
            }),
        }
    }
}

/// The credentials in a machine's user-data.
#[derive(Clone, Copy, Debug)]
pub enum Secrets<'a> {
    /// For [`Role::Init`] and [`Role::JoinControlPlane`].
    ControlPlane {
        /// All of the guest's key material.
        pki: &'a ClusterPki,
        /// Bootstrap token. For a join it must already exist in the guest. For `Init` it is unused
        /// and expires after a minute.
        token: &'a BootstrapToken,
    },
    /// For [`Role::JoinWorker`].
    Worker {
        /// The Kubernetes CA certificate, pinned during discovery.
        ca: &'a Certificate,
        /// Bootstrap token, which must already exist in the guest.
        token: &'a BootstrapToken,
    },
}
