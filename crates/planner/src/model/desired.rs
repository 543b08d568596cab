//! The desired state: a parsed and validated GuestCluster spec.

mod pool;
mod requests;
mod reservations;
mod source;
mod validation;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_api::backup::BackupPolicy;
use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use guestcluster_api::spec::{
    AddonManifest, Binding, CapacityPolicy, CapacityScope, Cni, CoLocation, ControlPlane,
    DiskPolicy, Endpoint, GuestCluster, GuestClusterSpec, GuestNetwork, Image, Profile, Topology,
};
use guestcluster_api::status::GuestClusterStatus;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::Resource;
use kube::core::object::HasStatus;

use super::autoscaling::Images;
use super::backup::proxy::BackupProxy;
use super::baking::BakeSettings;
use super::cidr::Cidr;
use super::default_images::DefaultImages;
use super::gateway::Gateway;
use super::load_balancers::limits::Limits;
use super::resolved::ResolvedGuest;
use super::site::helper_pods::HelperPods;
use super::volumes::CsiSettings;

pub use pool::{NodeSettings, Pool, placement_requirements};
pub use source::Source;

/// Settings of the operator that a plan depends on.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Settings {
    /// Infrastructure Pod CIDRs, in addition to those on its Nodes.
    pub infra_pod_cidrs: Vec<Cidr>,
    /// Infrastructure Service CIDRs, in addition to its ServiceCIDR objects.
    pub infra_service_cidrs: Vec<Cidr>,
    /// UDP ports of the infrastructure's overlay network.
    pub infra_overlay_ports: Vec<u16>,
    /// The MTU of the pod network, where it is below that of a Pod's interface.
    pub infra_pod_mtu: Option<u16>,
    /// The pod network keeps the address of a bridged VM through a live migration.
    pub infra_keeps_vm_addresses: bool,
    /// How long a machine may be unhealthy before it is replaced; `None` means
    /// [`Settings::UNHEALTHY_AFTER`].
    pub unhealthy_after: Option<SignedDuration>,
    /// The namespace of the operator's Pods, which NetworkPolicies admit.
    pub operator_namespace: String,
    /// The operator's image, which a restore's Pod runs.
    pub image: Option<String>,
    /// The repository of the etcd image, from which a restore's Pod may take etcdutl.
    pub etcd_repository: String,
    /// Images and StorageClasses of the CSI driver.
    pub csi: CsiSettings,
    /// The default images that a guest gets with its next rollout.
    pub default_images: DefaultImages,
    /// What guests may ask of the infrastructure's load balancer.
    pub load_balancers: Limits,
    /// The proxy of backup and restore Pods.
    pub backup_proxy: BackupProxy,
    /// The Gateways that guests may use.
    pub gateways: Vec<Gateway>,
    /// Images of the Cluster Autoscaler.
    pub autoscaler: Images,
    /// How node images are baked.
    pub node_images: Arc<BakeSettings>,
    /// What the Pods beside the VMs need at this site.
    pub helper_pods: Arc<HelperPods>,
    /// Whether guests are isolated, and the exceptions for all of them.
    pub isolation: Arc<super::isolation::IsolationSettings>,
}

impl Settings {
    /// Long enough for a restart, an etcd election and the node controller's grace period.
    pub const UNHEALTHY_AFTER: SignedDuration = SignedDuration::from_mins(5);

    /// Returns how long a machine may be unhealthy before it is replaced.
    pub fn unhealthy_after(&self) -> SignedDuration {
        self.unhealthy_after.unwrap_or(Self::UNHEALTHY_AFTER)
    }
}

