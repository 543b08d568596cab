//! In-memory state of each GuestCluster, such as probe results. It is safe to lose on restart.

pub(super) mod probes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_external_apis::multus::NetworkAttachmentDefinition;
use guestcluster_planner::fleet::class::sequence::DryRun;
use guestcluster_planner::model::drift::{Managed, State};
use guestcluster_planner::model::keys::Keys;
use guestcluster_planner::model::observed::{Certificate, Etcd, GuestPod, Probe};
use guestcluster_planner::model::volumes::attachments::Mismatch;
use guestcluster_runtime::clock::Instant;
use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::store::NamespacedName;

use super::etcd::tasks::EtcdTasks;
use crate::guest::host_monitor::HostMonitor;
use crate::handoff::addons::AddonSyncs;
use crate::handoff::bakes::Bakes;
use crate::handoff::guest_metrics::MetricTargets;
use crate::mutex::lock;
use crate::timing::DENIAL_TTL;
use crate::warning_events::RecentWarnings;
use crate::writes::failed_writes::FailedWrites;
pub use probes::{ProbeState, Probes, TOLERATED_FAILURES};

/// How long a name conflict is cached before the create is retried.
const NAME_CONFLICT_TTL: Duration = Duration::from_secs(30);

/// In-memory state of one cluster.
#[derive(Debug, Default)]
pub struct ClusterState {
    /// The latest probe results.
    pub probes: Probes,
    /// Kinds of guest writes that pause, because one failed slowly.
    pub timed_out: BTreeSet<&'static str>,
    /// When that pause ends.
    pub timed_out_until: Option<Instant>,
    /// What keeps the guest's components from working.
    pub components: super::components::Watch,
    /// Background etcd maintenance.
    pub etcd_tasks: EtcdTasks,
    /// Name conflicts: the other owner, and the time of detection.
    pub name_conflicts: BTreeMap<String, (String, Instant)>,
    /// The resourceVersion and validation error of each CA Secret.
    pub cas: BTreeMap<String, (String, Option<String>)>,
    /// The expiry of each CA, by Secret.
    pub ca_expiries: BTreeMap<String, k8s_openapi::jiff::Timestamp>,
    /// How far the guest's Secrets have been rewritten: for which keys and restore, and the next page.
    pub rewrite: Option<((Keys, Option<u32>), String)>,
    /// Why machines and guest components do not start.
    pub diagnostics: Diagnostics,
    /// The guest's LoadBalancer Services.
    pub load_balancers: super::load_balancers::state::State,
    /// Certificate requests and public keys.
    pub security: super::security::state::State,
    /// Whether the guest's NetworkPolicy is enforced.
    pub isolation: super::isolation::State,
    /// Writes that failed.
    pub failed_writes: FailedWrites,
    /// Why user-data cannot be rendered, by pool.
    pub user_data_errors: BTreeMap<String, String>,
    /// The first such pool of a waiting edit, with its error.
    pub next_user_data_error: Option<String>,
    /// The digest of the files from Secrets and ConfigMaps, by pool.
    pub files_digests: BTreeMap<String, String>,
    /// For which generation of the spec that was checked, and when.
    pub user_data_checked: Option<(i64, Instant)>,
    /// NetworkAttachmentDefinitions by `namespace/name`, with the time they were read.
    pub attachments: BTreeMap<String, (Instant, Probe<Option<NetworkAttachmentDefinition>>)>,
    /// The effective spec of the last dry run, and its result.
    pub dry_run: Option<(String, DryRun)>,
    /// Consoles by machine.
    pub consoles: BTreeMap<String, Console>,
    /// Console reads in progress.
    pub console_reads: ConsoleReads,
    /// API server certificates by machine, with the time they were fetched.
    pub certificates: BTreeMap<String, (Instant, Certificate)>,
    /// Denied evictions by Pod UID.
    pub refusals: BTreeMap<String, EvictionDenial>,
    /// Time of the last status write.
    pub status_written: Option<Instant>,
    /// The generation of the spec at the last reconcile.
    pub generation: i64,
    /// The latest drift check of each managed object.
    pub drift: BTreeMap<Managed, DriftCheck>,
    /// The latest check of the guest's VolumeAttachments.
    pub volume_attachments: AttachmentCheck,
    /// The latest read of the guest's reclaim policies.
    pub reclaim_policies: super::volumes::policies::PolicyCheck,
    /// The Leases of the kubelets on suspected hosts.
    pub kubelets: super::kubelets::Watch,
    /// The latest check of what applications need.
    pub essentials: super::essentials::Check,
    /// The PVCs that were told why they are pending.
    pub pending_claims: super::volumes::pending::PendingClaims,
    /// The latest read of the guest's local PVs.
    pub local_volumes: super::volumes::local::LocalVolumeCheck,
}

