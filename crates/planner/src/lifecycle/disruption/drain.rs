//! Drains a guest Node before its machine stops.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels;
use guestcluster_api::spec::Taint;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::{Wait, load_balancers};
use crate::facts::local_volumes::{self, Hold};
use crate::facts::machines::MachineView;
use crate::facts::{Context, drain_timeout, eviction};
use crate::lifecycle::{PlanBuilder, standalone_pods};
use crate::model::action::{Action, NodeAnnotation};
use crate::model::autoscaling;
use crate::model::disruption::{DisruptionReason, DrainStep, drain_step};
use crate::model::node_update::is_startup_taint;
use crate::model::observed::{GuestNode, GuestPod, Probe};
use crate::model::time::after;

/// A failed kubelet may never terminate its Pods, and restoring capacity matters more than a
/// graceful drain.
const REMEDIATION_DRAIN_TIMEOUT: SignedDuration = SignedDuration::from_secs(5);
/// A broken driver, or a DaemonSet's volume, must not block a drain. Deleting a VM frees its volumes too.
const DETACH_TIMEOUT: SignedDuration = SignedDuration::from_mins(3);
/// The volume of a Pod that stays on its Node never detaches.
const PARTIAL_DETACH_TIMEOUT: SignedDuration = SignedDuration::from_secs(30);

/// Cordons the Node and evicts its Pods, until none is left or the drain times out.
pub(super) fn step(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
    reason: DisruptionReason,
) -> Result<(), Wait> {
    if eviction::is_forced(context, machine) {
        return Ok(());
    }
    let Some(guest) = context.observed.guest.known() else {
        return Err(Wait::For("the guest API to become reachable".to_owned()));
    };
    let Some(node) = machine.node.filter(|_| !machine.is_lost()) else {
        return Ok(());
    };
    let timeout = if reason.is_remediation() {
        Some(REMEDIATION_DRAIN_TIMEOUT)
    } else {
        let waited = wait_for_local_volumes(context, plan, machine, reason)?;
        drain_timeout(context.desired, context.previous, &machine.pool).map(|own| own + waited)
    };
    if let Some(cause) = blocker(context, machine).filter(|_| !reason.is_remediation()) {
        return Err(Wait::For(report_blocked(context, plan, machine, cause)));
    }
    let pods = guest.pods.get(&machine.name);
    let keeps_pods = pods.into_iter().flatten().any(|pod| stays(pod, reason));
    let pods = pods.map(|pods| to_evict(pods, reason, may_strand(context, machine, timeout)));
    let terminating = pods.iter().flatten().find(|pod| pod.deleting);
    let has_local_traffic = load_balancers::has_local_traffic(machine);
    match drain_step(node, pods.as_deref(), timeout, context.now) {
        DrainStep::NodeNotReady => Ok(()),
        DrainStep::Done => wait_for_detach(context, plan, machine, node, timeout, keeps_pods),
        DrainStep::Cordon => {
            load_balancers::wait_for_kube_proxy(context, machine)?;
            // After the cordon, a wait would use up the Pods' time to stop.
            if has_local_traffic && timeout.is_some() && !reason.is_remediation() {
                load_balancers::wait_for_warm_up(context, machine)?;
            }
            if reason == DisruptionReason::Restart {
                standalone_pods::keep(context, plan, machine);
            }
            plan.push(set_drain(machine, node, context.now));
            Err(Wait::Acting)
        }
        DrainStep::PodsUnknown => Err(Wait::For("its Pods to be listed".to_owned())),
        DrainStep::Evict {
            pods,
            remaining,
            blocked,
            deadline,
        } => {
            if has_local_traffic && has_time_to_spare(context, node, timeout) {
                load_balancers::withdraw(context, plan, machine)?;
            }
            if !pods.is_empty() {
                let node = machine.name.clone();
                plan.push(Action::Evict { node, pods });
            }
            if let Some(deadline) = deadline {
                plan.requeue_at(deadline, "drain timeout");
            }
            Err(Wait::For(match blocked {
                Some(errors) => report_blocked(context, plan, machine, &errors),
                None => evictions(remaining, terminating),
            }))
        }
    }
}

/// Keeps the Pods of a cordoned Node until its local PVs are released, or the wait times out. Returns
/// the time that this has taken from the drain.
fn wait_for_local_volumes(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
    reason: DisruptionReason,
) -> Result<SignedDuration, Wait> {
    if let (Probe::Unreachable(error), false) =
        (&context.observed.local_volumes, reason.is_temporary())
    {
        return Err(Wait::For(format!("the guest's PersistentVolumes: {error}")));
    }
    let since = machine.node.and_then(|node| node.drained_since);
    let hold = local_volumes::hold(context, machine, reason);
    let Some((
        since,
        Hold {
            cause,
            limit: Some(limit),
        },
    )) = since.zip(hold)
    else {
        return Ok(SignedDuration::ZERO);
    };
    if context.now < after(since, limit) {
        return Err(Wait::For(report_blocked(context, plan, machine, &cause)));
    }
    Ok(limit)
}

