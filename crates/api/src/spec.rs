//! The GuestCluster spec.
//!
//! The schema and CEL rules reject invalid specs at admission. Defaults are stored with the object,
//! through the schema or in `status.defaults`, so a newer operator's do not affect existing clusters.

#![allow(
    dead_code,
    reason = "`KubeSchema` copies GuestClusterSpec, and with `serde(remote)` nothing reads the copy"
)]

mod addons;
mod capacity;
mod control_plane;
mod credentials;
mod deletion;
mod device;
mod disk;
mod image;
mod isolation;
mod machine;
mod maintenance;
mod network;
mod node;
mod one_way;
mod rollout;
pub(crate) mod schema;
mod secondary_network;
mod security;
mod volumes;

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

pub use addons::{AddonManifest, Addons};
pub use capacity::{CapacityPolicy, CapacityScope, CoLocation, MaxPerHostPolicy, Repair};
pub use control_plane::{Audit, AuditWebhook, Component, ControlPlane, Oidc};
pub use credentials::{Credentials, Rotation, RotationStep};
pub use deletion::{Deletion, DiskPolicy};
pub use device::{Device, DeviceKind};
pub use disk::{AccessMode, DataDisk, Disk, VolumeMode};
pub use image::{Image, ImageDataSource, ImageHttp, ImagePvc, PullMethod};
pub use isolation::{Isolation, IsolationPort, IsolationRule, PortProtocol};
pub use machine::{Firmware, Machine, Numa, Placement, Spread, SpreadPolicy, Taint, Toleration};
pub use maintenance::{Maintenance, Migration};
pub use network::{Binding, Cni, Endpoint, EndpointType, GuestNetwork, MachineNetwork, Mtu};
pub use node::{KeyRef, Kubelet, NodeConfig, NodeFile, Proxy, RegistryMirror};
pub use rollout::Rollout;
use schema::{is_default, or_recreate, without_default_replicas};
pub use secondary_network::{Addressing, Route, SecondaryNetwork, Vip};
pub use security::{GroupBinding, KubeletCertificates, Security};
pub use volumes::{GuestStorageClass, Volumes};

/// A Kubernetes cluster made of KubeVirt virtual machines.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "guestcluster.dev",
    version = "v1alpha1",
    kind = "GuestCluster",
    plural = "guestclusters",
    shortname = "gc",
    category = "guestcluster-all",
    namespaced,
    status = "crate::status::GuestClusterStatus",
    derive = "PartialEq",
    doc = "A Kubernetes cluster made of KubeVirt virtual machines.",
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].reason"),
    printcolumn(name = "Version", type_ = "string", json_path = ".spec.version"),
    printcolumn(name = "Control Plane", type_ = "string", json_path = ".status.controlPlane.summary"),
    printcolumn(name = "Workers", type_ = "string", json_path = ".status.workersSummary"),
    printcolumn(name = "Endpoint", type_ = "string", json_path = ".status.endpoint"),
    printcolumn(name = "Class", type_ = "string", json_path = ".status.class.name", priority = 1),
    printcolumn(name = "Revision", type_ = "string", json_path = ".status.class.revision", priority = 1),
    printcolumn(name = "Running", type_ = "string", json_path = ".status.version", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("!has(self.spec.classRef) || has(oldSelf.spec.classRef) || (has(oldSelf.status) && has(oldSelf.status.class))")
        .message("the operator must record the current spec before classRef is added: annotate the \
             namespace with guestcluster.dev/classes and try again"),
    validation = Rule::new("has(self.spec.classRef) || !has(oldSelf.spec.classRef) || has(self.spec.image) || !has(oldSelf.status) || !oldSelf.status.initialised || has(oldSelf.status.nodeImages)")
        .message("without the class's image, all machines would be replaced: set spec.image in the edit \
             that removes classRef"),
    validation = crate::updates::fixed_by_first_machine("controlPlane.endpoint",
        &or_recreate("endpoint port, gateway and vip are immutable once the guest has a machine, \
         because kubeconfigs depend on them: change host, or create a new cluster")),
    validation = crate::updates::fixed_by_first_machine("network",
        "podCIDR, serviceCIDR and overlayPort are immutable once the guest has a machine, because \
         certificates and Nodes depend on them: create a new cluster"),
    validation = one_way::encryption(),
    validation = one_way::issuer(),
    validation = one_way::endpoint_type(),
    validation = one_way::kube_proxy(),
    validation = Rule::new("self.metadata.name.size() <= 30 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("the name is used in hostnames: it must have at most 30 lowercase letters, digits or \
             '-', start with a letter and end with a letter or digit"),
)]
#[x_kube(validation = Rule::new("self.workers.all(w, self.workers.exists_one(o, o.name == w.name))")
    .message("worker pool names must be unique"))]
