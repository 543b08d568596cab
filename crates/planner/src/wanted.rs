//! From what a user wrote to what it means: names, numbers and ranges that cannot be wrong.

mod pool;
mod validation;

use guestcluster_api::GuestCluster;
use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use guestcluster_api::spec::{
    Binding, CapacityPolicy, CapacityScope, Cni, CoLocation, ControlPlane, DiskPolicy, Endpoint,
    GuestNetwork, Image, Profile, Topology,
};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::cidr::Cidr;

pub use pool::{Pool, placed};

/// Settings of the operator that a plan depends on.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Settings {
    /// Pod ranges of the infrastructure cluster that its Nodes do not tell.
    pub infra_pod_ranges: Vec<Cidr>,
    /// Service ranges that no ServiceCIDR object tells.
    pub infra_service_ranges: Vec<Cidr>,
    /// How long a machine may be unhealthy before it is replaced; `None` means
    /// [`Settings::UNHEALTHY_AFTER`].
    pub unhealthy_after: Option<SignedDuration>,
}

impl Settings {
    /// Long enough for a restart, an etcd election and a node controller's doubts, one after another.
    pub const UNHEALTHY_AFTER: SignedDuration = SignedDuration::from_mins(5);

    /// How long a machine may be unhealthy before it is replaced.
    pub fn unhealthy_after(&self) -> SignedDuration {
        self.unhealthy_after.unwrap_or(Self::UNHEALTHY_AFTER)
    }
}

/// A guest cluster as it should be.
#[derive(Clone, Debug, PartialEq)]
pub struct Wanted {
    /// Who it is.
    pub identity: Identity,
    /// Value of the tenant label.
    pub tenant: String,
    /// Kubernetes version, such as `v1.36.3`.
    pub version: String,
    /// Source of the root disks.
    pub image: Image,
    /// kubeadm's `imageRepository`.
    pub image_repository: Option<String>,
    /// Replaces flannel's default image.
    pub flannel_image: Option<String>,
    /// Machines created before this time are replaced once it has passed.
    pub rollout_after: Option<Timestamp>,
    /// Where workloads run.
    pub topology: Topology,
    /// What the guest is for.
    pub profile: Profile,
    /// The control plane's settings.
    pub control_plane: ControlPlane,
    /// All pools, the control plane's first.
    pub pools: Vec<Pool>,
    /// Ranges, as written.
    pub network: GuestNetwork,
    /// Range of the guest's pods.
    pub pod_range: Cidr,
    /// Range of the guest's Services.
    pub service_range: Cidr,
    /// The pod network.
    pub cni: Cni,
    /// How long certificates of machines live.
    pub certificate_life: SignedDuration,
    /// Deletion is refused.
    pub protected: bool,
    /// What becomes of the disks.
    pub disks: DiskPolicy,
    /// What follows if the loss of a host would not be survived.
    pub capacity_policy: CapacityPolicy,
    /// Whose loss it is about.
    pub capacity_scope: CapacityScope,
    /// What becomes of control-plane machines that share a host.
    pub co_location: CoLocation,
    /// How many bytes one migration may send in a second, as written.
    pub migration_bandwidth: Option<String>,
    /// No writes.
    pub paused: bool,
    /// Ranges from the operator's settings.
    pub settings: Settings,
}

/// Who a guest cluster is.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Identity {
    /// Name.
    pub name: String,
    /// Namespace.
    pub namespace: String,
    /// UID.
    pub uid: String,
    /// Generation of the specification.
    pub generation: i64,
    /// Being deleted.
    pub deleting: bool,
    /// Carries our finalizer.
    pub finalizer: bool,
    /// Made at.
    pub created: Option<Timestamp>,
}

/// What is wrong with a specification: sentences that say what to write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("; "))]
pub struct SpecErrors(pub Vec<String>);

impl Wanted {
    /// Reads a specification. Admission has refused most of what could be wrong; what reaches this
    /// point in spite of it (rules changed, object stored before them) becomes a condition.
    pub fn parse(cluster: &GuestCluster, settings: &Settings) -> Result<Self, SpecErrors> {
        let (wanted, errors) = Self::read(cluster, settings);
        // What is to go needs no sound specification, and must not be kept by one that is not.
        if errors.is_empty() || wanted.identity.deleting {
            Ok(wanted)
        } else {
            Err(SpecErrors(errors))
        }
    }

