//! A simulation of one GuestCluster and its environment.
//!
//! Time advances by [`TICK`]. In each tick, KubeVirt's controllers and every machine take at most
//! one step, paced by the seed. The operator runs on [`Step::Reconcile`], or when its queue says so.
//! Invariants are checked at every action, and failures are collected in [`World::violations`].

mod actions;
mod addons;
mod adopted;
mod autoscaler;
mod backups;
mod baking;
mod boot;
mod certificates;
mod class;
mod commands;
mod contents;
mod controllers;
mod day_two;
mod devices;
mod edits;
mod fingerprint;
mod fleet;
mod groups;
mod guest;
mod history;
mod invariants;
mod kubelets;
mod kubevirt;
mod live_migration;
mod load_balancers;
mod local_volumes;
mod maintenance;
mod networks;
mod objects;
mod observe;
mod operator;
mod ownership;
mod queue;
mod requests;
mod restore;
mod revisions;
mod revocation;
mod security;
mod snapshots;
mod step;
mod steps;
mod transitions;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_placement::VolumeAffinity;
use guestcluster_planner::model::default_images::DefaultImages;
use guestcluster_planner::model::networks::Networks;
use guestcluster_planner::model::observed::{EtcdMaintenance, Infra, Observed};
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::build::{guest_infra, start};
use crate::rng::Rng;
use guest::{Guest, Machine};
use invariants::Invariants;
use objects::Objects;

pub use contents::Contents;
pub use controllers::Feature;
pub(crate) use edits::ELASTIC_POOL;
pub use edits::RestoreKind;
pub use fleet::Fleet;
pub use step::{ReconcileFault, Step};
pub use transitions::Transition;

/// How far a tick moves the clock.
pub(crate) const TICK: SignedDuration = SignedDuration::from_secs(2);

/// An environment fault that lasts until it is cleared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Nobody fences a dead host.
    NoFencer,
    /// The golden image cannot be imported.
    ImageBroken,
    /// Image clones never finish.
    ClonesHang,
    /// LoadBalancer Services get no address.
    NoLoadBalancer,
    /// Migrations never end.
    MigrationsHang,
    /// Migrations fail.
    MigrationsFail,
    /// The chart says that the network keeps the addresses of bridged VMs.
    KeptAddressesDeclared,
    /// It does not keep them.
    AddressesChange,
    /// KubeVirt has no MigrationPolicy.
    NoMigrationPolicies,
    /// The operator cannot reach the guest's API server or etcd.
    GuestUnreachable,
    /// The operator cannot list PVs.
    VolumesHidden,
    /// A restore's Pod cannot read the backup.
    BackupUnreadable,
    /// A ResourceQuota refuses new VMIs of workers.
    VmiQuota,
    /// Other Pods fill the hosts that can attach the workers' disks.
    ZoneFull,
    /// The disks of workers cannot be mounted.
    MountsFail,
    /// A builder cannot download anything.
    MirrorDown,
    /// A builder makes an image whose machines fail their bootstrap.
    BadPackage,
    /// The dry run of a spec that was merged with its class gets no answer.
    DryRunFails,
    /// The API server rejects such a spec.
    MergedSpecInvalid,
}

