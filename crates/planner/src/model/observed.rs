//! The observed state: an owned snapshot of everything that a plan depends on.
//!
//! Infrastructure objects come from watches. Results of network calls are wrapped in [`Probe`], so
//! that unknown is never mistaken for absent.

mod components;
mod etcd;
mod guest;
mod kubevirt;
mod network_policy;
mod storage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::restore::RestoreStatus;
use guestcluster_api::{labels, names};
use guestcluster_capacity::{Allocation, Host, Usage};
use k8s_openapi::api::core::v1::ResourceQuota;
use k8s_openapi::jiff::Timestamp;

use super::action::Kind;
use super::autoscaling::AutoscalerState;
use super::backup::BackupState;
use super::baking::NodeImages;
use super::cidr::Cidr;
use super::drift::{Finding, Managed};
use super::gateway::Route;
use super::keys::Keys;
use super::latency::Latency;
use super::load_balancers::guest_service::GuestService;
use super::mtu::Measurement;
use super::n_plus_one::{Feasibility, FleetView};
use super::networks::{Networks, NicRecord};
use super::pod_ids::PodIds;
use super::restore::SnapshotServer;
use super::site::eviction::EvictionRules;
use super::site::load_balancing::LoadBalancing;
use super::turn::Turn;
use super::volumes::CsiState;

pub use components::{Components, Refusal};
pub use etcd::{AlarmKind, EtcdAlarm, EtcdDatabase, EtcdMaintenance, Rewrite};
pub use guest::{Etcd, EtcdMember, Guest, GuestNode, GuestPod, LocalVolume, PodCounts};
pub use kubevirt::{
    Launcher, Migratable, Migration, MigrationPolicy, Pause, PodAddresses, Progress, Vm, Vmi,
};
pub use network_policy::NetworkPolicy;
pub use storage::{Disk, Volume};

/// The result of a network probe.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Probe<T> {
    /// The probe succeeded.
    Known(T),
    /// The probe failed with this error.
    Unreachable(String),
    /// No probe was made.
    #[default]
    NotProbed,
}

impl<T> Probe<T> {
    /// Returns the value if the probe succeeded.
    pub const fn known(&self) -> Option<&T> {
        match self {
            Self::Known(value) => Some(value),
            Self::Unreachable(_) | Self::NotProbed => None,
        }
    }
}

