//! Plans the actions and status of a `HostMaintenance`.
//!
//! A maintenance only cordons its host and reports `Draining`. Each guest's `disruption` step then
//! moves its machines one at a time, as it does for `kubectl drain`.
//!
//! Invariants:
//! 1. The host is not cordoned until its machines are known to fit elsewhere, unless the capacity
//!    policy allows it.
//! 2. A maintenance uncordons only a host that it cordoned.
//! 3. A host is drained only when no guest launcher Pod remains on it, because two launchers would
//!    corrupt a shared disk.
//! 4. If several maintenances target one host, the oldest wins.

mod machines;
mod report;

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::host_maintenance::{
    CapacityPolicy, HostMaintenance, HostMaintenanceStatus, MaintenancePhase,
};
use guestcluster_api::labels;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::drains::Drains;
use crate::facts::machines::recorded;
use crate::model::n_plus_one::Feasibility;

pub use machines::{EvictionStatus, HostedMachine, eviction_status};

/// Requeue interval while the host is draining.
const DRAIN_POLL_INTERVAL: SignedDuration = SignedDuration::from_secs(5);
/// Requeue interval while capacity is insufficient or unknown.
const CAPACITY_RECHECK_INTERVAL: SignedDuration = SignedDuration::from_secs(10);
/// Requeue interval until the first N+1 result arrives.
const ANALYSIS_POLL_INTERVAL: SignedDuration = SignedDuration::from_secs(1);

/// The desired state of a HostMaintenance.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Request {
    /// Name of the object.
    pub name: String,
    /// `metadata.generation`.
    pub generation: i64,
    /// The host.
    pub host: String,
    /// Start no further evictions.
    pub paused: bool,
    /// How to treat machines that fit on no other host.
    pub policy: CapacityPolicy,
    /// When the drain should be complete.
    pub deadline: Option<Timestamp>,
    /// How long guests may hold the host.
    pub force_after: Option<SignedDuration>,
    /// The object is being deleted.
    pub deleting: bool,
    /// The object has the operator's finalizer.
    pub finalizer: bool,
}

impl From<&HostMaintenance> for Request {
    fn from(object: &HostMaintenance) -> Self {
        let (meta, spec) = (&object.metadata, &object.spec);
        let finalizers = meta.finalizers.as_deref().unwrap_or_default();
        Self {
            name: meta.name.clone().unwrap_or_default(),
            generation: meta.generation.unwrap_or_default(),
            host: spec.node_name.clone(),
            paused: spec.paused,
            policy: spec.capacity_policy,
            deadline: spec.deadline.as_ref().map(|time| time.0),
            force_after: spec
                .force_after_seconds
                .map(|seconds| SignedDuration::from_secs(seconds.into())),
            deleting: meta.deletion_timestamp.is_some(),
            finalizer: finalizers.iter().any(|name| name == labels::FINALIZER),
        }
    }
}

/// A snapshot of the host and its machines.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Observed {
    /// The host's Node, if it exists.
    pub node: Option<Node>,
    /// An older maintenance of the same host.
    pub before: Option<String>,
    /// Guest machines that are on the host, or were according to status.
    pub machines: Vec<HostedMachine>,
    /// Number of VMs on the host that belong to no guest cluster.
    pub foreign: usize,
    /// Whether the machines that this drain displaces fit elsewhere.
    pub feasibility: Feasibility,
}

/// The Node of the host.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Node {
    /// UID.
    pub uid: String,
    /// Cordoned.
    pub unschedulable: bool,
    /// The maintenance that cordoned it.
    pub cordoned_by: Option<String>,
}

/// A single change to make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Add the finalizer to the HostMaintenance.
    AddFinalizer,
    /// Remove the finalizer.
    RemoveFinalizer,
    /// Cordon the host and record this maintenance as the owner.
    Cordon {
        /// UID of the Node.
        uid: String,
    },
    /// Uncordon the host if this maintenance still owns the cordon.
    Uncordon {
        /// UID of the Node.
        uid: String,
    },
}

impl Action {
    /// Returns the action's name for logs and metrics.
    pub const fn kind(&self) -> &'static str {
        guestcluster_api::variant_name! { self =>
            AddFinalizer RemoveFinalizer Cordon Uncordon
        }
    }
}