#[x_kube(validation = Rule::new("self.profile != 'Lab' || !has(self.controlPlane.replicas) || self.controlPlane.replicas == 1")
    .message("profile Lab allows only one control-plane machine: set controlPlane.replicas: 1, or \
         profile: Production"))]
#[x_kube(validation = credentials::no_skipped_step())]
#[x_kube(validation = security::has_groups_claim())]
#[x_kube(validation = security::has_audit_policy())]
#[serde(rename_all = "camelCase", remote = "Self")]
#[schemars(!remote, rename = "GuestClusterSpec")]
#[schemars(transform = crate::rules::machine_counts, transform = crate::rules::node_sizes)]
#[x_kube(validation = Rule::new("has(self.tenant) ? has(oldSelf.tenant) && self.tenant == oldSelf.tenant : !has(oldSelf.tenant)")
    .message("tenant is immutable, because it is a label on every machine"))]
#[x_kube(validation = Rule::new("has(self.classRef) || has(self.version)")
    .message("spec.version is required: set it, or set classRef"))]
#[x_kube(validation = Rule::new("has(self.classRef) || !has(self.version) || !self.version.matches('^v1[.][0-9]+$')")
    .message("version needs a patch release unless a class chooses one, such as v1.36.3"))]
#[x_kube(validation = Rule::new("has(self.classRef) || self.workers.all(w, !has(w.size))")
    .message("a pool's size needs a class: set classRef, or use machine instead"))]
pub struct GuestClusterSpec {
    /// The class that provides and bounds the other fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class_ref: Option<crate::class::ClassRef>,