/// A simulated GuestCluster and its environment.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct World {
    /// The defaults of the operator's release.
    pub default_images: DefaultImages,
    now: Timestamp,
    rng: Rng,
    /// Source of UIDs, resource versions and addresses.
    ids: u64,
    cluster: Option<GuestCluster>,
    infra: Infra,
    networks: Networks,
    /// Other clusters of the namespace use the golden image.
    image_shared: bool,
    faults: BTreeSet<Fault>,
    /// Invalid Secrets and their errors.
    damaged: BTreeMap<String, String>,
    /// Conflicting object names and their owners.
    taken: BTreeMap<String, String>,
    /// Errors of writes that always fail, by action ID.
    rejections: BTreeMap<String, String>,
    objects: Objects,
    /// PVCs retained after deletion, with their labels.
    retained: BTreeMap<String, BTreeMap<String, String>>,
    machines: BTreeMap<String, Machine>,
    guest: Guest,
    /// What the operator remembers of etcd's maintenance.
    etcd_maintenance: EtcdMaintenance,
    /// kubeadm has installed it.
    has_kube_proxy: bool,
    /// The issuer's ConfigMap.
    issuer: Option<Arc<ConfigMap>>,
    /// The Pods that Pod Security would refuse.
    pub refused_pods: Vec<String>,
    /// The guest has workloads without Pods, and their check is not prepared.
    pub lacks_check_label: bool,
    controllers: controllers::Controllers,
    kubelets: kubelets::Kubelets,
    restores: restore::Restores,
    bakes: baking::Bakes,
    class: Option<Arc<guestcluster_api::class::GuestClusterClass>>,
    history: Option<history::History>,
    fleet_rollout: Option<Arc<guestcluster_api::rollout::GuestClusterRollout>>,
    commands: commands::Commands,
    revocations: revocation::Revocations,
    /// The deleted GuestCluster, until another one has taken its guest back.
    former: Option<Arc<GuestCluster>>,
    hosts_down: BTreeSet<String>,
    /// Hosts that are cordoned and being drained.
    draining: BTreeSet<String>,
    /// Whether each host still has the drain taint that it once got.
    drain_taints: BTreeMap<String, bool>,
    /// The HostMaintenance policy per host, or `None` once the maintenance has ended.
    maintenances: BTreeMap<String, Option<CapacityPolicy>>,
    /// Whether each observation includes the N+1 analysis.
    n_plus_one: bool,
    /// PV node affinity by PVC name.
    volume_affinities: BTreeMap<String, VolumeAffinity>,
    /// Machines whose Node is never ready, although they run.
    broken_nodes: BTreeSet<String>,
    /// The machine with the local PV that a PVC is bound to.
    local_claim: Option<String>,
    /// Hung machines.
    frozen: BTreeSet<String>,
    /// The Kubernetes version on each machine's root disk.
    images: BTreeMap<String, String>,
    /// The previous observation, which a stale watch replays.
    last_observed: Option<Arc<Observed>>,
    /// Consecutive failed guest probes.
    failures: u32,
    /// `None` if a reconcile is due.
    wait: Option<Arc<queue::Wait>>,
    invariants: Invariants,
    log: Vec<String>,
    logging: bool,
}

impl World {
    /// Creates a simulation with four hosts and a newly applied `cluster`.
    pub fn new(seed: u64, cluster: GuestCluster) -> Self {
        Self {
            now: start(),
            rng: Rng::Seeded(seed),
            ids: 0,
            cluster: Some(cluster),
            infra: guest_infra(4),
            networks: Networks::default(),
            default_images: DefaultImages::default(),
            image_shared: false,
            faults: BTreeSet::new(),
            damaged: BTreeMap::new(),
            taken: BTreeMap::new(),
            rejections: BTreeMap::new(),
            objects: Objects::default(),
            retained: BTreeMap::new(),
            machines: BTreeMap::new(),
            guest: Guest::default(),
            etcd_maintenance: EtcdMaintenance::default(),
            has_kube_proxy: false,
            issuer: None,
            refused_pods: Vec::new(),
            lacks_check_label: false,
            controllers: controllers::Controllers::default(),
            kubelets: kubelets::Kubelets::default(),
            restores: restore::Restores::default(),
            class: None,
            history: None,
            fleet_rollout: None,
            bakes: baking::Bakes::default(),
            commands: commands::Commands::default(),
            revocations: revocation::Revocations::default(),
            former: None,
            hosts_down: BTreeSet::new(),
            draining: BTreeSet::new(),
            drain_taints: BTreeMap::new(),
            maintenances: BTreeMap::new(),
            n_plus_one: false,
            volume_affinities: BTreeMap::new(),
            broken_nodes: BTreeSet::new(),
            local_claim: None,
            frozen: BTreeSet::new(),
            images: BTreeMap::new(),
            last_observed: None,
            failures: 0,
            wait: None,
            invariants: Invariants::default(),
            log: Vec::new(),
            logging: true,
        }
    }

    /// Returns the simulated time.
    pub const fn now(&self) -> Timestamp {
        self.now
    }

    /// Returns the GuestCluster, unless it was deleted.
    pub const fn cluster(&self) -> Option<&GuestCluster> {
        self.cluster.as_ref()
    }

