//! Facts derived from a snapshot, once, before the steps run.
//!
//! This layer is read-only: it plans no actions.

pub(crate) mod availability;
pub mod backends;
pub mod backup;
pub(crate) mod baking;
pub(crate) mod blockers;
pub(crate) mod capacity;
pub mod drift;
pub mod endpoint;
pub(crate) mod etcd;
pub(crate) mod eviction;
pub(crate) mod images;
pub mod inventory;
pub(crate) mod kept_address;
pub(crate) mod local_volumes;
pub mod machines;
pub(crate) mod migration;
pub mod mode;
pub mod n_plus_one;
pub(crate) mod networks;
pub(crate) mod newer_settings;
pub mod node_update;
pub(crate) mod ordinals;
pub mod preflight;
pub(crate) mod priority;
pub mod probes;
pub(crate) mod quorum;
pub(crate) mod quota;
pub(crate) mod removal;
pub(crate) mod restore;
pub(crate) mod revision;
pub(crate) mod rollout;
pub(crate) mod rotation;
pub(crate) mod scheduling;
pub(crate) mod sidecar;
pub(crate) mod silence;
pub(crate) mod spread;
pub(crate) mod stand_in;
pub(crate) mod standby;
pub mod steps;
pub(crate) mod verdict;
pub(crate) mod window;

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::names;
use guestcluster_api::operations::{Activity, Mode, Signals};
use guestcluster_api::status::GuestClusterStatus;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::manifests;
use crate::model::action::Blocker;
use crate::model::desired::{Desired, Pool};
use crate::model::keys::Keys;
use crate::model::observed::{Guest, Migration, Observed, Progress};
use crate::model::site::eviction::Eviction;
use machines::MachineView;
use ordinals::Ordinals;

/// Input shared by all steps.
pub(crate) struct Context<'a> {
    pub(crate) desired: &'a Desired,
    pub(crate) observed: &'a Observed,
    /// `observed` including the machines that a restore hides.
    pub(crate) unfiltered: &'a Observed,
    pub(crate) previous: &'a GuestClusterStatus,
    pub(crate) now: Timestamp,
    pub(crate) machines: BTreeMap<String, MachineView<'a>>,
    /// Whether `kubeadm init` has completed. From then on, machines only join.
    pub(crate) initialised: bool,
    /// What the mode is derived from.
    pub(crate) signals: Signals,
    /// The API endpoint in use, once known.
    pub(crate) endpoint: Option<(String, u16)>,
    /// The generations of CAs and keys in use.
    pub(crate) keys: Keys,
    pub(crate) preflight_error: Option<preflight::PreflightIssue>,
    /// The lowest control-plane version, while it is below `spec.version`.
    pub(crate) old_control_plane_version: Option<&'a str>,
    /// `spec.rolloutAfter` waits for a fresh image. Repairs use the old one meanwhile.
    pub(crate) awaits_fresh_image: bool,
    /// Why no machine can be created, by pool.
    pub(crate) creation_blockers: BTreeMap<String, Blocker>,
    /// Why a machine must be replaced, by machine.
    pub(crate) outdated: BTreeMap<String, rollout::Cause>,
    /// What waits for the maintenance window.
    pub(crate) deferred: window::Deferred,
    /// Machines that wait for a place in a rollout, by name.
    pub(crate) standbys: BTreeMap<String, standby::Standby>,
    /// Workers that a stand-in covers for, or is about to.
    pub(crate) awaited: BTreeSet<String>,
    /// What evicts a machine, apart from HostMaintenances.
    evictions: BTreeMap<&'a str, Eviction>,
    template_hashes: BTreeMap<String, BTreeSet<String>>,
    rollouts: BTreeMap<String, rollout::Target>,
}

impl<'a> Context<'a> {
    pub(crate) fn new(
        desired: &'a Desired,
        observed: &'a Observed,
        previous: &'a GuestClusterStatus,
        now: Timestamp,
    ) -> Self {
        let machines = machines::machines(desired, observed, previous, now);
        let mut context = Self {
            desired,
            unfiltered: observed,
            observed,
            previous,
            now,
            initialised: initialised(previous, &machines),
            signals: mode::signals(desired, observed, previous, &machines),
            endpoint: endpoint::in_use(desired, observed, previous, &machines),
            preflight_error: preflight::error_in_force(desired, observed, previous),
            template_hashes: by_pool(desired, |pool| {
                Some(manifests::template_hashes(desired, pool))
            }),
            evictions: (observed.vmis.iter())
                .filter_map(|(name, vmi)| Some((&**name, eviction::of_vmi(&observed.infra, vmi)?)))
                .collect(),
            keys: rotation::keys(desired, observed),
            machines,
            old_control_plane_version: None,
            awaits_fresh_image: baking::awaits_fresh_image(desired, now),
            creation_blockers: BTreeMap::new(),
            outdated: BTreeMap::new(),
            deferred: window::Deferred::default(),
            standbys: BTreeMap::new(),
            awaited: BTreeSet::new(),
            rollouts: BTreeMap::new(),
        };
        // Each of these may read only the facts above it.
        context.old_control_plane_version = rollout::old_control_plane_version(&context);
        context.creation_blockers = by_pool(desired, |pool| blockers::creation(&context, pool));
        context.outdated = rollout::outdated_machines(&context);
        window::defer(&mut context);
        context.awaited = stand_in::awaited(&context);
        context.standbys = standby::machines(&context);
        context.rollouts = by_pool(desired, |pool| Some(rollout::target(&context, pool)));
        context
    }

