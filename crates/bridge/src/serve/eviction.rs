//! Evicts machines for KubeVirt's `External` eviction strategy or a HostMaintenance.
//!
//! One joined machine per Cluster is evicted at a time. Workers are drained and restarted on
//! another host, as are etcd members with a stable IP if quorum holds. Members whose IP would
//! change, and machines with an ephemeral disk, cannot restart. They are reported as failed one at
//! a time, so that their controller drains and replaces them safely. The only etcd member is never
//! reported, because replacing it would lose all data.

mod queue;

use guestcluster_foreign::capk::KubevirtMachineStatus;
use guestcluster_foreign::kubevirt::VirtualMachineInstance;
use guestcluster_planner::maintenance::EvictionStatus;
use guestcluster_planner::observed::{GuestNode, GuestPod, Probe};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::action::{Action, Plan, Target};
use super::condition::{Severity, Verdict, find};
use super::host_capacity::{self, HostCapacity};
use super::machine::is_backing_off;
use super::observed::{Infra, Machine, Observed};
use super::readiness::{fails_only_our_probe, is_ready, is_started, was_ready};
use super::{address, diagnosis, disk, quorum, secret};

const DRAIN_POLL: SignedDuration = SignedDuration::from_secs(2);
const BLOCKED_POLL: SignedDuration = SignedDuration::from_secs(10);
/// Cluster API's default for a MachineHealthCheck's `nodeStartupTimeoutSeconds`.
const JOIN_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);
/// Run strategies under which KubeVirt does not recreate a deleted VMI.
const NO_RESTART_STRATEGIES: [&str; 3] = ["RerunOnFailure", "Manual", "Halted"];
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

/// Condition type that reports the eviction.
pub(super) const HOST_LEFT: &str = "HostLeft";
/// Condition reasons, one per [`EvictionState`].
const QUEUED: &str = "WaitingForOthers";
const IN_PROGRESS: &str = "Leaving";
const BLOCKED: &str = "Staying";
const NEEDS_REPLACEMENT: &str = "ToBeReplaced";
const UNCORDONING: &str = "Returning";