/// A snapshot of a guest cluster and its infrastructure.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent observations")]
pub struct Observed {
    /// The infrastructure cluster.
    pub infra: Infra,
    /// Secondary networks.
    pub networks: Networks,
    /// Secrets of this cluster, by name; never their content.
    pub secrets: BTreeMap<String, Secret>,
    /// ControllerRevisions of this cluster, oldest first.
    pub revisions: Vec<super::history::StoredRevision>,
    /// Validation errors of CA Secrets, by Secret name.
    pub damaged_secrets: BTreeMap<String, String>,
    /// Services of this cluster, by name.
    pub services: BTreeMap<String, Service>,
    /// EndpointSlices of this cluster, by name.
    pub slices: BTreeMap<String, Slice>,
    /// DataVolumes of this cluster, and its golden images, by name.
    pub disks: BTreeMap<String, Disk>,
    /// PVCs of this cluster, by name.
    pub claims: BTreeMap<String, Meta>,
    /// Bound PersistentVolumes, by PVC name. `None` until they are listed, which RBAC may forbid.
    pub volumes: Option<BTreeMap<String, Volume>>,
    /// The CSI driver and its volumes.
    pub csi: CsiState,
    /// The Cluster Autoscaler and its requests.
    pub autoscaler: AutoscalerState,
    /// The endpoint's TLSRoute.
    pub route: Option<Route>,
    /// VirtualMachines of this cluster, by name.
    pub vms: BTreeMap<String, Vm>,
    /// VMIs of this cluster, by name.
    pub vmis: BTreeMap<String, Vmi>,
    /// Migrations that the operator created, by name.
    pub migrations: BTreeMap<String, Migration>,
    /// MigrationPolicies of this cluster, by name. `None` if the CRD is not installed.
    pub migration_policies: Option<BTreeMap<String, MigrationPolicy>>,
    /// NetworkPolicies of this cluster, by name.
    pub network_policies: BTreeMap<String, NetworkPolicy>,
    /// What those policies depend on, and whether they work.
    pub isolation: super::isolation::IsolationState,
    /// Whether the CA Secrets have lost their owner, read past the cache. Probed only during
    /// deletion, and only if one of them exists.
    pub orphaned: Probe<bool>,
    /// A guest of the same name that an earlier GuestCluster left behind.
    pub predecessor: Option<Predecessor>,
    /// Name conflicts: each needed name, with the foreign object that has it.
    pub name_conflicts: BTreeMap<String, String>,
    /// Errors of writes that keep failing, by [`Action::id`](crate::model::action::Action::id).
    pub rejections: BTreeMap<String, String>,
    /// Why a system component of the guest does not start.
    pub component_failure: Option<String>,
    /// What keeps those that have started from working.
    pub components: Components,
    /// Why user-data cannot be rendered, by pool.
    pub user_data_errors: BTreeMap<String, String>,
    /// The first such pool of a waiting edit, with its error.
    pub next_user_data_error: Option<String>,
    /// The digest of the files that a new machine would get from Secrets and ConfigMaps, by pool.
    pub files_digests: BTreeMap<String, String>,
    /// Machines with retained disks, from earlier clusters of the same name.
    pub retained: BTreeSet<String>,
    /// Other clusters of the namespace use one of the golden images. They delete the rest as stale.
    pub image_shared: bool,
    /// Golden images in the namespace that no spec references.
    pub stale_images: BTreeMap<String, Meta>,
    /// The images that the operator bakes.
    pub node_images: NodeImages,
    /// `kubeadm init` has not applied its last add-on. Probed only until the cluster is
    /// initialised.
    pub init_unfinished: bool,
    /// State read from the guest API.
    pub guest: Probe<Guest>,
    /// The last probe failed, and `guest` is the result of an earlier one.
    pub is_guest_unconfirmed: bool,
    /// The guest's LoadBalancer Services, oldest first. Probed only if mirrors are enabled or exist.
    pub guest_services: Probe<Vec<GuestService>>,
    /// The guest's PVs that keep data on machines. Probed whenever the guest is.
    pub local_volumes: Probe<Vec<LocalVolume>>,
    /// Machines whose Node is ready, but whose node ports do not accept connections yet.
    pub warming_up: BTreeSet<String>,
    /// The node ports on which those machines do accept connections.
    pub open_node_ports: BTreeMap<String, Vec<u16>>,
    /// The guest's etcd.
    pub etcd: Probe<Etcd>,
    /// The Pod of a restore. Probed only while its snapshot is needed.
    pub snapshot_server: Probe<SnapshotServer>,
    /// The kind of that Pod's failure.
    pub snapshot_failure: Option<guestcluster_api::PodFailure>,
    /// The result of the last add-on sync.
    pub addons: Option<Vec<guestcluster_api::status::AddonStatus>>,
    /// Certificate requests, NetworkPolicies and public keys.
    pub security: super::security::SecurityState,
    /// The result of the MTU check.
    pub mtu: Probe<Measurement>,
    /// Recent etcd maintenance.
    pub etcd_maintenance: EtcdMaintenance,
    /// Connectivity to the endpoint that users and workers use.
    pub endpoint: Probe<()>,
    /// Known API server certificates, by machine.
    pub certificates: BTreeMap<String, Certificate>,
    /// Current backend IPs of the endpoint Service.
    pub serving: BTreeSet<String>,
    /// Ready control-plane machines on hosts that the operator cannot connect to.
    pub unreachable: BTreeSet<String>,
    /// Machines on such hosts, of any role, whose kubelet has also stopped renewing its Lease. The
    /// value says whether their Pods have been marked unready.
    pub silent: BTreeMap<String, bool>,
    /// Some etcd members respond, but none has a leader.
    pub quorum_lost: bool,
    /// The guest's backups. `None` without `spec.backup`, or until they are listed.
    pub backups: Option<BackupState>,
    /// The latest N+1 analysis. `None` until the first run.
    pub fleet: Option<FleetView>,
    /// Last console lines of bootstrapping machines, by machine.
    pub consoles: BTreeMap<String, Vec<String>>,
    /// The earliest expiry of a CA.
    pub ca_expiry: Option<Timestamp>,
    /// How fast the guest's API responds.
    pub latency: Latency,
    /// How the managed objects compare with their manifests.
    pub drift: BTreeMap<Managed, Finding>,
}

impl Observed {
    /// Returns whether the machine's user-data says that it may not join yet.
    pub fn is_waiting(&self, machine: &str) -> bool {
        let user_data = self.secrets.get(&names::user_data_secret(machine));
        user_data.is_some_and(Secret::is_waiting)
    }

    /// Returns whether the endpoint is down for everyone. If a worker is ready, only the operator's
    /// route is broken.
    pub fn is_endpoint_down(&self) -> bool {
        let has_ready_worker = self.workers().any(|node| node.ready);
        matches!(self.endpoint, Probe::Unreachable(_)) && !has_ready_worker
    }

    /// Returns whether a revocation has taken the backends from the endpoint Service.
    pub(crate) fn is_endpoint_closed(&self) -> bool {
        let mut digests = self
            .services
            .values()
            .flat_map(|service| &service.manifest_digest);
        digests.any(|digest| digest.starts_with(labels::ENDPOINT_CLOSED))
    }