    /// Assumes that everything a new machine waits for, such as its image or the end of a pause,
    /// has arrived.
    pub(crate) fn without_creation_blockers(mut self) -> Self {
        self.creation_blockers.clear();
        if std::mem::take(&mut self.awaits_fresh_image) {
            self.outdated = rollout::outdated_machines(&self);
            self.standbys = standby::machines(&self);
        }
        self.signals = Signals::default();
        self.rollouts = by_pool(self.desired, |pool| Some(rollout::target(&self, pool)));
        self
    }

    pub(crate) const fn images(&self) -> images::Images<'a> {
        images::Images {
            desired: self.desired,
            observed: self.observed,
            initialised: self.initialised,
            now: self.now,
        }
    }

    pub(crate) fn mode(&self) -> Mode {
        self.signals.mode()
    }

    pub(crate) fn runs(&self, activity: Activity) -> bool {
        self.signals.hold(activity).is_none()
    }

    pub(crate) fn is_current_hash(&self, pool: &str, hash: &str) -> bool {
        self.template_hashes
            .get(pool)
            .is_some_and(|current| current.contains(hash))
    }

    /// Returns the rollout state of one of the desired pools.
    pub(crate) fn rollout(&self, pool: &Pool) -> &rollout::Target {
        &self.rollouts[&pool.name]
    }

    pub(crate) fn is_outdated(&self, machine: &MachineView<'_>) -> bool {
        self.outdated.contains_key(&machine.name)
    }

    pub(crate) fn is_deferred(&self, machine: &MachineView<'_>) -> bool {
        self.deferred.machines.contains_key(&machine.name)
    }

    /// Returns whether the machine's VM has the current template hash, if that is known.
    pub(crate) fn matches_template(&self, machine: &MachineView<'_>) -> Option<bool> {
        let current = self.template_hashes.get(&machine.pool)?;
        Some(current.contains(machine.vm?.template_hash.as_ref()?))
    }

    /// Returns whether the state of the cluster allows replacing machines.
    pub(crate) const fn may_replace(&self) -> bool {
        !self.observed.quorum_lost && self.preflight_error.is_none()
    }

    pub(crate) fn initialised_guest(&self) -> Option<&'a Guest> {
        self.observed.guest.known().filter(|_| self.initialised)
    }

    /// Returns the machines of a pool that are not being removed.
    pub(crate) fn active_machines(&self, pool: &str) -> Vec<&MachineView<'a>> {
        let is_active = |m: &&MachineView<'_>| m.pool == pool && !m.is_leaving();
        self.machines.values().filter(is_active).collect()
    }

    /// Returns the machines that count towards a pool's replicas and surge.
    pub(crate) fn members(&self, pool: &str) -> Vec<&MachineView<'a>> {
        let mut machines = self.active_machines(pool);
        machines
            .retain(|m| !self.standbys.contains_key(&m.name) && !self.awaited.contains(&m.name));
        machines
    }

    /// Returns the operator's migration from the machine's current launcher Pod.
    pub(crate) fn migration(&self, machine: &MachineView<'_>) -> Option<&'a Migration> {
        let pod = machine.live_vmi()?.launcher.as_ref()?;
        let name = manifests::migration_name(&machine.name, &pod.meta.uid);
        self.observed.migrations.get(&name)
    }

    pub(crate) fn is_migrating(&self, machine: &MachineView<'_>) -> bool {
        self.migration(machine).map(|migration| migration.progress) == Some(Progress::Running)
    }

    /// Returns whether the machine's migration has no target yet.
    pub(crate) fn is_queued(&self, machine: &MachineView<'_>) -> bool {
        self.migration(machine)
            .is_some_and(|migration| migration.is_queued)
    }

    pub(crate) fn in_seconds(&self, seconds: i64) -> Timestamp {
        self.now + SignedDuration::from_secs(seconds)
    }

    pub(crate) fn ordinals(&self) -> Ordinals<'_> {
        Ordinals {
            cluster: &self.desired.identity.name,
            observed: self.observed,
            previous: self.previous,
            machines: &self.machines,
        }
    }
}

fn by_pool<T>(desired: &Desired, derive: impl Fn(&Pool) -> Option<T>) -> BTreeMap<String, T> {
    let entry = |pool: &Pool| Some((pool.name.clone(), derive(pool)?));
    desired.pools.iter().filter_map(entry).collect()
}

/// Returns whether status or a joined control-plane machine shows that `kubeadm init` completed.
pub(crate) fn initialised(
    previous: &GuestClusterStatus,
    machines: &BTreeMap<String, MachineView<'_>>,
) -> bool {
    let has_joined = |m: &MachineView<'_>| {
        m.pool == names::CONTROL_PLANE_POOL && (m.has_joined() || m.is_bootstrapped())
    };
    previous.initialised || machines.values().any(has_joined)
}

/// Returns a pool's drain timeout. For a removed pool, that is the one recorded in status.
pub(crate) fn drain_timeout(
    desired: &Desired,
    previous: &GuestClusterStatus,
    pool: &str,
) -> Option<SignedDuration> {
    if let Some(pool) = desired.pool(pool) {
        return pool.drain_timeout;
    }
    let recorded = previous.workers.iter().find(|status| status.name == pool)?;
    let seconds = recorded.drain_timeout_seconds;
    (seconds > 0).then(|| SignedDuration::from_secs(seconds.into()))
}

pub(crate) fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