impl EvictionState {
    pub(super) fn verdict(&self) -> Verdict {
        let (reason, severity, message) = match self {
            Self::Queued(message) => (QUEUED, Severity::Info, message),
            Self::InProgress(message) => (IN_PROGRESS, Severity::Info, message),
            Self::Blocked(message) => (BLOCKED, Severity::Warning, message),
            Self::NeedsReplacement(message) => (NEEDS_REPLACEMENT, Severity::Warning, message),
            Self::Uncordoning => {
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
        return failure.map_or(EvictionStatus::Nothing, EvictionStatus::Stays);
    };
    let text = |key: &str| condition[key].as_str().unwrap_or_default();
    let message = text("message").to_owned();
    match text("reason") {
        IN_PROGRESS | NEEDS_REPLACEMENT => EvictionStatus::Waits(message),
        BLOCKED => EvictionStatus::Stays(message),
        QUEUED => EvictionStatus::Queued(message),
        _ => EvictionStatus::Nothing,
    }
}

/// Advances or finishes a machine's eviction, and returns its state if there is one.
pub(super) fn plan(
    observed: &Observed,
    (machine, vmi, node): (&Machine, &VirtualMachineInstance, Option<&GuestNode>),
    now: Timestamp,
    plan: &mut Plan,
) -> Option<EvictionState> {
    if vmi.metadata.deletion_timestamp.is_some() {
        // Keep the Node cordoned during shutdown.
        return is_eviction_reported(machine)
            .then(|| EvictionState::InProgress(SHUTTING_DOWN.to_owned()));
    }
    if !needs_eviction(observed, machine) {
        return finish(observed, (machine, node), plan);
    }
    if live_migrates(machine, vmi) {
        return Some(EvictionState::Blocked(
            "the VM is set to live-migrate: run `kubectl drain` on its host to start the migration"
                .to_owned(),
        ));
    }
    if !has_joined(observed, machine, now) {
        return Some(wait_for_join(vmi, now, plan));
    }
    if let Some(blocker) = sole_member_blocker(observed, machine, now, plan) {
        return Some(blocker);
    }
    if let Some(blocker) = capacity_blocker(observed, (machine, node), now, plan) {
        return Some(blocker);
    }
    if let Err(reason) = queue::check_is_next(observed, machine, now) {
        plan.requeue_at(now + BLOCKED_POLL);
        return Some(EvictionState::Queued(reason));
    }
    if let Some(reason) = restart_blocker(machine) {
        let host = host(vmi).unwrap_or("(unknown)");
        return Some(EvictionState::NeedsReplacement(format!(
            "the VM must be replaced: evicted from host {host}, it would {reason}"
        )));
    }
    // Persist the condition before cordoning, or a cancellation could leave the Node cordoned.
    if !is_eviction_reported(machine) {
        return Some(EvictionState::InProgress(
            "starting to drain its Node".to_owned(),
        ));
    }
    if let Some(message) = drain(observed, (machine, node), now, plan) {
        return Some(EvictionState::InProgress(message));
    }
    if !is_backing_off(machine.refused.as_ref(), now, plan) {
        plan.actions.push(Action::DeleteInstance(Target::of(vmi)));
    }
    Some(
        delete_blocker(machine)
            .unwrap_or_else(|| EvictionState::InProgress(SHUTTING_DOWN.to_owned())),
    )
}

fn delete_blocker(machine: &Machine) -> Option<EvictionState> {
    let refused = machine.refused.as_ref()?;
    let reason = format!("cannot delete the VMI: {}", refused.why);
    Some(EvictionState::Blocked(reason))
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
            return Some(EvictionState::Queued(reason));
        }
    };
    let reason = restart_blocker(machine).filter(|_| is_only_member)?;
    Some(EvictionState::Blocked(format!(
        "the VM would {reason}, and no other etcd member is known to hold the data: do not delete \
         its Machine; roll out the KubeadmControlPlane with maxSurge 1 (`spec.rollout.after`) or \
         scale it to 3"
    )))
}

/// Blocks the eviction until another host is known to have capacity.
fn capacity_blocker(
    observed: &Observed,
    (machine, node): (&Machine, Option<&GuestNode>),
    now: Timestamp,
    plan: &mut Plan,
) -> Option<EvictionState> {
    match host_capacity::check(observed, machine) {
        HostCapacity::Sufficient => None,
        HostCapacity::Pending => {
            plan.requeue_at(now + DRAIN_POLL);
            let reason = "waiting for the capacity analysis";
            Some(EvictionState::Queued(reason.to_owned()))
        }
        HostCapacity::Insufficient(reason) => {
            plan.requeue_at(now + BLOCKED_POLL);
            uncordon(observed, (machine, node), plan);
            Some(EvictionState::Blocked(format!(
                "no other host can run the VM: {reason}; uncordon or add a host, or set \
                 capacityPolicy: Ignore"
            )))
        }
    }
}

/// Returns whether the first boot is over. The provider ID is not enough: without a bootstrap check
/// it is set immediately, and a Node registers before kubeadm finishes.
///
/// A Node that was never seen may exist under an unknown name, with Pods that would not be evicted.
/// A deleted Node has no Pods left.
fn has_joined(observed: &Observed, machine: &Machine, now: Timestamp) -> bool {
    let joined = secret::recorded_join(machine).map(|join| join.vmi);
    let is_booting = machine.instance.as_ref().is_some_and(|vmi| {
        let uid = vmi.metadata.uid.as_deref();
        let is_first = joined.is_none_or(|joined| Some(joined) == uid);
        is_first && within_join_timeout(vmi, now)
    });
    let node = observed.node(machine);
    let was_seen = node.is_some() || joined.is_some() || machine.node_ref().is_some();
    let is_up = node.is_some_and(|node| node.ready);
    let is_known = was_seen || observed.guest.known().is_none();
    machine.object.spec.provider_id.is_some() && is_known && (is_up || !is_booting)
}

