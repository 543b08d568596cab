//! Maps watch events to reconcile requests.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::host_maintenance::HostMaintenance;
use guestcluster_api::rollout::{GuestClusterRollout, GuestState};
use guestcluster_external_apis::cdi::DataVolume;
use guestcluster_external_apis::core::{HostNode, LauncherPod};
use guestcluster_planner::fleet::maintenance;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::store::{NamespacedName, Store};
use k8s_openapi::api::core::v1::{Pod, ResourceQuota};
use kube::{Resource, ResourceExt};

use super::Queues;
use crate::cache::capi_machines::CapiMachines;
use crate::cache::guest_backups::{guest_of, guest_of_pod};
use crate::cache::stores::cluster_of;
use crate::controllers::guest_cluster::state::ClusterStates;
use crate::handoff::bakes;
use crate::n_plus_one::Analyzer;

/// Infrastructure changes come in bursts.
const DEBOUNCE: Duration = Duration::from_millis(500);
/// When all clusters are enqueued, settled ones are spread over this period.
const SETTLED_JITTER: Duration = Duration::from_secs(30);

/// Enqueues clusters and maintenances.
#[derive(Clone, Debug)]
pub(super) struct Triggers {
    pub(super) queues: Queues,
    pub(super) backups: Queue<NamespacedName>,
    pub(super) classes: Queue<NamespacedName>,
    pub(super) states: ClusterStates,
    pub(super) analyzer: Analyzer,
    pub(super) capi_machines: CapiMachines,
    pub(super) clusters: Store<ResolvedGuest>,
    pub(super) maintenances: Store<HostMaintenance>,
}

impl Triggers {
    pub(super) fn cluster(&self, cluster: &ResolvedGuest) {
        self.analyzer.invalidate();
        self.all_maintenances();
        self.queues.clusters.add(NamespacedName::of(cluster));
        self.backups.add(NamespacedName::of(cluster));
        if bakes::concerns(cluster) {
            self.states.bakes.enqueue();
        }
        if let Some(class) = cluster.class().and_then(|class| class.name.as_ref()) {
            self.classes.add(NamespacedName::new("", class));
        }
    }

    /// Enqueues all maintenances, and the clusters that have or had machines on the host.
    pub(super) fn maintenance(&self, changed: &HostMaintenance) {
        self.queues.maintenances.add(NamespacedName::of(changed));
        self.all_maintenances();
        self.capi_machines
            .enqueue_clusters_on(&changed.spec.node_name);
        let is_affected = |cluster: &ResolvedGuest| {
            let meta = &cluster.metadata;
            let namespace = meta.namespace.as_deref().unwrap_or_default();
            let name = meta.name.as_deref().unwrap_or_default();
            maintenance::affects_guest(changed, namespace, name, cluster.status.as_ref())
        };
        for cluster in self.keys(is_affected) {
            self.states.invalidate(&cluster);
            self.queues.clusters.add(cluster);
        }
    }

    /// Maintenances are few, so any machine or host change enqueues them all.
    pub(super) fn all_maintenances(&self) {
        self.maintenances.fold((), |(), maintenance| {
            let key = NamespacedName::of(maintenance.as_ref());
            self.queues.maintenances.add_after(key, DEBOUNCE);
        });
    }

    pub(super) fn class(&self, class: &GuestClusterClass) {
        self.classes.add(NamespacedName::of(class));
        // Guests do not depend on the class's status.
        if class
            .status
            .as_ref()
            .is_some_and(|status| status.observed_generation == class.metadata.generation)
        {
            return;
        }
        let name = class.name_any();
        for cluster in self.keys(|cluster| {
            cluster
                .requested
                .class_ref
                .as_ref()
                .is_some_and(|class| class.name == name)
        }) {
            self.queues.clusters.add_after(cluster, DEBOUNCE);
        }
    }

    pub(super) fn rollout(&self, rollout: &GuestClusterRollout) {
        self.classes
            .add(NamespacedName::new("", &rollout.spec.class_name));
        for guest in rollout.status.iter().flat_map(|status| &status.guests) {
            if let (GuestState::Updating, Some((namespace, name))) =
                (guest.state, guest.name.split_once('/'))
            {
                self.queues
                    .clusters
                    .add(NamespacedName::new(namespace, name));
            }
        }
    }

    pub(super) fn backup(&self, backup: &GuestClusterBackup) {
        self.backups.add(guest_of(backup));
        self.queues.clusters.add(guest_of(backup));
    }

    pub(super) fn backup_pod(&self, pod: &Pod) {
        if let Some(guest) = guest_of_pod(pod) {
            self.backups.add(guest);
        }
    }

    pub(super) fn snapshot<K: Resource>(&self, snapshot: &K) {
        if let Some(guest) = cluster_of(snapshot) {
            self.backups.add(guest);
        }
        self.child(snapshot);
    }

    pub(super) fn launcher(&self, pod: &LauncherPod) {
        self.all_maintenances();
        self.child(pod);
    }