    /// A specification as far as it can be read, and what is wrong with it.
    pub fn read(cluster: &GuestCluster, settings: &Settings) -> (Self, Vec<String>) {
        let spec = &cluster.spec;
        let mut errors = Vec::new();
        let mut range = |path: &str, text: &str| match text.parse::<Cidr>() {
            Ok(range) => Some(range),
            Err(error) => {
                errors.push(format!("{path}: {error}"));
                None
            }
        };
        let pod_range = range("spec.network.podCIDR", &spec.network.pod_cidr);
        let service_range = range("spec.network.serviceCIDR", &spec.network.service_cidr);
        let period = &spec.control_plane.certificate_validity_period;
        let life = period.parse().unwrap_or_else(|_| {
            errors.push(format!(
                "spec.controlPlane.certificateValidityPeriod: {period:?} is no duration such as 8760h"
            ));
            SignedDuration::ZERO
        });
        validation::check(spec, &mut errors);
        let pools = pool::pools(spec, &mut errors);
        let identity = identity(cluster);
        if identity.name.len() > names::MAX_CLUSTER || identity.name.contains('.') {
            errors.push(format!(
                "metadata.name: {:?} cannot be part of host names: use at most {} letters, without dots",
                identity.name,
                names::MAX_CLUSTER
            ));
        }
        let wanted = Self {
            tenant: spec
                .tenant
                .clone()
                .unwrap_or_else(|| identity.namespace.clone()),
            identity,
            version: spec.version.clone(),
            image: spec.image.clone(),
            image_repository: spec.image_repository.clone(),
            flannel_image: spec.addons.flannel_image.clone(),
            rollout_after: spec.rollout_after.as_ref().map(|time| time.0),
            topology: spec.topology,
            profile: spec.profile,
            control_plane: spec.control_plane.clone(),
            pools,
            network: spec.network.clone(),
            pod_range: pod_range.unwrap_or_default(),
            service_range: service_range.unwrap_or_default(),
            cni: spec.addons.cni,
            certificate_life: life,
            protected: spec.deletion.protected,
            disks: spec.deletion.disks,
            capacity_policy: spec.capacity_policy,
            capacity_scope: spec.capacity_scope,
            co_location: spec.repair.co_location,
            migration_bandwidth: spec.maintenance.migration.bandwidth_per_migration.clone(),
            paused: spec.paused,
            settings: settings.clone(),
        };
        (wanted, errors)
    }

    /// The pool of that name.
    pub fn pool(&self, name: &str) -> Option<&Pool> {
        self.pools.iter().find(|pool| pool.name == name)
    }

    /// Machines of this role go by the address of a Service of their own: control-plane machines do
    /// always, and behind masquerade, where all machines see themselves under one address, workers too.
    pub fn has_service_address(&self, role: Role) -> bool {
        role == Role::ControlPlane || self.is_masqueraded()
    }

    /// Machines are behind their Pods' addresses.
    pub fn is_masqueraded(&self) -> bool {
        self.network.machine.binding == Binding::Masquerade
    }

    /// The endpoint's settings.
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

    /// Control-plane machines wanted.
    pub fn control_plane_size(&self) -> u32 {
        self.pool(names::CONTROL_PLANE_POOL)
            .map_or(0, |pool| pool.replicas)
    }

    /// Workers wanted, over all pools.
    pub fn worker_count(&self) -> u32 {
        self.pools
            .iter()
            .filter(|pool| pool.role == Role::Worker)
            .map(|pool| pool.replicas)
            .sum()
    }
}

fn identity(cluster: &GuestCluster) -> Identity {
    let meta = &cluster.metadata;
    Identity {
        name: meta.name.clone().unwrap_or_default(),
        namespace: meta.namespace.clone().unwrap_or_default(),
        uid: meta.uid.clone().unwrap_or_default(),
        generation: meta.generation.unwrap_or_default(),
        deleting: meta.deletion_timestamp.is_some(),
        finalizer: meta
            .finalizers
            .iter()
            .flatten()
            .any(|f| f == labels::FINALIZER),
        created: meta.creation_timestamp.as_ref().map(|time| time.0),
    }
}