    /// Edits the GuestCluster and increments its generation.
    pub fn edit(&mut self, edit: impl FnOnce(&mut GuestCluster)) {
        if let Some(cluster) = &mut self.cluster {
            let before = cluster.spec.workers.clone();
            edit(cluster);
            self.invariants.workers.note_edit(&before, cluster);
            self.invariants.causes.note_edit(&cluster.spec);
            let generation = cluster.metadata.generation.unwrap_or_default();
            cluster.metadata.generation = Some(generation + 1);
        }
    }

    /// Returns the infrastructure cluster for editing.
    pub const fn infra_mut(&mut self) -> &mut Infra {
        &mut self.infra
    }

    /// Sets whether other clusters in the namespace use the golden image.
    pub const fn share_image(&mut self, shared: bool) {
        self.image_shared = shared;
    }

    /// Injects or clears a fault.
    pub fn set(&mut self, fault: Fault, present: bool) {
        self.record(format!("{fault:?}: {present}"));
        if present {
            self.faults.insert(fault);
        } else {
            self.faults.remove(&fault);
        }
    }

    fn has(&self, fault: Fault) -> bool {
        self.faults.contains(&fault)
    }

    /// Returns the errors of writes that always fail, by action ID, for editing.
    pub const fn rejections_mut(&mut self) -> &mut BTreeMap<String, String> {
        &mut self.rejections
    }

    /// Keeps the Node of a present or future machine from being ready.
    pub fn break_node(&mut self, machine: &str) {
        self.broken_nodes.insert(machine.to_owned());
    }

    /// Marks a Secret as invalid.
    pub fn damage(&mut self, secret: &str, error: &str) {
        self.damaged.insert(secret.to_owned(), error.to_owned());
    }

    /// Marks an object name as taken by `holder`.
    pub fn take_name(&mut self, name: &str, holder: &str) {
        self.taken.insert(name.to_owned(), holder.to_owned());
    }

    /// Returns the last written status.
    pub fn status(&self) -> GuestClusterStatus {
        let status = self
            .cluster
            .as_ref()
            .and_then(|cluster| cluster.status.clone());
        status.unwrap_or_default()
    }

    /// Whether the condition `Ready` is true.
    pub fn is_ready(&self) -> bool {
        self.is_true(ConditionType::Ready)
    }

    /// Whether the condition `UpToDate` is true.
    pub fn is_up_to_date(&self) -> bool {
        self.is_true(ConditionType::UpToDate)
    }

    /// Whether a condition is true.
    pub fn is_true(&self, type_: ConditionType) -> bool {
        let status = self.cluster.iter().flat_map(|cluster| &cluster.status);
        let mut conditions = status.flat_map(|status| &status.conditions);
        conditions.any(|c| c.type_ == type_.as_str() && c.status == "True")
    }

    /// Returns `Kind name` for each of the cluster's objects.
    pub fn object_names(&self) -> Vec<String> {
        self.objects.names()
    }

    /// Returns the retained PVCs with their labels.
    pub const fn retained(&self) -> &BTreeMap<String, BTreeMap<String, String>> {
        &self.retained
    }

    /// Whether the operator had started to remove the machine that owns this disk.
    pub fn was_removed(&self, disk: &str) -> bool {
        self.invariants
            .removed()
            .any(|machine| disk.starts_with(&format!("{machine}-")))
    }

    /// Returns the machines that have a VMI.
    pub fn running(&self) -> Vec<String> {
        self.objects.vmis.keys().cloned().collect()
    }

    /// Returns the invariant violations so far.
    pub fn violations(&self) -> &[String] {
        self.invariants.violations()
    }

    /// Returns the event log, for debugging.
    pub fn log(&self) -> String {
        self.log.join("\n")
    }

    fn record(&mut self, message: impl AsRef<str>) {
        if !self.logging {
            return;
        }
        let seconds = self.now.duration_since(start()).as_secs();
        self.log.push(format!("{seconds:>5}s {}", message.as_ref()));
    }

    /// Moves the clock, and nothing else.
    pub fn skip(&mut self, time: SignedDuration) {
        self.now += time;
    }

    fn next_id(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }

    fn tick(&mut self) {
        self.now += TICK;
        self.run_bakes();
        self.run_kubevirt();
        self.run_machines();
        self.run_commands();
        self.run_controllers();
        self.check_revoked();
        self.check_servers();
        self.update_invariants();
    }
}
