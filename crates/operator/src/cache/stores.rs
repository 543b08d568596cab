//! Stores for all watched objects in the infrastructure cluster.

use std::sync::Arc;
use std::time::Duration;

use guestcluster_api::autoscaler::{Machine, MachineSet};
use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::host_maintenance::HostMaintenance;
use guestcluster_api::labels;
use guestcluster_api::rollout::GuestClusterRollout;
use guestcluster_external_apis::cdi::{Cdi, DataVolume, StorageProfile};
use guestcluster_external_apis::core::{HostNode, LauncherPod, SlimService, SlimVolume};
use guestcluster_external_apis::gateway::TlsRoute;
use guestcluster_external_apis::kubevirt::{
    KubeVirt, MigrationPolicy, VirtualMachine, VirtualMachineInstance,
    VirtualMachineInstanceMigration,
};
use guestcluster_external_apis::snapshot::VolumeSnapshot;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::model::volumes::missing_gates;
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::expectations::Expectations;
use guestcluster_runtime::store::{NamespacedName, Store, Unreadable};
use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::api::core::v1::{Namespace, PersistentVolumeClaim, Pod, ResourceQuota, Secret};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::scheduling::v1::PriorityClass;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::core::PartialObjectMeta;
use kube::{Resource, ResourceExt};
use tracing::warn;

use crate::cache::host_pod::HostPod;
use crate::cache::views::{SlimServiceCidr, SlimSlice};

/// The stores. Owned objects are indexed by cluster UID, because names can be reused.
#[derive(Clone, Debug, Default)]
pub struct Stores {
    /// Guest clusters, with their specs in force.
    pub clusters: Store<ResolvedGuest>,
    /// Their ControllerRevisions.
    pub revisions: Store<ControllerRevision>,
    /// GuestClusterClasses. Not ready while the CRD is missing.
    pub classes: Store<GuestClusterClass>,
    /// GuestClusterRollouts. Not ready while the CRD is missing.
    pub rollouts: Store<GuestClusterRollout>,
    /// HostMaintenances.
    pub maintenances: Store<HostMaintenance>,
    /// GuestClusterBackups. Not ready while the CRD is missing.
    pub backups: Store<GuestClusterBackup>,
    /// Backup Pods without their specs, indexed by guest name.
    pub backup_pods: Store<Pod>,
    /// The Secrets and PVCs of backup policies, as last read.
    pub backup_storage: super::backups::StorageChecks,
    /// VirtualMachines.
    pub vms: Store<VirtualMachine>,
    /// VMIs.
    pub vmis: Store<VirtualMachineInstance>,
    /// Live migrations that the operator started.
    pub migrations: Store<VirtualMachineInstanceMigration>,
    /// MigrationPolicies. Not ready while the CRD is missing.
    pub migration_policies: Store<MigrationPolicy>,
    /// NetworkPolicy metadata.
    pub network_policies: Store<PartialObjectMeta<NetworkPolicy>>,
    /// All other NetworkPolicies.
    pub foreign_policies: Store<super::isolation::ForeignPolicy>,
    /// The addresses of all hosts.
    pub host_addresses: super::isolation::HostAddresses,
    /// Disks, and golden images, which belong to no cluster.
    pub disks: Store<DataVolume>,
    /// The DataVolumes of baked node images.
    pub node_images: Store<DataVolume>,
    /// The PVCs of baked and golden images.
    pub image_claims: Store<PartialObjectMeta<PersistentVolumeClaim>>,
    /// PVCs.
    pub claims: Store<PartialObjectMeta<PersistentVolumeClaim>>,
    /// All PVs, indexed by their claim's namespace. Empty if RBAC forbids listing them.
    pub volumes: Store<SlimVolume>,
    /// The objects of CSI controllers and autoscalers.
    pub csi: super::csi::CsiStores,
    /// The autoscalers' MachineSets. Not ready while the CRD is missing.
    pub machine_sets: Store<MachineSet>,
    /// Their Machines.
    pub machines: Store<PartialObjectMeta<Machine>>,
    /// TLSRoutes. Not ready while the CRD is missing.
    pub routes: Store<TlsRoute>,
    /// The VolumeSnapshots of guests and backups. Not ready while the CRD is missing.
    pub snapshots: Store<VolumeSnapshot>,
    /// Secret metadata.
    pub secrets: Store<PartialObjectMeta<Secret>>,
    /// Endpoint and address Services.
    pub services: Store<SlimService>,
    /// EndpointSlices of those Services.
    pub slices: Store<SlimSlice>,
    /// All LoadBalancer Services, whoever owns them.
    pub load_balancers: Store<super::load_balancing::LoadBalancer>,
    /// What they and the hosts show about the site.
    pub load_balancing: super::load_balancing::Detected,
    /// Launcher Pods, including pending and terminated ones.
    pub launchers: Store<LauncherPod>,
    /// All scheduled Pods that have not terminated.
    pub host_pods: Store<HostPod>,
    /// Hosts.
    pub hosts: Store<HostNode>,
    /// PriorityClasses.
    pub priority_classes: Store<PartialObjectMeta<PriorityClass>>,
    /// ResourceQuotas.
    pub quotas: Store<ResourceQuota>,
    /// Storage classes.
    pub storage_classes: Store<StorageClass>,
    /// ServiceCIDRs (Kubernetes 1.33 and later).
    pub service_cidrs: Store<SlimServiceCidr>,
    /// Namespaces.
    pub namespaces: Store<PartialObjectMeta<Namespace>>,
    /// The KubeVirt installation.
    pub kubevirts: Store<KubeVirt>,
    /// The CDI installation.
    pub cdis: Store<Cdi>,
    /// CDI's defaults for each StorageClass.
    pub storage_profiles: Store<StorageProfile>,
}