/// The latest comparison of VolumeAttachments with hotplugged volumes.
#[derive(Debug, Default)]
pub struct AttachmentCheck {
    pub(super) read: Option<Instant>,
    pub(super) first_seen: BTreeMap<Mismatch, Instant>,
}

/// The latest comparison of a managed object with its manifest.
#[derive(Debug, Default)]
pub struct DriftCheck {
    /// The result.
    pub state: State,
    /// The spec's generation and the object's version at that time.
    pub inputs: (i64, Option<String>),
    /// When to read the object again even if the inputs are the same.
    pub expires: Option<Instant>,
    /// When a repair was last allowed.
    pub repaired: Option<Instant>,
    /// A dry run has shown what a repair would make of these inputs.
    pub is_tried: bool,
}

/// Errors that no watched object carries.
#[derive(Debug, Default)]
pub struct Diagnostics {
    /// Time of the last read.
    pub read: Option<Instant>,
    /// The latest warning event of waiting VMIs and DataVolumes, by UID.
    pub warnings: BTreeMap<String, String>,
    /// Why a system component of the guest does not start.
    pub component_failure: Option<String>,
    /// Identifies that failure when it repeats.
    pub component_failure_key: Option<String>,
    /// The result of the MTU check.
    pub mtu: Probe<guestcluster_planner::model::mtu::Measurement>,
    /// Why the CSI controller's Pod does not run.
    pub csi_failure: Option<String>,
    /// Why the autoscaler's Pod does not run.
    pub autoscaler_failure: Option<String>,
}

/// An eviction that the guest denied.
#[derive(Debug)]
pub struct EvictionDenial {
    /// The reason, such as a PodDisruptionBudget.
    pub why: String,
    /// Time of the last attempt.
    pub at: Instant,
}

/// Tasks that return the last lines of a console, by VMI UID.
pub type ConsoleReads = BTreeMap<String, tokio::task::JoinHandle<Option<Vec<String>>>>;

/// The serial console of a booting machine.
#[derive(Debug)]
pub struct Console {
    /// UID of the VMI.
    pub vmi: String,
    /// When the VMI was first seen running.
    pub running_since: Instant,
    /// Time of the last read.
    pub read: Option<Instant>,
    /// The last lines.
    pub lines: Vec<String>,
}

impl ClusterState {
    /// Drops what is cached by generation, which another spec in force does not change.
    pub(super) fn forget_spec(&mut self) {
        (self.generation, self.user_data_checked, self.status_written) = (0, None, None);
        self.drift.clear();
    }

    /// Records an eviction's outcome and drops expired denials.
    pub fn record_eviction(&mut self, pod: &GuestPod, reason: Option<String>, at: Instant) {
        let fresh = |denial: &EvictionDenial| at.saturating_duration_since(denial.at) < DENIAL_TTL;
        self.refusals.retain(|_, denial| fresh(denial));
        match reason {
            Some(reason) => drop(
                self.refusals
                    .insert(pod.uid.clone(), EvictionDenial { why: reason, at }),
            ),
            None => drop(self.refusals.remove(&pod.uid)),
        }
    }

    /// Returns the other owner for each unexpired name conflict.
    pub fn name_conflicts(&mut self, now: Instant) -> BTreeMap<String, String> {
        self.name_conflicts
            .retain(|_, (_, since)| now.saturating_duration_since(*since) < NAME_CONFLICT_TTL);
        self.name_conflicts
            .iter()
            .map(|(name, (owner, _))| (name.clone(), owner.clone()))
            .collect()
    }
}

