//! Builders for GuestClusters and infrastructure clusters.

use guestcluster_api::labels;
use guestcluster_api::spec::{
    AccessMode, Binding, Cni, ControlPlane, Deletion, DiskPolicy, EndpointType, GuestCluster,
    GuestClusterSpec, Image, WorkerPool,
};
use guestcluster_capacity::{Host, Quantity};
use guestcluster_planner::model::observed::Infra;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

/// Returns the start time of every simulation.
pub fn start() -> Timestamp {
    Timestamp::from_second(1_800_000_000).unwrap_or_default()
}

/// Builds an unprotected GuestCluster in `tenant-a` with one control-plane machine and no workers.
pub fn cluster(name: &str) -> ClusterBuilder {
    let spec = GuestClusterSpec {
        version: "v1.36.3".to_owned(),
        image: Image {
            registry: Some(format!(
                "registry.example.com/guest/node:v1.36.3@sha256:{}",
                "ab".repeat(32)
            )),
            ..Image::default()
        },
        control_plane: ControlPlane {
            replicas: 1,
            ..ControlPlane::default()
        },
        deletion: Deletion::DISPOSABLE,
        ..GuestClusterSpec::default()
    };
    let mut cluster = GuestCluster::new(name, spec);
    let meta = &mut cluster.metadata;
    meta.namespace = Some("tenant-a".to_owned());
    meta.uid = Some(format!("uid-of-{name}"));
    meta.generation = Some(1);
    meta.creation_timestamp = Some(Time(start()));
    ClusterBuilder(cluster)
}

/// A GuestCluster builder.
#[derive(Clone, Debug)]
pub struct ClusterBuilder(GuestCluster);

impl ClusterBuilder {
    /// Sets the number of control-plane replicas.
    #[must_use]
    pub fn control_plane(mut self, replicas: i32) -> Self {
        self.0.spec.control_plane.replicas = replicas;
        self
    }

    /// Adds a worker pool.
    #[must_use]
    pub fn workers(mut self, pool: &str, replicas: i32) -> Self {
        self.0.spec.workers.push(WorkerPool {
            name: pool.to_owned(),
            replicas,
            ..WorkerPool::default()
        });
        self
    }

    /// Sets the endpoint type.
    #[must_use]
    pub fn endpoint(mut self, type_: EndpointType) -> Self {
        let endpoint = &mut self.0.spec.control_plane.endpoint;
        endpoint.type_ = type_;
        if matches!(type_, EndpointType::External | EndpointType::NodePort) {
            endpoint.host = Some("api.example.com".to_owned());
        }
        self
    }

    /// Enables live migration: masquerade binding and ReadWriteMany disks.
    #[must_use]
    pub fn migratable(mut self) -> Self {
        let spec = &mut self.0.spec;
        spec.network.machine.binding = Binding::Masquerade;
        let workers = spec.workers.iter_mut().map(|pool| &mut pool.machine);
        for machine in workers.chain([&mut spec.control_plane.machine]) {
            let disks = [Some(&mut machine.root_disk), machine.etcd_disk.as_mut()];
            for disk in disks.into_iter().flatten() {
                disk.access_mode = Some(AccessMode::ReadWriteMany);
            }
        }
        self
    }

    /// Disables the built-in CNI.
    #[must_use]
    pub fn without_cni(mut self) -> Self {
        self.0.spec.addons.cni = Cni::None;
        self
    }

    /// Retains disks on deletion.
    #[must_use]
    pub fn retaining_disks(mut self) -> Self {
        self.0.spec.deletion.disks = DiskPolicy::Retain;
        self
    }

    /// Enables deletion protection.
    #[must_use]
    pub fn protected(mut self) -> Self {
        self.0.spec.deletion.protected = Some(true);
        self
    }

    /// Pauses reconciliation.
    #[must_use]
    pub fn paused(mut self) -> Self {
        self.0.spec.paused = true;
        self
    }

    /// Adds the operator's finalizer.
    #[must_use]
    pub fn with_finalizer(mut self) -> Self {
        self.0.metadata.finalizers = Some(vec![labels::FINALIZER.to_owned()]);
        self
    }

    /// Applies an arbitrary edit to the spec.
    #[must_use]
    pub fn with(mut self, edit: impl FnOnce(&mut GuestClusterSpec)) -> Self {
        edit(&mut self.0.spec);
        self
    }

    /// Returns the GuestCluster.
    pub fn build(self) -> GuestCluster {
        self.0
    }
}

/// Builds a healthy infrastructure cluster with KubeVirt, a default StorageClass, and hosts
/// `host-1`, `host-2`, … in two zones.
pub fn guest_infra(hosts: u32) -> Infra {
    let cidr = |text: &str| text.parse().into_iter().collect();
    Infra {
        namespace_for_guests: true,
        pod_cidrs: cidr("10.77.0.0/16"),
        service_cidrs: cidr("10.98.0.0/16"),
        kubevirt: Some("v1.8.4".to_owned()),
        storage_classes: ["standard".to_owned()].into(),
        default_storage_class: Some("standard".to_owned()),
        hosts: (1..=hosts).map(host).collect(),
        ..Infra::default()
    }
}

fn host(number: u32) -> Host {
    let zone = if number <= 2 { "zone-a" } else { "zone-b" };
    let labels = [
        ("kubevirt.io/schedulable", "true"),
        ("kubevirt.io/cpumanager", "true"),
        ("topology.kubernetes.io/zone", zone),
    ];
    Host {
        name: format!("host-{number}"),
        labels: labels
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        ready: true,
        allocatable: [
            ("cpu".to_owned(), Quantity::units(32)),
            ("memory".to_owned(), Quantity::units(128 << 30)),
            ("ephemeral-storage".to_owned(), Quantity::units(100 << 30)),
            ("pods".to_owned(), Quantity::units(110)),
        ]
        .into(),
        ..Host::default()
    }
}

/// Cordons a machine's host and marks its VMI, as `kubectl drain` does.
pub fn evict(observed: &mut guestcluster_planner::model::observed::Observed, machine: &str) {
    if let Some(vmi) = observed.vmis.get_mut(machine) {
        vmi.evicted_from.clone_from(&vmi.host);
        for host in &mut observed.infra.hosts {
            host.unschedulable |= vmi.host.as_ref() == Some(&host.name);
        }
    }
}