    /// Returns whether the guest has worker Nodes.
    pub(crate) fn has_workers(&self) -> bool {
        self.workers().next().is_some()
    }

    fn workers(&self) -> impl Iterator<Item = &GuestNode> {
        let nodes = self.guest.known().into_iter();
        let nodes = nodes.flat_map(|guest| guest.nodes.values());
        nodes.filter(|node| {
            let pool = node.labels.get(labels::NODE_POOL);
            pool.is_some_and(|pool| pool != names::CONTROL_PLANE_POOL)
        })
    }

    /// Returns the objects that have the GuestCluster as their owner, unless they were orphaned.
    pub(crate) fn owned_objects(&self) -> impl Iterator<Item = (Kind, &String, &Meta)> {
        fn of<T>(
            kind: Kind,
            objects: &BTreeMap<String, T>,
            meta: fn(&T) -> &Meta,
        ) -> impl Iterator<Item = (Kind, &String, &Meta)> {
            objects.iter().map(move |(name, o)| (kind, name, meta(o)))
        }
        of(Kind::Secret, &self.secrets, |o| &o.meta)
            .chain(of(Kind::Service, &self.services, |o| &o.meta))
            .chain(of(Kind::EndpointSlice, &self.slices, |o| &o.meta))
            .chain(of(Kind::VirtualMachine, &self.vms, |o| &o.meta))
            .chain(of(Kind::NetworkPolicy, &self.network_policies, |o| &o.meta))
    }

    /// Returns the guest Pods that drains must evict.
    pub fn guest_pods_mut(&mut self) -> impl Iterator<Item = &mut GuestPod> {
        let guest = match &mut self.guest {
            Probe::Known(guest) => Some(guest),
            Probe::Unreachable(_) | Probe::NotProbed => None,
        };
        guest
            .into_iter()
            .flat_map(|guest| guest.pods.values_mut().flatten())
    }
}

/// An orphaned or restored guest, identified by its CA Secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Predecessor {
    /// The UID in its labels.
    pub uid: String,
    /// Its immutable spec fields as JSON, if they were recorded.
    pub immutable_spec: Option<String>,
    /// The value of the `guestcluster.dev/record` annotation.
    pub record: Option<String>,
    /// The annotations of its record that are readable in no copy.
    pub damaged: Vec<&'static str>,
    /// Its last restore that changed machines.
    pub restore: Option<Box<RestoreStatus>>,
}

/// The serving certificate of a machine's API server.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Certificate {
    /// Expiry time.
    pub not_after: Timestamp,
    /// SANs.
    pub names: BTreeSet<String>,
}

/// State of the infrastructure cluster.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Infra {
    /// The namespace is labelled for guest clusters.
    pub namespace_for_guests: bool,
    /// The IDs that OpenShift admits in the namespace.
    pub pod_ids: Option<PodIds>,
    /// The namespace's annotation `guestcluster.dev/load-balancer-addresses`.
    pub load_balancer_addresses: Option<String>,
    /// The addresses that LoadBalancer Services hold, with the Service's name if it is in the
    /// namespace. Collected only for a guest with fixed addresses.
    pub held_addresses: Vec<(String, Option<String>)>,
    /// Pod CIDRs. Empty if unknown.
    pub pod_cidrs: Vec<Cidr>,
    /// Service CIDRs. Empty if unknown.
    pub service_cidrs: Vec<Cidr>,
    /// Installed KubeVirt release; `None` if there is none.
    pub kubevirt: Option<String>,
    /// KubeVirt lacks the feature gate that it needs to enlarge disk files.
    pub lacks_disk_expansion: bool,
    /// Installed CDI release, if known.
    pub cdi: Option<String>,
    /// The namespaces that the images come from are labelled as sources of shared images.
    pub image_namespace_shared: bool,
    /// A namespace that a waiting edit takes an image from is not.
    pub next_image_unshared: bool,
    /// The volume modes for which CDI knows a usable access mode, by StorageClass.
    pub storage_profiles: BTreeMap<String, BTreeSet<String>>,
    /// The provisioner of each StorageClass, as far as CDI has reported it.
    pub provisioners: BTreeMap<String, String>,
    /// StorageClasses by name.
    pub storage_classes: BTreeSet<String>,
    /// PriorityClasses by name, if known.
    pub priority_classes: Option<BTreeSet<String>>,
    /// The default StorageClass.
    pub default_storage_class: Option<String>,
    /// ResourceQuotas of the namespace, by name.
    pub quotas: BTreeMap<String, ResourceQuota>,
    /// All hosts.
    pub hosts: Vec<Host>,
    /// Resource requests of all Pods, by host.
    pub usage: Usage,
    /// This cluster's share of `usage`, one entry per launcher Pod: two for a migrating machine,
    /// none for a stopped one.
    pub allocations: Vec<Allocation>,
    /// Hosts under active maintenance, with their capacity policies.
    pub draining_hosts: BTreeMap<String, CapacityPolicy>,
    /// Capacity results of those hosts, which account for the machines of all guests.
    pub drains: BTreeMap<String, Feasibility>,
    /// Hosts that run or ran a machine of this cluster, and whose drain is now forced.
    pub forced: BTreeSet<String>,
    /// What evictions and taints mean.
    pub evictions: EvictionRules,
    /// How LoadBalancer Services get their addresses.
    pub load_balancing: Arc<LoadBalancing>,
}