impl Stores {
    /// Returns the string at a JSON pointer into KubeVirt's `spec.configuration`.
    pub(crate) fn kubevirt_setting(&self, pointer: &str) -> Option<String> {
        self.kubevirts.fold(None, |found, kubevirt| {
            found.or_else(|| {
                Some(
                    kubevirt
                        .spec
                        .configuration
                        .pointer(pointer)?
                        .as_str()?
                        .to_owned(),
                )
            })
        })
    }

    /// Returns KubeVirt's storage feature gates that are known to be off.
    pub(crate) fn missing_gates(&self) -> Vec<&'static str> {
        let gates = self.kubevirts.all().iter().find_map(|kubevirt| {
            let version = kubevirt
                .status
                .as_ref()?
                .observed_kube_virt_version
                .as_ref()?;
            Some(missing_gates(version, &kubevirt.spec.configuration))
        });
        gates.unwrap_or_default()
    }

    /// Tracks GuestCluster writes until the stores reflect them.
    pub(crate) fn expectations(&self) -> Expectations {
        Expectations::new()
            .with(&self.clusters)
            .with(&self.revisions)
            .with(&self.vms)
            .with(&self.vmis)
            .with(&self.migrations)
            .with(&self.migration_policies)
            .with(&self.network_policies)
            .with(&self.launchers)
            .with(&self.disks)
            .with(&self.claims)
            .with(&self.secrets)
            .with(&self.csi.service_accounts)
            .with(&self.csi.roles)
            .with(&self.csi.role_bindings)
            .with(&self.csi.deployments)
            .with(&self.machine_sets)
            .with(&self.machines)
            .with(&self.routes)
            .with(&self.snapshots)
            .with(&self.services)
            .with(&self.slices)
    }

    /// Tracks HostMaintenance writes until the stores reflect them.
    pub(crate) fn maintenance_expectations(&self) -> Expectations {
        Expectations::new()
            .with(&self.maintenances)
            .with(&self.hosts)
    }

    /// Describes the first object of a cluster that failed to deserialize. Planning without it
    /// would be unsafe.
    pub fn unreadable(&self, uid: &str) -> Option<String> {
        first_unreadable(&self.vms, uid)
            .or_else(|| first_unreadable(&self.vmis, uid))
            .or_else(|| first_unreadable(&self.migrations, uid))
            .or_else(|| first_unreadable(&self.migration_policies, uid))
            .or_else(|| first_unreadable(&self.disks, uid))
            .or_else(|| first_unreadable(&self.services, uid))
            .or_else(|| first_unreadable(&self.slices, uid))
            .or_else(|| first_unreadable(&self.launchers, uid))
            .or_else(|| first_unreadable(&self.host_pods, uid))
    }
}

/// Requeue delay while the stores lag behind our writes. The watch event usually comes first.
pub const STALE_CACHE_RETRY: Duration = Duration::from_secs(1);

/// Returns whether the stores lag behind our writes. Expiring a write is safe: creates are
/// idempotent, and deletes and patches have preconditions.
pub fn is_behind(expectations: &Expectations, key: &NamespacedName) -> bool {
    let behind = expectations.pending(key, monotonic());
    for write in behind.iter().filter(|behind| behind.expired()) {
        warn!(kind = %write.kind, object = %write.name, age = ?write.age, "write never appeared in the cache");
        expectations.settle(key, write);
    }
    behind.iter().any(|behind| !behind.expired())
}

/// Describes the first object with this index value that failed to deserialize.
pub fn first_unreadable<K: Resource<DynamicType = ()>>(
    store: &Store<K>,
    value: &str,
) -> Option<String> {
    let all = store.unreadable(value);
    let (object, reason) = all.first()?;
    Some(describe_unreadable(object, reason))
}

/// Formats an entry of [`Store::unreadable`].
pub fn describe_unreadable<K: Resource<DynamicType = ()>>(
    object: &PartialObjectMeta<K>,
    reason: &Unreadable,
) -> String {
    let name = NamespacedName::of(object);
    format!("{} {name} cannot be read: {reason}", K::kind(&()))
}

/// Returns a cluster's objects, except retained disks. Also checks the namespace, because anyone
/// can set the label in another one.
pub fn of_cluster<K: Resource>(
    store: &Store<K>,
    cluster: &NamespacedName,
    uid: &str,
) -> Vec<Arc<K>> {
    let mut objects = store.labelled(uid);
    objects.retain(|object| {
        object.meta().namespace.as_deref() == Some(&*cluster.namespace)
            && !object.labels().contains_key(labels::RETAINED)
    });
    objects
}

/// Returns a cluster's MigrationPolicies, which are cluster-scoped and matched by label.
pub fn policies_of(
    store: &Store<MigrationPolicy>,
    cluster: &NamespacedName,
    uid: &str,
) -> Vec<Arc<MigrationPolicy>> {
    let mut policies = store.labelled(uid);
    policies.retain(|policy| cluster_of(policy.as_ref()).as_ref() == Some(cluster));
    policies
}

/// Returns the cluster named in an object's labels.
pub fn cluster_of<K: Resource>(object: &K) -> Option<NamespacedName> {
    let labels = object.labels();
    let namespace = object.meta().namespace.as_ref();
    let namespace = namespace.or_else(|| labels.get(labels::NAMESPACE))?;
    Some(NamespacedName::new(namespace, labels.get(labels::CLUSTER)?))
}

#[cfg(test)]
mod packing_tests;
