//! Evicts machines for KubeVirt's `External` eviction strategy or a HostMaintenance.
//!
//! One joined machine per Cluster is evicted at a time. Workers are drained and restarted on
//! another host, as are etcd members with a stable IP if quorum holds. Members whose IP would
//! change, and machines with an ephemeral disk, cannot restart. They are reported as failed one at
//! a time, so that their controller drains and replaces them safely. The only etcd member is never
//! reported, because replacing it would lose all data.

mod checks;
pub(super) mod forced;
mod queue;

use guestcluster_external_apis::capk::KubevirtMachineStatus;
use guestcluster_external_apis::kubevirt::VirtualMachineInstance;
use guestcluster_planner::fleet::maintenance::EvictionStatus;
use guestcluster_planner::model::disruption::{DrainStep, drain_step};
use guestcluster_planner::model::observed::Probe;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::action::{Action, Plan};
use super::condition::{Severity, Verdict, find};
use super::host_capacity::{self, HostCapacity};
use super::observed::{Machine, Observed};
use super::quorum;
use crate::serve::observed::Target;
use EvictionState::{Blocked, InProgress, NeedsReplacement, Queued, Uncordoning};
pub(super) use checks::{HOST_LEFT, is_eviction_reported, needs_eviction, restart_blocker};
use checks::{JOIN_TIMEOUT, has_joined, live_migrates, within_join_timeout};

const DRAIN_POLL: SignedDuration = SignedDuration::from_secs(2);
const BLOCKED_POLL: SignedDuration = SignedDuration::from_secs(10);
const SHUTTING_DOWN: &str = "the VM is shutting down";

/// The progress of a machine's eviction, with a message.
pub(super) enum EvictionState {
    /// Waiting for other machines.
    Queued(String),
    /// Draining or shutting down.
    InProgress(String),
    /// Needs manual intervention.
    Blocked(String),
    /// Cannot restart on another host.
    NeedsReplacement(String),
    /// The eviction finished or was cancelled.
    Uncordoning,
}

/// Reasons of the [`HOST_LEFT`] condition, one per [`EvictionState`].
const QUEUED: &str = "WaitingForOthers";
const IN_PROGRESS: &str = "Leaving";
const BLOCKED: &str = "Staying";
const NEEDS_REPLACEMENT: &str = "ToBeReplaced";
const UNCORDONING: &str = "Returning";

impl EvictionState {
    pub(super) fn verdict(&self) -> Verdict {
        let (reason, severity, message) = match self {
            Queued(message) => (QUEUED, Severity::Info, message),
            InProgress(message) => (IN_PROGRESS, Severity::Info, message),
            Blocked(message) => (BLOCKED, Severity::Warning, message),
            NeedsReplacement(message) => (NEEDS_REPLACEMENT, Severity::Warning, message),
            Uncordoning => {
                let message = "uncordoning its Node";
                return Verdict::fails(UNCORDONING, Severity::Info, message);
            }
        };
        Verdict::fails(reason, severity, message.as_str())
    }
}

/// Reads the eviction progress from a status, for HostMaintenance.
pub fn eviction_status(status: &KubevirtMachineStatus) -> EvictionStatus {
    let Some(condition) = find(&status.conditions, HOST_LEFT) else {
        // A failed machine is never evicted.
        let failure = status.failure_message.clone();
        return failure.map_or(EvictionStatus::NotStarted, EvictionStatus::Blocked);
    };
    let text = |key: &str| condition[key].as_str().unwrap_or_default();
    let message = text("message").to_owned();
    match text("reason") {
        IN_PROGRESS | NEEDS_REPLACEMENT => EvictionStatus::Waiting(message),
        BLOCKED => EvictionStatus::Blocked(message),
        QUEUED => EvictionStatus::Queued(message),
        _ => EvictionStatus::NotStarted,
    }
}

/// Advances or finishes a machine's eviction, and returns its state if there is one.
pub(super) fn plan(
    observed: &Observed,
    machine: &Machine,
    vmi: &VirtualMachineInstance,
    now: Timestamp,
    plan: &mut Plan,
) -> Option<EvictionState> {
    if vmi.metadata.deletion_timestamp.is_some() {
        // Keep the Node cordoned during shutdown.
        return is_eviction_reported(machine).then(|| InProgress(SHUTTING_DOWN.to_owned()));
    }
    if !needs_eviction(observed, machine) {
        return finish(observed, machine, plan);
    }
    if live_migrates(machine, vmi) {
        return Some(Blocked(
            "the VM is set to live-migrate: run `kubectl drain` on its host".to_owned(),
        ));
    }
    if !has_joined(observed, machine, now) {
        return Some(wait_for_join(vmi, now, plan));
    }
    if let Some(blocker) = sole_member_blocker(observed, machine, now, plan) {
        return Some(blocker);
    }
    if let Some(blocker) = capacity_blocker(observed, machine, now, plan) {
        return Some(blocker);
    }
    if let Err(reason) = queue::check_is_next(observed, machine, now) {
        plan.requeue_at(now + BLOCKED_POLL);
        return Some(Queued(reason));
    }
    if let Some(reason) = restart_blocker(machine) {
        let host = machine.host().unwrap_or("(unknown)");
        return Some(NeedsReplacement(format!(
            "the VM must be replaced: evicted from host {host}, it would {reason}"
        )));
    }
    // Persist the condition before cordoning, or a cancellation could leave the Node cordoned.
    if !is_eviction_reported(machine) {
        return Some(InProgress("starting to drain its Node".to_owned()));
    }
    if let Some(message) = drain(observed, machine, now, plan) {
        return Some(InProgress(message));
    }
    if !plan.back_off(machine.refused.as_ref(), now) {
        plan.actions.push(Action::DeleteInstance(Target::of(vmi)));
    }
    Some(match &machine.refused {
        Some(refused) => Blocked(format!("cannot delete the VMI: {}", refused.why)),
        None => InProgress(SHUTTING_DOWN.to_owned()),
    })
}