/// The outcome of planning one reconcile.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// Actions, in order.
    pub actions: Vec<Action>,
    /// Status to write after the actions, if any.
    pub status: Option<HostMaintenanceStatus>,
    /// When to requeue.
    pub requeue_at: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    HostNotFound,
    /// The named maintenance owns the host.
    Taken(String),
    Paused,
    /// Some machines fit on no other host.
    InsufficientCapacity(String),
    CapacityUnknown,
    /// Draining or drained, with any capacity warning from the start.
    Draining(Option<String>),
}

/// Returns the hosts under active maintenance, with their capacity policies.
pub fn draining_hosts<'a>(
    all: impl Iterator<Item = &'a HostMaintenance>,
) -> BTreeMap<String, CapacityPolicy> {
    let is_draining = |maintenance: &&HostMaintenance| {
        let phase = maintenance.status.as_ref().and_then(|status| status.phase);
        let is_active =
            maintenance.metadata.deletion_timestamp.is_none() && !maintenance.spec.paused;
        let phases = [MaintenancePhase::Draining, MaintenancePhase::Done].map(Some);
        is_active && phases.contains(&phase)
    };
    all.filter(is_draining)
        .map(|maintenance| {
            (
                maintenance.spec.node_name.clone(),
                maintenance.spec.capacity_policy,
            )
        })
        .collect()
}

/// Returns the draining hosts whose `forceAfterSeconds` has elapsed.
pub fn forced_hosts<'a>(all: impl Iterator<Item = &'a HostMaintenance>) -> BTreeSet<String> {
    // An edit may have extended or removed the limit.
    let is_forced = |m: &&HostMaintenance| {
        let status = m.status.as_ref();
        status.is_some_and(|s| s.forced && s.observed_generation == m.metadata.generation)
    };
    draining_hosts(all.filter(is_forced)).into_keys().collect()
}

/// Returns the drains that these maintenances run or request, without volumes.
pub fn drains<'a>(all: impl Iterator<Item = &'a HostMaintenance>) -> Drains {
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|m| (&m.metadata.creation_timestamp, &m.metadata.name));
    let (mut drains, mut hosts) = (Drains::default(), BTreeSet::new());
    for maintenance in all {
        let (spec, host) = (&maintenance.spec, &maintenance.spec.node_name);
        if !hosts.insert(host) || maintenance.metadata.deletion_timestamp.is_some() {
            continue;
        }
        // A paused drain keeps its capacity, because it resumes without a new check.
        if let Some(status) = maintenance.status.as_ref().filter(|s| records_start(s)) {
            let names = status
                .machines
                .iter()
                .map(|m| format!("{}/{}", m.namespace, m.name));
            drains.evicted.extend(names);
            drains.started.insert(host.clone());
        } else if !spec.paused {
            drains.requested.push((host.clone(), spec.capacity_policy));
        }
    }
    drains
}

/// Returns whether a guest has or had a machine on the maintenance's host.
pub fn affects_guest(
    maintenance: &HostMaintenance,
    namespace: &str,
    name: &str,
    status: Option<&guestcluster_api::status::GuestClusterStatus>,
) -> bool {
    let listed = maintenance.status.iter().flat_map(|s| &s.machines);
    let mut listed = listed.filter(|m| m.namespace == namespace && m.guest == name);
    let host = Some(&maintenance.spec.node_name);
    let mut machines = status.into_iter().flat_map(recorded);
    listed.next().is_some() || machines.any(|machine| machine.host.as_ref() == host)
}