    /// Tenant that owns the cluster, used for labels, quotas and policies. Default: the namespace.
    /// Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
        .message("tenant must consist of lowercase letters, digits or '-', and start and end with a \
             letter or digit"))]
    pub tenant: Option<String>,

    /// Kubernetes version of the guest, such as `v1.36.3`. A minor after v1.37 is accepted with a
    /// warning. Required without a class. With one, it pins one of the class's versions, and a minor
    /// such as `v1.36` follows the newest patch that the class offers. An upgrade may cross several minors.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 20))]
    #[x_kube(validation = Rule::new("self.matches('^v1[.](3[1-9]|[4-9][0-9])([.](0|[1-9][0-9]*))?$')")
        .message("version must be a Kubernetes release from v1.31 on, such as v1.36.3"))]
    pub version: String,

    /// Node image, from exactly one of `registry`, `http`, `pvc` and `dataSource`. It is imported
    /// once per namespace and cloned for each root disk. Default: the class's, or one that the
    /// operator bakes for `version`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub image: Image,

    /// Registry and path from which the control-plane, kube-proxy and CoreDNS images are pulled. Default:
    /// kubeadm's. A change replaces the control-plane machines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 253),
        pattern("^[a-z0-9][-a-z0-9.]*(:[0-9]+)?(/[a-z0-9][-a-z0-9._]*)*$")
    )]
    pub image_repository: Option<String>,

    /// Operating system and kubelet settings of all machines. A change replaces them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node: NodeConfig,

    /// How long kubeadm waits for each step of a bootstrap, such as the start of the API server.
    /// Raise it on slow hosts. It applies to new machines and replaces none. Default: 600.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 60, max = 3600))]
    pub kubeadm_timeout_seconds: Option<i32>,

    /// Once this time (RFC 3339) has passed, machines created before it are replaced in a rollout.
    /// Without `image`, a fresh node image is baked first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = crate::rules::time)]
    pub rollout_after: Option<Time>,

    /// Where workloads run. `Dedicated`: on worker machines. `Converged`: also on the control-plane
    /// machines, with resources reserved for the API server and etcd. Immutable.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self == oldSelf")
        .message(&*or_recreate("topology is immutable: create a new cluster")))]
    pub topology: Topology,

    /// Availability profile. `Production`: each control-plane machine runs on a different host.
    /// `Lab`: a single control-plane machine on any host, without high availability. A change
    /// replaces the control-plane machines.
    #[serde(default)]
    pub profile: Profile,

    /// The machines that run the guest's API servers and etcd.
    #[serde(default)]
    #[schemars(transform = without_default_replicas)]
    pub control_plane: ControlPlane,

    /// Worker pools.
    #[serde(default)]
    #[schemars(length(max = 50))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_string()]))]
    pub workers: Vec<WorkerPool>,

    /// The guest's network. Once it has a machine, only `isolation` and `mtu` can be changed.
    #[serde(default)]
    pub network: GuestNetwork,

    /// Add-ons that the operator installs and maintains in the guest.
    #[serde(default)]
    pub addons: Addons,
    /// Policy, identity and hardening inside the guest.
    #[serde(default, skip_serializing_if = "is_default")]
    pub security: Security,

    /// Addresses for the guest's Services of type LoadBalancer.
    #[serde(default, skip_serializing_if = "is_default")]
    pub load_balancers: LoadBalancers,

    /// PersistentVolumes for the guest's workloads, through KubeVirt's CSI driver. Default: enabled if
    /// `status.defaults` says so, as for a new guest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<Volumes>,
    /// Encrypted backups of etcd, the CAs and this spec. Default: daily if `status.defaults` says so, as
    /// for a new guest, and the profile is `Production`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<crate::backup::BackupPolicy>,

    /// Deletion protection and disk retention.
    #[serde(default)]
    pub deletion: Deletion,

    /// What to do if the N+1 check fails, meaning that a host failure would leave machines
    /// unschedulable. `Enforce`: add no machine that would fail the check. `Warn`: only report it
    /// in the `CapacityAvailable` condition. `Ignore`: do neither. Existing machines are never
    /// affected.
    #[serde(default)]
    pub capacity_policy: CapacityPolicy,

    /// Failure domain of the N+1 check. `Host`: any one host. `Zone`: also all hosts with the same
    /// value of the control plane's `placement.spread.topologyKey`, by default
    /// `topology.kubernetes.io/zone`.
    #[serde(default)]
    pub capacity_scope: CapacityScope,

    /// Whether `maxPerHost` constrains the scheduler.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_per_host_policy: Option<MaxPerHostPolicy>,

    /// Automatic correction of placement problems.
    #[serde(default)]
    pub repair: Repair,

    /// Maintenance windows, and settings for host drains.
    #[serde(default)]
    pub maintenance: Maintenance,

    /// Restore etcd from a backup or a surviving member. `kubectl guestcluster restore` sets this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<crate::restore::RestoreRequest>,

    /// Revocation of kubeconfigs, and rotation of the CAs and keys.
    #[serde(default, skip_serializing_if = "is_default")]
    pub credentials: Credentials,

    /// Stop all machines, and keep their disks and addresses.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hibernated: bool,

    /// Pause reconciliation of this cluster. The guest keeps running.
    #[serde(default)]
    pub paused: bool,
}

impl GuestClusterSpec {
    /// Returns whether the guest's Secrets are encrypted in etcd.
    pub const fn encrypts_at_rest(&self) -> bool {
        self.control_plane.encrypts() || self.security.hardened
    }

    /// Returns `backup`, unless it is turned off.
    pub fn backups(&self) -> Option<&crate::backup::BackupPolicy> {
        let is_production = self.profile == Profile::Production;
        let policy = self.backup.as_ref()?;
        let is_enabled = policy
            .enabled
            .unwrap_or_else(|| is_production || !policy.is_built_in());
        is_enabled.then_some(policy)
    }

    /// Returns `image`, and those of the pools.
    pub fn images(&self) -> impl Iterator<Item = &Image> {
        let of_pools = self.workers.iter().filter_map(|pool| pool.image.as_ref());
        std::iter::once(&self.image).chain(of_pools)
    }
}

impl Serialize for GuestClusterSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