fn set_drain(machine: &MachineView<'_>, node: &GuestNode, since: Timestamp) -> Action {
    Action::SetDrain {
        node: machine.name.clone(),
        uid: node.uid.clone(),
        since: Some(since),
    }
}

/// Returns whether Pods without a Node could stay down for ever. A timeout ends the drain, and the
/// autoscaler adds a worker once it sees them pending, unless they may not tolerate its taints.
fn may_strand(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    timeout: Option<SignedDuration>,
) -> bool {
    let own = context
        .desired
        .pool(&machine.pool)
        .map(|pool| &pool.node_taints);
    let is_tolerated = |taint: &Taint| {
        taint.effect == "PreferNoSchedule"
            || is_startup_taint(taint)
            || own.is_some_and(|own| own.contains(taint))
    };
    let mut pools = autoscaling::pools(context.desired);
    timeout.is_none()
        && !pools.any(|(pool, range)| {
            range.clamp(u32::MAX) > pool.replicas && pool.node_taints.iter().all(is_tolerated)
        })
}

/// An eviction would delete the Pod for good, while the kubelet starts it again after a restart.
fn stays(pod: &GuestPod, reason: DisruptionReason) -> bool {
    pod.standalone && reason == DisruptionReason::Restart
}

fn to_evict(pods: &[GuestPod], reason: DisruptionReason, may_strand: bool) -> Vec<GuestPod> {
    let mut pods = pods.to_vec();
    pods.retain(|pod| !stays(pod, reason));
    let is_blocked = pods
        .iter()
        .any(|pod| pod.refused.is_some() && !pod.deleting);
    for pod in &mut pods {
        pod.goes_last &= may_strand;
        pod.due &= !(pod.goes_last && is_blocked && pod.refused.is_none());
    }
    pods
}

/// Returns why a drain must not begin: it would never end, and the Pods that it evicts
/// would stay down meanwhile.
pub(super) fn blocker<'a>(context: &Context<'_>, machine: &MachineView<'a>) -> Option<&'a str> {
    let timeout = drain_timeout(context.desired, context.previous, &machine.pool);
    machine
        .node?
        .drain_blocker
        .as_deref()
        .filter(|_| may_strand(context, machine, timeout) && !machine.is_drained())
}

/// Names a terminating Pod, because a finalizer keeps it without any error.
fn evictions(remaining: usize, terminating: Option<&GuestPod>) -> String {
    let describe = |pod: &GuestPod| format!(", {}/{} is terminating", pod.namespace, pod.name);
    let example = terminating.map_or_default(describe);
    format!("Pods to be evicted ({remaining} left{example})")
}

/// Nine tenths of a timeout are left to the Pods.
fn has_time_to_spare(
    context: &Context<'_>,
    node: &GuestNode,
    timeout: Option<SignedDuration>,
) -> bool {
    node.drained_since
        .zip(timeout)
        .is_none_or(|(since, timeout)| context.now < after(since, timeout / 10))
}

/// Returns what the machine waits for.
pub(super) fn report_blocked(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
    errors: &str,
) -> String {
    let timeout = drain_timeout(context.desired, context.previous, &machine.pool);
    let mut message = format!("Drain of {} is blocked by {errors}", machine.name);
    if timeout.is_none() && context.desired.pool(&machine.pool).is_none() {
        message = format!(
            "{message}. To limit the wait, add pool {} again with replicas: 0 and a \
             drainTimeoutSeconds",
            machine.pool
        );
    }
    plan.block(Reason::DrainBlocked, message);
    format!("its drain, blocked by {errors}")
}

/// Waits until the CSI driver has detached the volumes of the evicted Pods.
fn wait_for_detach(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
    node: &GuestNode,
    drain_timeout: Option<SignedDuration>,
    keeps_pods: bool,
) -> Result<(), Wait> {
    let limit = if keeps_pods {
        PARTIAL_DETACH_TIMEOUT
    } else {
        DETACH_TIMEOUT
    };
    // The Node's own list drops a volume as soon as its detach begins, so the VMI's is used.
    let hotplugged = machine.vmi.iter().flat_map(|vmi| &vmi.hotplugged);
    let attached: Vec<_> = hotplugged
        .filter(|name| context.observed.csi.data_volumes.contains_key(*name))
        .collect();
    let (Some(volume), Some(drained)) = (attached.first(), node.drained_since) else {
        return Ok(());
    };
    // An older annotation is from an earlier drain.
    let started = node.detaching_since.filter(|since| *since >= drained);
    let deadlines = [
        started.map(|since| after(since, limit)),
        drain_timeout.map(|timeout| after(drained, timeout)),
    ];
    if deadlines
        .into_iter()
        .flatten()
        .any(|deadline| context.now >= deadline)
    {
        return Ok(());
    }
    if started.is_none() {
        plan.push(Action::AnnotateNode(NodeAnnotation {
            node: machine.name.clone(),
            key: labels::NODE_DETACH,
            value: context.now.max(drained).to_string(),
        }));
    }
    Err(Wait::For(format!(
        "volume {volume} to detach ({} left)",
        attached.len()
    )))
}