/// The object metadata that the planner uses.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Meta {
    /// UID.
    pub uid: String,
    /// Observed resource version.
    pub resource_version: String,
    /// The object is terminating.
    pub deleting: bool,
    /// Creation time. A restore of the namespace resets it, so it suits only timeouts.
    pub created: Option<Timestamp>,
    /// Value of the machine label, on objects of one machine.
    pub machine: Option<String>,
    /// Value of the pool label, on objects of one machine.
    pub pool: Option<String>,
    /// It has no controller in its owner references.
    pub ownerless: bool,
    /// Its machine was adopted from Cluster API.
    pub adopted: bool,
    /// It is a volume or snapshot that is marked as retained.
    pub retained: bool,
}

/// A managed Secret, without its data.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Secret {
    /// Identity.
    pub meta: Meta,
    /// User-data: the value of `guestcluster.dev/created-at`.
    pub created_at: Option<Timestamp>,
    /// ID of the bootstrap token that it contains.
    pub token_id: Option<String>,
    /// On the user-data of a machine that booted before it could join: whether it may by now.
    pub turn: Option<Turn>,
    /// Keys and tokens have been removed.
    pub scrubbed: bool,
    /// The Service IP that the machine was bootstrapped with.
    pub address: Option<String>,
    /// The version of the machine's API server.
    pub version: Option<String>,
    /// Renewal time.
    pub renew_at: Option<Timestamp>,
    /// API endpoint that it refers to, as `host:port`.
    pub server: Option<String>,
    /// Value of the `guestcluster.dev/from-pool` annotation.
    pub from_pool: Option<String>,
    /// The machine's secondary NICs.
    pub networks: NicRecord,
    /// In the lasting record: the copy of `status.restore`.
    pub restore: Option<Box<RestoreStatus>>,
    /// That annotation is set, but cannot be parsed.
    pub has_damaged_restore: bool,
    /// In the lasting record: the immutable spec fields as JSON.
    pub immutable_spec: Option<String>,
    /// In the lasting record: `status.historyUID`.
    pub history_uid: Option<String>,
    /// On user-data: the restore that the machine sends its etcd database to when it boots.
    pub restore_id: Option<u32>,
    /// On user-data: the host label, as `key=value`, that the machine needs.
    pub failure_domain: Option<String>,
    /// User-data: the value of `guestcluster.dev/stands-in-for`.
    pub stands_in_for: Option<String>,
    /// User-data: the value of `guestcluster.dev/files-digest`.
    pub files_digest: Option<String>,
    /// User-data: the value of `guestcluster.dev/boot-address`.
    pub boot_address: Option<String>,
    /// On user-data: the kubelet requests its serving certificate.
    pub signed_kubelet: bool,
    /// On the kubeconfig: the group in its certificate.
    pub admin_group: Option<String>,
    /// In the lasting record: the value of the `guestcluster.dev/revocations` annotation.
    pub revocations: Option<String>,
    /// The value of the `guestcluster.dev/record` annotation.
    pub record: Option<String>,
    /// The generations of keys that it holds or was made from.
    pub keys: Keys,
}

impl Secret {
    pub(crate) fn is_waiting(&self) -> bool {
        self.turn == Some(Turn::Waiting) && !self.scrubbed
    }
}

/// A managed Service.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Service {
    /// Identity.
    pub meta: Meta,
    /// ClusterIP.
    pub cluster_ip: Option<String>,
    /// Node port of the first port.
    pub node_port: Option<u16>,
    /// Load balancer IPs and hostnames, in status order.
    pub load_balancer: Vec<String>,
    /// Protocols and ports on the load balancer.
    pub exposed_ports: Vec<(String, u16)>,
    /// Protocols and target ports, if it mirrors a guest Service.
    pub mirrored_ports: Option<Vec<(String, u16)>>,
    /// `loadBalancerSourceRanges`.
    pub source_ranges: Vec<String>,
    /// Digest of the last applied manifest.
    pub manifest_digest: Option<String>,
    /// For a machine's Service with a selector: the addresses in Kubernetes' own EndpointSlices.
    pub selected: Option<Vec<String>>,
}

/// A managed EndpointSlice.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Slice {
    /// Identity.
    pub meta: Meta,
    /// Addresses of all endpoints.
    pub addresses: Vec<String>,
}
