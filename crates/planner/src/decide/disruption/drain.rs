//! Drains a guest Node before its machine stops.

use guestcluster_api::Reason;
use k8s_openapi::jiff::SignedDuration;

use super::sequence::Wait;
use crate::action::Action;
use crate::decide::{Context, PlanBuilder};
use crate::disruption::DisruptionReason;
use crate::machines::MachineView;
use crate::observed::GuestPod;
use crate::time::after;

/// Drain timeout for a machine that is being remediated.
const REMEDIATION_DRAIN_TIMEOUT: SignedDuration = SignedDuration::from_secs(5);

/// Cordons the Node and evicts its Pods, until none is left or the drain times out.
pub(super) fn step(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    (machine, reason): (&MachineView<'_>, DisruptionReason),
) -> Result<(), Wait> {
    let Some(guest) = context.observed.guest.known() else {
        return Err(Wait::For("the guest does not answer".to_owned()));
    };
    // A kubelet that is silent or gone ends no Pod, and the guest moves them by itself.
    let Some(node) = machine.node.filter(|node| node.ready && !machine.is_lost()) else {
        return Ok(());
    };
    let Some(since) = node.drained_since.filter(|_| node.unschedulable) else {
        plan.push(Action::SetDrain {
            node: machine.name.clone(),
            uid: node.uid.clone(),
            since: Some(context.now),
        });
        return Err(Wait::Acting);
    };
    let Some(pods) = guest.pods.get(&machine.name) else {
        return Err(Wait::For("its Pods are not known yet".to_owned()));
    };
    let end = timeout(context, machine, reason).map(|timeout| after(since, timeout));
    if pods.is_empty() || end.is_some_and(|end| context.now >= end) {
        return Ok(());
    }
    let due = |pod: &&GuestPod| !pod.deleting && pod.due;
    let due: Vec<_> = pods.iter().filter(due).cloned().collect();
    if !due.is_empty() {
        plan.push(Action::Evict {
            node: machine.name.clone(),
            pods: due,
        });
    }
    if let Some(end) = end {
        plan.requeue_at(end, "the drain's time limit");
    }
    Err(Wait::For(say(plan, machine, pods)))
}

/// A failed kubelet may never terminate its Pods, and restoring capacity matters more than a
/// graceful drain.
fn timeout(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    reason: DisruptionReason,
) -> Option<SignedDuration> {
    if matches!(reason, DisruptionReason::Unhealthy | DisruptionReason::Lost) {
        return Some(REMEDIATION_DRAIN_TIMEOUT);
    }
    let pool = context.desired.pool(&machine.pool);
    pool.and_then(|pool| pool.drain_timeout)
}

/// How many Pods are left, and what holds the first of them.
fn say(plan: &mut PlanBuilder, machine: &MachineView<'_>, pods: &[GuestPod]) -> String {
    let Some(message) = GuestPod::eviction_errors(pods) else {
        return format!("{} Pods of its Node are being evicted", pods.len());
    };
    plan.block(
        Reason::DrainBlocked,
        format!("the drain of {} is held up: {message}", machine.name),
    );
    format!("its drain is held up: {message}")
}