/// A shared handle to the state of all clusters.
#[derive(Clone, Debug, Default)]
pub struct ClusterStates {
    shared: Arc<Mutex<Shared>>,
    /// Detects failed hosts between reconciles.
    pub hosts: HostMonitor,
    /// Serializes class admission.
    pub(super) admission: Arc<tokio::sync::Mutex<()>>,
    pub(crate) addons: AddonSyncs,
    pub(crate) bakes: Bakes,
    pub(crate) metric_targets: MetricTargets,
    pub(super) snapshots: crate::cache::host_snapshots::HostSnapshots,
    /// Lets watches on guests request a reconcile.
    pub(super) queue: Option<Queue<NamespacedName>>,
    pub(super) warnings: RecentWarnings,
    /// What the last reconciles found, for metrics.
    pub(crate) health: super::health::Reports,
}

#[derive(Debug, Default)]
struct Shared {
    states: BTreeMap<NamespacedName, ClusterState>,
    /// Clusters whose probe results are out of date.
    stale: BTreeSet<NamespacedName>,
    /// Clusters with no work in progress.
    settled: BTreeSet<NamespacedName>,
    /// The last etcd probes, which metrics need even while a reconcile holds the state.
    etcd: BTreeMap<NamespacedName, Etcd>,
}

impl ClusterStates {
    /// Creates the handle of a controller with this work queue.
    pub fn with_queue(queue: Queue<NamespacedName>) -> Self {
        Self {
            queue: Some(queue),
            ..Self::default()
        }
    }

    /// Awaits a call to the guest. A slow one frees the reconcile's slot for other clusters.
    pub(super) async fn await_guest<T>(
        &self,
        cluster: &NamespacedName,
        call: impl Future<Output = T>,
    ) -> T {
        match &self.queue {
            Some(queue) => queue.release_slot_if_slow(cluster, call).await,
            None => call.await,
        }
    }

    /// Takes a cluster's state for one reconcile. If that is cancelled, the state is rebuilt.
    pub fn take(&self, cluster: &NamespacedName) -> ClusterState {
        lock(&self.shared)
            .states
            .remove(cluster)
            .unwrap_or_default()
    }

    /// Stores the state after a reconcile.
    pub fn put(&self, cluster: &NamespacedName, state: ClusterState) {
        let mut shared = lock(&self.shared);
        match state.probes.etcd.answer.known() {
            Some(etcd) => shared.etcd.insert(cluster.clone(), etcd.clone()),
            None => shared.etcd.remove(cluster),
        };
        shared.states.insert(cluster.clone(), state);
    }

    /// Returns the etcd state of each reachable guest.
    pub fn etcd(&self) -> BTreeMap<NamespacedName, Etcd> {
        lock(&self.shared).etcd.clone()
    }

    /// Drops the state of a deleted cluster.
    pub fn forget(&self, cluster: &NamespacedName) {
        self.hosts.forget(cluster);
        self.addons.request(cluster, None);
        self.metric_targets.set(cluster, None);
        self.health.forget(cluster);
        let mut shared = lock(&self.shared);
        shared.states.remove(cluster);
        shared.etcd.remove(cluster);
        shared.stale.remove(cluster);
        shared.settled.remove(cluster);
    }

    /// Marks a cluster's probe results as stale.
    pub fn invalidate(&self, cluster: &NamespacedName) {
        lock(&self.shared).stale.insert(cluster.clone());
    }

    /// Returns and clears the stale flag.
    pub fn take_stale(&self, cluster: &NamespacedName) -> bool {
        lock(&self.shared).stale.remove(cluster)
    }

    /// Records whether a cluster has no work in progress.
    pub fn set_settled(&self, cluster: &NamespacedName, settled: bool) {
        let mut shared = lock(&self.shared);
        if settled {
            shared.settled.insert(cluster.clone());
        } else {
            shared.settled.remove(cluster);
        }
    }

    /// Returns whether a cluster has no work in progress.
    pub fn is_settled(&self, cluster: &NamespacedName) -> bool {
        lock(&self.shared).settled.contains(cluster)
    }
}