fn within_join_timeout(vmi: &VirtualMachineInstance, now: Timestamp) -> bool {
    let created = vmi.metadata.creation_timestamp.as_ref();
    created.is_none_or(|created| now.duration_since(created.0) < JOIN_TIMEOUT)
}

/// A machine stopped before it joins never will, because cloud-init runs user-data only once.
fn wait_for_join(vmi: &VirtualMachineInstance, now: Timestamp, plan: &mut Plan) -> EvictionState {
    plan.requeue_at(now + BLOCKED_POLL);
    if within_join_timeout(vmi, now) {
        return EvictionState::Queued("waiting for the machine to join".to_owned());
    }
    EvictionState::Blocked(format!(
        "the machine did not join within {} minutes, and a restart would not help: delete its \
         Machine, or let a MachineHealthCheck remediate it",
        JOIN_TIMEOUT.as_mins()
    ))
}

/// Uncordons the Node after a finished or cancelled eviction. The condition stays until that is
/// done.
fn finish(
    observed: &Observed,
    (machine, node): (&Machine, Option<&GuestNode>),
    plan: &mut Plan,
) -> Option<EvictionState> {
    let Some(node) = node else {
        let is_unknown = matches!(observed.guest, Probe::Unreachable(_));
        return (is_unknown && is_eviction_reported(machine)).then_some(EvictionState::Uncordoning);
    };
    uncordon(observed, (machine, Some(node)), plan).then_some(EvictionState::Uncordoning)
}

/// Uncordons the Node if we cordoned it, and returns whether we did.
fn uncordon(
    observed: &Observed,
    (machine, node): (&Machine, Option<&GuestNode>),
    plan: &mut Plan,
) -> bool {
    let drained = node.filter(|node| node.drained_since.is_some());
    plan.actions.extend(drained.map(|node| Action::SetDrain {
        node: observed.node_name(machine).to_owned(),
        uid: node.uid.clone(),
        since: None,
    }));
    drained.is_some()
}

pub(super) fn is_eviction_reported(machine: &Machine) -> bool {
    let status = machine.object.status.as_ref();
    status.is_some_and(|status| find(&status.conditions, HOST_LEFT).is_some())
}

/// Returns whether an eviction is requested and the VMI is not yet terminating.
pub(super) fn needs_eviction(observed: &Observed, machine: &Machine) -> bool {
    let Some(vmi) = &machine.instance else {
        return false;
    };
    let in_maintenance = machine.place == Infra::Here
        && host(vmi).is_some_and(|host| observed.emptied.contains_key(host));
    let is_live = vmi.metadata.deletion_timestamp.is_none();
    is_live && (is_evicted(machine, vmi) || in_maintenance)
}

/// Returns whether KubeVirt has delegated an eviction to us.
pub(super) fn is_evicted(machine: &Machine, vmi: &VirtualMachineInstance) -> bool {
    let marked = vmi.status.as_ref();
    let marked = marked.and_then(|status| status.evacuation_node_name.as_deref());
    // `evacuationNodeName` stays set after a migration.
    marked.is_some() && marked == host(vmi) && strategy(machine) == Some("External")
}

pub(super) fn host(vmi: &VirtualMachineInstance) -> Option<&str> {
    vmi.status.as_ref()?.node_name.as_deref()
}

/// Only the VMI shows KubeVirt's cluster-wide default.
fn strategy(machine: &Machine) -> Option<&str> {
    let effective = machine.instance.as_ref()?.spec.eviction_strategy.as_deref();
    let spec = &machine.object.spec.virtual_machine_template.spec;
    effective.or_else(|| spec.pointer("/template/spec/evictionStrategy")?.as_str())
}