/// Plans the next reconcile of a maintenance.
pub fn plan(
    request: &Request,
    observed: &Observed,
    previous: &HostMaintenanceStatus,
    now: Timestamp,
) -> Plan {
    if request.deleting {
        return finalize(request, observed);
    }
    if !request.finalizer {
        return Plan {
            actions: vec![Action::AddFinalizer],
            status: None,
            requeue_at: None,
        };
    }
    let stage = stage(request, observed, previous);
    let listed = match stage {
        Stage::Draining(_) => true,
        Stage::Paused => has_started(request, observed, previous),
        Stage::HostNotFound
        | Stage::Taken(_)
        | Stage::InsufficientCapacity(_)
        | Stage::CapacityUnknown => false,
    };
    let machines = if listed {
        machines::states(&observed.machines, &request.host)
    } else {
        Vec::new()
    };
    let facts = report::Facts {
        request,
        observed,
        stage: &stage,
        machines: &machines,
        now,
    };
    let status = report::status(&facts, previous);
    let requeue = match (&stage, status.phase) {
        (Stage::CapacityUnknown, _) if observed.feasibility == Feasibility::NotAnalyzed => {
            Some(now + ANALYSIS_POLL_INTERVAL)
        }
        (Stage::InsufficientCapacity(_) | Stage::CapacityUnknown, _) => {
            Some(now + CAPACITY_RECHECK_INTERVAL)
        }
        (Stage::Draining(_), Some(MaintenancePhase::Draining)) => Some(now + DRAIN_POLL_INTERVAL),
        _ => None,
    };
    let deadline = request.deadline.filter(|deadline| *deadline > now);
    Plan {
        actions: cordon(request, observed, &stage).into_iter().collect(),
        status: Some(status),
        requeue_at: requeue.into_iter().chain(deadline).min(),
    }
}

/// Restores the host. Guests cancel their evictions once they see that the maintenance is gone.
fn finalize(request: &Request, observed: &Observed) -> Plan {
    let ours = |node: &&Node| node.cordoned_by.as_ref() == Some(&request.name);
    let uncordon = observed
        .node
        .as_ref()
        .filter(ours)
        .map(|node| Action::Uncordon {
            uid: node.uid.clone(),
        });
    let finalizer = request.finalizer.then_some(Action::RemoveFinalizer);
    Plan {
        actions: uncordon.into_iter().chain(finalizer).collect(),
        status: None,
        requeue_at: None,
    }
}

fn stage(request: &Request, observed: &Observed, previous: &HostMaintenanceStatus) -> Stage {
    if observed.node.is_none() {
        return Stage::HostNotFound;
    }
    if let Some(other) = &observed.before {
        return Stage::Taken(other.clone());
    }
    if request.paused {
        return Stage::Paused;
    }
    // Once the drain has started, capacity is checked per machine instead.
    if has_started(request, observed, previous) {
        return Stage::Draining(None);
    }
    match (request.policy, &observed.feasibility) {
        (CapacityPolicy::Ignore, _)
        | (_, Feasibility::Fits)
        | (CapacityPolicy::Warn, Feasibility::Inconclusive) => Stage::Draining(None),
        (CapacityPolicy::Warn, shortfall @ Feasibility::Short { .. }) => {
            Stage::Draining(report::shortage(shortfall))
        }
        (CapacityPolicy::Enforce, shortfall @ Feasibility::Short { .. }) => {
            Stage::InsufficientCapacity(report::shortage(shortfall).unwrap_or_default())
        }
        (CapacityPolicy::Enforce, Feasibility::Inconclusive)
        | (CapacityPolicy::Enforce | CapacityPolicy::Warn, Feasibility::NotAnalyzed) => {
            Stage::CapacityUnknown
        }
    }
}

/// Returns whether status or the cordon shows that the drain has started.
fn has_started(request: &Request, observed: &Observed, previous: &HostMaintenanceStatus) -> bool {
    let cordoned_by = observed.node.as_ref().and_then(|n| n.cordoned_by.as_ref());
    records_start(previous) || cordoned_by == Some(&request.name)
}

fn records_start(status: &HostMaintenanceStatus) -> bool {
    let phases = [MaintenancePhase::Draining, MaintenancePhase::Done].map(Some);
    phases.contains(&status.phase) || !status.machines.is_empty()
}

/// Keeps a draining host cordoned. A manual cordon is left alone, and one from a finished
/// maintenance is taken over.
fn cordon(request: &Request, observed: &Observed, stage: &Stage) -> Option<Action> {
    let node = observed.node.as_ref()?;
    let owner = node.cordoned_by.as_ref();
    let is_cordoned = node.unschedulable && owner.is_none_or(|name| *name == request.name);
    let is_draining = matches!(stage, Stage::Draining(_));
    (is_draining && !is_cordoned).then(|| Action::Cordon {
        uid: node.uid.clone(),
    })
}