/// The desired state of a guest cluster.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Desired {
    /// Object metadata.
    pub identity: Identity,
    /// Value of the tenant label.
    pub tenant: String,
    /// Kubernetes version of new machines, such as `v1.36.3`.
    pub version: String,
    /// Source of the root disks.
    pub image: Image,
    /// kubeadm's `imageRepository`.
    pub image_repository: Option<String>,
    /// Replaces flannel's default image.
    pub flannel_image: Option<String>,
    /// Machines created before this time are replaced once it has passed.
    pub rollout_after: Option<Timestamp>,
    /// How long kubeadm waits for each step.
    pub kubeadm_timeout: SignedDuration,
    /// Where workloads run.
    pub topology: Topology,
    /// Production or Lab.
    pub profile: Profile,
    /// The control plane's settings.
    pub control_plane: ControlPlane,
    /// Policy, identity and hardening.
    pub security: guestcluster_api::spec::Security,
    /// All pools, the control plane's first.
    pub pools: Vec<Pool>,
    /// `spec.network`, unparsed.
    pub network: GuestNetwork,
    /// Pod CIDR.
    pub pod_cidr: Cidr,
    /// Service CIDR.
    pub service_cidr: Cidr,
    /// The CNI to install.
    pub cni: Cni,
    /// Whether kubeadm installs kube-proxy.
    pub kube_proxy: bool,
    /// The user's add-ons.
    pub manifests: Vec<AddonManifest>,
    /// Validity period of machine certificates.
    pub certificate_validity: SignedDuration,
    /// Deletion protection.
    pub protected: bool,
    /// Whether disks are retained on deletion.
    pub disks: DiskPolicy,
    /// How a failed N+1 check is handled.
    pub capacity_policy: CapacityPolicy,
    /// Failure domain of the N+1 check.
    pub capacity_scope: CapacityScope,
    /// How control-plane machines that share a host are handled.
    pub co_location: CoLocation,
    /// Bandwidth limit per migration in bytes per second, unparsed.
    pub migration_bandwidth: Option<String>,
    /// The requested restore.
    pub restore: Option<guestcluster_api::restore::RestoreRequest>,
    /// Reconciliation is paused.
    pub paused: bool,
    /// The machines are to be stopped.
    pub hibernated: bool,
    /// The requested revocation and rotation.
    pub credentials: guestcluster_api::spec::Credentials,
    /// Whether the scheduler enforces `maxPerHost`.
    pub max_per_host_policy: guestcluster_api::spec::MaxPerHostPolicy,
    /// `spec.maintenance.latencyTimeoutSeconds`.
    pub latency_timeout_seconds: Option<i32>,
    /// Whether LoadBalancer Services are mirrored.
    pub load_balancers: guestcluster_api::spec::LoadBalancers,
    /// PersistentVolumes for workloads.
    pub volumes: guestcluster_api::spec::Volumes,
    /// The backup policy.
    pub backup: Option<BackupPolicy>,
    /// Operator settings.
    pub settings: Settings,
    /// `status.templateAliases`.
    pub template_aliases: BTreeMap<String, String>,
    /// The spec itself.
    pub source: Source,
}

/// Metadata of a GuestCluster.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Identity {
    /// Name.
    pub name: String,
    /// Namespace.
    pub namespace: String,
    /// The UID in labels and selectors. It survives a take-back, because VM templates contain it.
    pub uid: String,
    /// `metadata.uid`, if this GuestCluster took back the guest of an earlier one.
    pub taken_back_by: Option<String>,
    /// Has the garbage collector's `orphan` finalizer.
    pub orphaning: bool,
    /// `metadata.generation`.
    pub generation: i64,
    /// Being deleted.
    pub deleting: bool,
    /// Has the operator's finalizer.
    pub finalizer: bool,
    /// Creation time.
    pub created: Option<Timestamp>,
    /// Annotated with `guestcluster.dev/repair-drift=true`.
    pub repair_drift: bool,
}

fn control_plane(spec: &GuestClusterSpec) -> ControlPlane {
    ControlPlane {
        encryption_at_rest: Some(spec.encrypts_at_rest()),
        ..spec.control_plane.clone()
    }
}

fn security(cluster: &ResolvedGuest) -> guestcluster_api::spec::Security {
    let mut security = cluster.running.security.clone();
    security.group_bindings = super::access::group_bindings(cluster);
    security
}

fn kubeadm_timeout(spec: &GuestClusterSpec) -> SignedDuration {
    let seconds = spec.kubeadm_timeout_seconds.map(i64::from);
    SignedDuration::from_secs(seconds.unwrap_or(guestcluster_bootstrap::DEFAULT_KUBEADM_TIMEOUT))
}

fn certificate_validity(spec: &GuestClusterSpec, errors: &mut Vec<String>) -> SignedDuration {
    let period = &spec.control_plane.certificate_validity_period;
    period.parse().unwrap_or_else(|_| {
            errors.push(format!(
                "spec.controlPlane.certificateValidityPeriod: {period:?} is not a duration such as 8760h"
            ));
            SignedDuration::ZERO
        })
}