    /// Enqueues the object's cluster.
    pub(super) fn child<K: Resource>(&self, object: &K) {
        if let Some(cluster) = cluster_of(object) {
            self.queues.clusters.add(cluster);
        }
    }

    /// Enqueues the machine's cluster and invalidates its probes.
    pub(super) fn machine<K: Resource>(&self, object: &K) {
        self.all_maintenances();
        if let Some(cluster) = cluster_of(object) {
            self.states.invalidate(&cluster);
            self.queues.clusters.add(cluster);
        }
    }

    /// Enqueues the disk's cluster, or the whole namespace for a golden image.
    pub(super) fn disk(&self, disk: &DataVolume) {
        match cluster_of(disk) {
            Some(cluster) => self.queues.clusters.add(cluster),
            None => self.clusters_in(disk.metadata.namespace.as_deref().unwrap_or_default()),
        }
    }

    pub(super) fn image<K: Resource>(&self, image: &K) {
        self.clusters_in(image.meta().namespace.as_deref().unwrap_or_default());
        self.states.bakes.enqueue();
        let version = image.labels().get(guestcluster_api::labels::IMAGE);
        for cluster in
            self.keys(|cluster| version.is_some_and(|version| bakes::needs(cluster, version)))
        {
            self.queues.clusters.add(cluster);
        }
    }

    pub(super) fn namespace<K: Resource>(&self, namespace: &K) {
        let name = namespace.name_any();
        self.clusters_in(&name);
        for cluster in self.keys(|cluster| {
            cluster
                .running
                .images()
                .any(|image| image.namespace() == Some(&name))
        }) {
            self.queues.clusters.add(cluster);
        }
    }

    pub(super) fn quota(&self, quota: &ResourceQuota) {
        self.states.bakes.enqueue();
        self.clusters_in(quota.metadata.namespace.as_deref().unwrap_or_default());
    }

    pub(super) fn in_namespace<K: kube::Resource>(&self, object: &K) {
        self.clusters_in(object.meta().namespace.as_deref().unwrap_or_default());
    }

    pub(super) fn all_clusters(&self) {
        for cluster in self.keys(|_| true) {
            let wait = if self.states.is_settled(&cluster) {
                DEBOUNCE + SETTLED_JITTER.mul_f64(fraction(&cluster))
            } else {
                DEBOUNCE
            };
            self.queues.clusters.add_after(cluster, wait);
        }
    }

    fn clusters_in(&self, namespace: &str) {
        for cluster in self.clusters.in_namespace(namespace) {
            self.queues
                .clusters
                .add(NamespacedName::of(cluster.as_ref()));
        }
    }

    fn keys(&self, filter: impl Fn(&ResolvedGuest) -> bool) -> Vec<NamespacedName> {
        self.clusters.fold(Vec::new(), |mut keys, cluster| {
            if filter(cluster) {
                keys.push(NamespacedName::of(cluster.as_ref()));
            }
            keys
        })
    }
}

/// Returns a stable per-cluster value in `[0, 1)`.
fn fraction(cluster: &NamespacedName) -> f64 {
    let mut hasher = DefaultHasher::new();
    cluster.hash(&mut hasher);
    let upper = u32::try_from(hasher.finish() >> 32).unwrap_or_default();
    f64::from(upper) / (f64::from(u32::MAX) + 1.0)
}

/// Filters out Node updates that change nothing relevant.
#[derive(Debug, Default)]
pub(super) struct HostChanges(BTreeMap<String, u64>);

impl HostChanges {
    pub(super) fn has_changed(&mut self, host: &HostNode, is_gone: bool) -> bool {
        if is_gone {
            self.0.remove(&host.name_any());
            return true;
        }
        let digest = digest(host);
        self.0.insert(host.name_any(), digest) != Some(digest)
    }
}

fn digest(host: &HostNode) -> u64 {
    let mut hasher = DefaultHasher::new();
    host.labels().hash(&mut hasher);
    host.is_ready().hash(&mut hasher);
    // The maps are sorted, so the JSON is deterministic.
    serde_json::to_string(&(&host.spec, &host.status.allocatable))
        .unwrap_or_default()
        .hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn host(version: &str, cordoned: bool) -> HostNode {
        serde_json::from_value(json!({
            "metadata": { "name": "host-1", "resourceVersion": version },
            "spec": { "unschedulable": cordoned },
            "status": { "allocatable": { "cpu": "32" } },
        }))
        .unwrap()
    }

    #[test]
    fn ignores_kubelet_heartbeats() {
        let mut changes = HostChanges::default();
        assert!(changes.has_changed(&host("1", false), false), "added");
        assert!(!changes.has_changed(&host("2", false), false));
        assert!(changes.has_changed(&host("3", true), false), "cordoned");
        assert!(changes.has_changed(&host("3", true), true), "deleted");
        assert!(changes.has_changed(&host("4", true), false), "added again");
    }
}