/// Blocks the eviction if it could destroy the only etcd member.
fn sole_member_blocker(
    observed: &Observed,
    machine: &Machine,
    now: Timestamp,
    plan: &mut Plan,
) -> Option<EvictionState> {
    let is_only_member = match quorum::is_only_member(observed, machine) {
        Ok(is_only_member) => is_only_member,
        Err(reason) => {
            plan.requeue_at(now + BLOCKED_POLL);
            return Some(Queued(reason));
        }
    };
    let reason = restart_blocker(machine).filter(|_| is_only_member)?;
    Some(Blocked(format!(
        "the VM would {reason}, and no other etcd member is known to hold the data: do not delete \
         its Machine; roll out the KubeadmControlPlane with maxSurge 1 (`spec.rollout.after`) or \
         scale it to 3"
    )))
}

/// Blocks the eviction until another host is known to have capacity.
fn capacity_blocker(
    observed: &Observed,
    machine: &Machine,
    now: Timestamp,
    plan: &mut Plan,
) -> Option<EvictionState> {
    match host_capacity::check(observed, machine) {
        HostCapacity::Sufficient => None,
        HostCapacity::Pending => {
            plan.requeue_at(now + DRAIN_POLL);
            let reason = "waiting for the capacity analysis";
            Some(Queued(reason.to_owned()))
        }
        HostCapacity::Insufficient(reason) => {
            plan.requeue_at(now + BLOCKED_POLL);
            uncordon(observed, machine, plan);
            Some(Blocked(format!(
                "no other host can run the VM: {reason}; uncordon or add a host, or set \
                 capacityPolicy: Ignore"
            )))
        }
    }
}

/// A machine stopped before it joins never will, because cloud-init runs user-data only once.
fn wait_for_join(vmi: &VirtualMachineInstance, now: Timestamp, plan: &mut Plan) -> EvictionState {
    plan.requeue_at(now + BLOCKED_POLL);
    if within_join_timeout(vmi, now) {
        return Queued("waiting for the machine to join".to_owned());
    }
    Blocked(format!(
        "the machine did not join within {} minutes, and a restart would not help: delete its \
         Machine, or let a MachineHealthCheck remediate it",
        JOIN_TIMEOUT.as_mins()
    ))
}

/// Uncordons the Node after a finished or cancelled eviction. The condition stays until then.
fn finish(observed: &Observed, machine: &Machine, plan: &mut Plan) -> Option<EvictionState> {
    if matches!(observed.guest, Probe::Unreachable(_)) {
        return is_eviction_reported(machine).then_some(Uncordoning);
    }
    uncordon(observed, machine, plan).then_some(Uncordoning)
}

/// Uncordons the Node if we cordoned it, and returns whether we did.
fn uncordon(observed: &Observed, machine: &Machine, plan: &mut Plan) -> bool {
    let drained = observed.node(machine).filter(|n| n.drained_since.is_some());
    plan.actions.extend(drained.map(|node| Action::SetDrain {
        node: observed.node_name(machine).to_owned(),
        uid: node.uid.clone(),
        since: None,
    }));
    drained.is_some()
}

/// Drains the Node. Returns a progress message, or `None` when done. An unreachable guest never
/// counts as drained.
fn drain(
    observed: &Observed,
    machine: &Machine,
    now: Timestamp,
    plan: &mut Plan,
) -> Option<String> {
    let Probe::Known(guest) = &observed.guest else {
        plan.requeue_at(now + DRAIN_POLL);
        return Some("the guest API is unreachable".to_owned());
    };
    let (node, name) = (observed.node(machine)?, observed.node_name(machine));
    let owner = machine.owner.as_ref();
    let timeout = owner
        .and_then(|owner| owner.spec.deletion.node_drain_timeout_seconds)
        .filter(|seconds| *seconds > 0)
        .map(|seconds| SignedDuration::from_secs(seconds.into()));
    let message = match drain_step(node, guest.pods.get(name).map(Vec::as_slice), timeout, now) {
        DrainStep::NodeNotReady => return None,
        DrainStep::Cordon => {
            plan.actions.push(Action::SetDrain {
                node: name.to_owned(),
                uid: node.uid.clone(),
                since: Some(now),
            });
            return Some("cordoning its Node".to_owned());
        }
        DrainStep::PodsUnknown => Some("listing the Pods on its Node".to_owned()),
        DrainStep::Evict { pods, blocked, .. } => {
            if !pods.is_empty() {
                let node = name.to_owned();
                plan.actions.push(Action::Evict { node, pods });
            }
            let blocked = blocked.map(|errors| format!("drain blocked: {errors}"));
            blocked.or_else(|| Some("evicting Pods from its Node".to_owned()))
        }
        DrainStep::Done => None,
    };
    plan.requeue_at(now + DRAIN_POLL);
    message
}