fn template_aliases(cluster: &ResolvedGuest) -> BTreeMap<String, String> {
    let status = cluster.status.as_ref();
    status.map_or_default(|status| status.template_aliases.clone())
}

/// Validation errors of a spec.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("; "))]
pub struct SpecErrors(pub Vec<String>);

impl Desired {
    /// Parses and validates a spec. Admission catches most errors, but an object may predate the
    /// current rules.
    pub fn parse(cluster: &GuestCluster, settings: &Settings) -> Result<Self, SpecErrors> {
        Self::of(&ResolvedGuest::new(cluster.clone()), settings)
    }

    /// Like [`Self::parse`], for a guest that is resolved already.
    pub fn of(cluster: &ResolvedGuest, settings: &Settings) -> Result<Self, SpecErrors> {
        let (desired, errors) = Self::parse_partial(cluster, settings);
        errors.map_or(Ok(desired), Err)
    }

    /// Like [`Self::of`], but also returns the usable part of an invalid spec.
    pub fn parse_partial(
        cluster: &ResolvedGuest,
        settings: &Settings,
    ) -> (Self, Option<SpecErrors>) {
        let spec = &cluster.running;
        let mut errors = Vec::new();
        let mut parse_cidr = |path: &str, text: &str| {
            text.parse::<Cidr>().unwrap_or_else(|error| {
                errors.push(format!("{path}: {error}"));
                Cidr::default()
            })
        };
        let pod_cidr = parse_cidr("spec.network.podCIDR", &spec.network.pod_cidr);
        let service_cidr = parse_cidr("spec.network.serviceCIDR", &spec.network.service_cidr);
        let validity = certificate_validity(spec, &mut errors);
        validation::check_cluster(cluster, &mut errors);
        reservations::check(spec, &mut errors);
        let pools = pool::pools(spec, cluster.status.as_ref(), &mut errors);
        let identity = Identity::of(cluster);
        identity.check_name(&mut errors);

        let desired = Self {
            tenant: cluster.tenant().to_owned(),
            identity,
            version: spec.version.clone(),
            image: spec.image.clone(),
            image_repository: spec.image_repository.clone(),
            flannel_image: spec.addons.flannel_image.clone(),
            rollout_after: spec.rollout_after.as_ref().map(|time| time.0),
            kubeadm_timeout: kubeadm_timeout(spec),
            topology: spec.topology,
            profile: spec.profile,
            control_plane: control_plane(spec),
            security: security(cluster),
            pools,
            network: spec.network.clone(),
            pod_cidr,
            service_cidr,
            cni: spec.addons.cni,
            kube_proxy: spec.addons.kube_proxy != Some(false),
            manifests: spec.addons.manifests.clone(),
            certificate_validity: validity,
            protected: cluster.is_protected(),
            disks: spec.deletion.disks,
            capacity_policy: spec.capacity_policy,
            capacity_scope: spec.capacity_scope,
            co_location: spec.repair.co_location,
            migration_bandwidth: spec.maintenance.migration.bandwidth_per_migration.clone(),
            restore: spec.restore.clone(),
            paused: spec.paused,
            hibernated: spec.hibernated,
            credentials: spec.credentials,
            max_per_host_policy: spec.max_per_host_policy.unwrap_or_default(),
            latency_timeout_seconds: spec.maintenance.latency_timeout_seconds,
            load_balancers: spec.load_balancers.clone(),
            backup: spec.backups().cloned(),
            volumes: spec.volumes.clone().unwrap_or_default(),
            template_aliases: template_aliases(cluster),
            source: Source::of(cluster, settings, !errors.is_empty()),
            settings: settings.clone(),
        };
        let errors = desired.errors(errors);
        (desired, errors)
    }

    /// An invalid candidate counts too. An invalid spec must not block deletion.
    fn errors(&self, own: Vec<String>) -> Option<SpecErrors> {
        let errors = match self.source.candidate.as_deref() {
            Some(Err(waiting)) => waiting.clone(),
            _ => SpecErrors(own),
        };
        (!errors.0.is_empty() && !self.identity.deleting).then_some(errors)
    }

    /// Returns whether the GuestCluster is terminating, and no protection blocks that.
    pub const fn is_being_removed(&self) -> bool {
        self.identity.deleting && !self.protected
    }