/// Returns whether KubeVirt handles evictions of this VMI by live migration.
fn live_migrates(machine: &Machine, vmi: &VirtualMachineInstance) -> bool {
    let wants_migration =
        strategy(machine).is_some_and(|strategy| strategy.starts_with("LiveMigrate"));
    wants_migration && diagnosis::migratable(vmi).fault.is_none()
}

/// Returns whether the machine is running and ready. A failed machine counts until it is replaced.
fn is_available(observed: &Observed, machine: &Machine) -> bool {
    let is_live = |vmi: &&VirtualMachineInstance| vmi.metadata.deletion_timestamp.is_none();
    let live = machine.instance.as_ref().filter(is_live);
    let is_running = |vmi| {
        let uses_other_port =
            fails_only_our_probe(machine, vmi) && quorum::is_listed(observed, machine);
        is_started(machine, vmi) && (is_ready(vmi) || uses_other_port)
    };
    (was_ready(machine) || has_failed(machine)) && live.is_some_and(is_running)
}

/// Returns whether the stored status reports a terminal failure.
pub(super) fn has_failed(machine: &Machine) -> bool {
    let status = machine.object.status.as_ref();
    status.is_some_and(|status| status.failure_message.is_some())
}

/// Returns why the machine would not survive a restart, if so.
fn restart_blocker(machine: &Machine) -> Option<&'static str> {
    if disk::is_ephemeral(machine) {
        return Some("restart with an empty disk and an expired token");
    }
    let vm = machine.vm.as_ref();
    let strategy = vm.and_then(|vm| vm.spec.run_strategy.as_deref());
    if strategy.is_some_and(|strategy| NO_RESTART_STRATEGIES.contains(&strategy)) {
        return Some("stay stopped because its runStrategy is not Always");
    }
    address::changes_on_restart(machine)
        .then_some("restart with another address, which breaks its etcd member")
}

/// KubeadmControlPlane replaces the last member with an empty etcd.
fn risks_etcd_data(observed: &Observed, machine: &Machine) -> bool {
    restart_blocker(machine).is_some() && quorum::is_only_member(observed, machine) != Ok(false)
}

/// Drains the Node. Returns a progress message, or `None` when done. An unreachable guest never
/// counts as drained.
fn drain(
    observed: &Observed,
    (machine, node): (&Machine, Option<&GuestNode>),
    now: Timestamp,
    plan: &mut Plan,
) -> Option<String> {
    let Probe::Known(guest) = &observed.guest else {
        plan.requeue_at(now + DRAIN_POLL);
        return Some("the guest API is unreachable".to_owned());
    };
    // A kubelet that is silent or gone ends no Pod, and the guest moves them by itself.
    let node = node.filter(|node| node.ready)?;
    let name = observed.node_name(machine);
    let Some(since) = node.drained_since.filter(|_| node.unschedulable) else {
        plan.actions.push(Action::SetDrain {
            node: name.to_owned(),
            uid: node.uid.clone(),
            since: Some(now),
        });
        return Some("cordoning its Node".to_owned());
    };
    plan.requeue_at(now + DRAIN_POLL);
    let Some(pods) = guest.pods.get(name) else {
        return Some("listing the Pods on its Node".to_owned());
    };
    let limit = machine
        .owner
        .as_ref()
        .and_then(|o| o.spec.deletion.node_drain_timeout_seconds);
    let limit = limit
        .filter(|seconds| *seconds > 0)
        .map(|s| SignedDuration::from_secs(s.into()));
    if pods.is_empty() || limit.is_some_and(|limit| now.duration_since(since) >= limit) {
        return None;
    }
    let due = |pod: &&GuestPod| !pod.deleting && pod.due;
    let due: Vec<_> = pods.iter().filter(due).cloned().collect();
    if !due.is_empty() {
        plan.actions.push(Action::Evict {
            node: name.to_owned(),
            pods: due,
        });
    }
    let blocker =
        GuestPod::eviction_errors(pods).map(|blocker| format!("drain blocked: {blocker}"));
    Some(blocker.unwrap_or_else(|| "evicting Pods from its Node".to_owned()))
}