/// Wraps the derived implementation to default `controlPlane.replicas` by profile.
impl<'de> Deserialize<'de> for GuestClusterSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = serde_json::Value::deserialize(deserializer)?;
        let has_replicas = value.pointer("/controlPlane/replicas").is_some();
        let mut spec = Self::deserialize(value).map_err(de::Error::custom)?;
        if spec.class_ref.is_some() && !has_replicas {
            // Zero stands for omitted, so that the class decides.
            spec.control_plane.replicas = 0;
        } else if spec.profile == Profile::Lab && !has_replicas {
            spec.control_plane.replicas = 1;
        }
        Ok(spec)
    }
}

/// Where workloads run.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Topology {
    /// On worker machines; a taint keeps them off the control plane.
    #[default]
    Dedicated,
    /// On the control-plane machines.
    Converged,
}

/// Availability profile of a guest.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// Each control-plane machine runs on a different host.
    #[default]
    Production,
    /// A single control-plane machine; one host is enough.
    Lab,
}

/// A pool of worker machines.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.autoscaling) || self.replicas <= self.autoscaling.maxReplicas")
    .message("replicas is the minimum of an autoscaled pool: lower it, or raise autoscaling.maxReplicas"))]
pub struct WorkerPool {
    /// Name of the pool. Its machines are named `<cluster>-<pool>-<n>`.
    #[schemars(length(min = 1, max = 20))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') && self != 'cp'")
        .message("pool name must have at most 20 lowercase letters, digits or '-', start with a letter \
             and end with a letter or digit; 'cp' is reserved for the control plane"))]
    pub name: String,
    /// Number of machines. With `autoscaling`, the smallest.
    #[schemars(range(min = 0, max = 500))]
    pub replicas: i32,
    /// Let the Cluster Autoscaler resize the pool. Adding or removing this removes no machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscaling: Option<crate::autoscaler::Autoscaling>,
    /// One of the class's sizes. Default: its first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub size: Option<String>,
    /// CPU, memory and disks of each machine.
    #[serde(default)]
    #[x_kube(validation = Rule::new("!has(self.etcdDisk)").message("workers have no etcd: remove etcdDisk"))]
    pub machine: Machine,
    /// Node image of this pool, for example with GPU drivers. It must contain `spec.version` too.
    /// Default: `spec.image`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<Image>,
    /// Node settings for this pool, merged over `spec.node`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node: NodeConfig,
    /// GPUs and other host devices assigned to each machine. They count in capacity checks like CPU
    /// and memory. Machines with devices cannot live-migrate: a host drain restarts them on a host
    /// with free devices. A change replaces the machines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["deviceName".to_string()]))]
    #[x_kube(validation = Rule::new("self.all(d, self.exists_one(o, o.deviceName == d.deviceName))")
        .message("deviceName must be unique within a pool: use count to request several"))]
    pub devices: Vec<Device>,
    /// Maximum number of the tenant's machines on one host, across the namespace's guests. The lowest
    /// value among the tenant's pools applies. The N+1 analysis respects it. See
    /// `maxPerHostPolicy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 500))]
    pub max_per_host: Option<i32>,
    /// Labels for the pool's Nodes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(transform = crate::rules::labels)]
    pub labels: BTreeMap<String, String>,
    /// Taints for the pool's Nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(transform = crate::rules::taints)]
    pub taints: Vec<Taint>,
    /// Hosts that the pool's VMs may be scheduled on.
    #[serde(default)]
    pub placement: Placement,
    /// Rolling update limits.
    #[serde(default)]
    pub rollout: Rollout,
    /// Maximum time to wait for a guest Node to drain, in seconds. With 0, PodDisruptionBudgets can
    /// block the drain indefinitely.
    #[serde(default)]
    #[schemars(range(min = 0, max = 86_400))]
    pub drain_timeout_seconds: i32,
}

/// Addresses for the guest's Services of type LoadBalancer.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct LoadBalancers {
    /// Mirror each such Service to the infrastructure cluster, whose load balancer assigns the
    /// address. Turning this off releases the addresses. Default: true if `status.defaults` says so, as
    /// for a new guest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Give a Service the address in its `spec.loadBalancerIP`. The namespace's annotation
    /// `guestcluster.dev/load-balancer-addresses` must list it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fixed_addresses: bool,
}

impl LoadBalancers {
    /// Returns whether Services are mirrored.
    pub const fn is_enabled(&self) -> bool {
        matches!(self.enabled, Some(true))
    }
}