    /// Returns the named pool.
    pub fn pool(&self, name: &str) -> Option<&Pool> {
        self.pools.iter().find(|pool| pool.name == name)
    }

    /// Returns the source of a pool's root disks.
    pub(crate) fn image_of<'a>(&'a self, pool: &'a Pool) -> &'a Image {
        pool.image.as_ref().unwrap_or(&self.image)
    }

    /// Returns the namespaces that must share their images. A DataSource can point into any
    /// namespace, so even the guest's own must.
    pub fn shared_image_namespaces(&self) -> BTreeSet<&str> {
        let own = &*self.identity.namespace;
        let images = self.pools.iter().map(|pool| self.image_of(pool));
        images
            .map(|image| {
                (
                    image.namespace().unwrap_or(own),
                    image.data_source.is_some(),
                )
            })
            .filter(|(namespace, is_indirect)| *namespace != own || *is_indirect)
            .map(|(namespace, _)| namespace)
            .collect()
    }

    /// Returns whether machines of this role have an address Service. Workers need one only with
    /// masquerade, where all machines have the same interface IP.
    pub fn has_service_address(&self, role: Role) -> bool {
        role == Role::ControlPlane || self.is_masqueraded()
    }

    /// Returns whether machines use the masquerade binding.
    pub fn is_masqueraded(&self) -> bool {
        self.network.machine.binding == Binding::Masquerade
    }

    /// Returns the URL of the guest's own service account issuer.
    pub fn issuer(&self) -> Option<String> {
        let template = self.security.service_account_issuer.as_ref()?;
        Some(self.expand_url(template))
    }

    pub(crate) fn expand_url(&self, template: &str) -> String {
        template
            .replace("{namespace}", &self.identity.namespace)
            .replace("{name}", &self.identity.name)
    }

    /// Returns the endpoint settings.
    pub const fn endpoint(&self) -> &Endpoint {
        &self.control_plane.endpoint
    }

    /// Identifies the images that kube-proxy and CoreDNS should run: `[repository:]version`.
    pub fn addons_revision(&self) -> String {
        match &self.image_repository {
            Some(repository) => format!("{repository}:{}", self.version),
            None => self.version.clone(),
        }
    }

    /// Returns the desired number of control-plane machines.
    pub fn control_plane_size(&self) -> u32 {
        self.pool(names::CONTROL_PLANE_POOL)
            .map_or(0, |pool| pool.replicas)
    }

    /// Returns the desired number of workers in all pools.
    pub fn worker_count(&self) -> u32 {
        self.pools
            .iter()
            .filter(|pool| pool.role == Role::Worker)
            .map(|pool| pool.replicas)
            .sum()
    }
}

impl Identity {
    fn check_name(&self, errors: &mut Vec<String>) {
        if self.name.len() > names::MAX_CLUSTER || self.name.contains('.') {
            errors.push(format!(
                "metadata.name: {:?} cannot be used in hostnames: use at most {} characters and no dots",
                self.name,
                names::MAX_CLUSTER
            ));
        }
    }

    /// Reads the identity of a GuestCluster.
    pub fn of(cluster: &(impl Resource + HasStatus<Status = GuestClusterStatus>)) -> Self {
        let meta = cluster.meta();
        let original = cluster
            .status()
            .and_then(|status| status.original_uid.as_ref());
        Self {
            name: meta.name.clone().unwrap_or_default(),
            namespace: meta.namespace.clone().unwrap_or_default(),
            uid: original.or(meta.uid.as_ref()).cloned().unwrap_or_default(),
            taken_back_by: original.and(meta.uid.clone()),
            orphaning: meta.finalizers.iter().flatten().any(|f| f == "orphan"),
            generation: meta.generation.unwrap_or_default(),
            repair_drift: meta
                .annotations
                .iter()
                .flatten()
                .any(|(key, value)| key == labels::REPAIR_DRIFT && value == "true"),
            deleting: meta.deletion_timestamp.is_some(),
            finalizer: meta
                .finalizers
                .iter()
                .flatten()
                .any(|f| f == labels::FINALIZER),
            created: meta.creation_timestamp.as_ref().map(|time| time.0),
        }
    }

    /// Returns `metadata.uid`, for owner references.
    pub fn owner_uid(&self) -> &str {
        self.taken_back_by.as_deref().unwrap_or(&self.uid)
    }
}
