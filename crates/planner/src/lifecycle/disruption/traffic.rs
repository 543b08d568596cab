//! Moves traffic and etcd leadership away from a machine before it stops.

use guestcluster_api::labels::Role;
use k8s_openapi::jiff::SignedDuration;

use super::Wait;
use crate::facts::Context;
use crate::facts::machines::{MachineView, Phase};
use crate::lifecycle::{PlanBuilder, failover};
use crate::model::action::Action;
use crate::model::observed::EtcdMember;
use crate::model::time::after;

/// Time a machine keeps serving after its removal from the endpoint, while load balancers and
/// kube-proxies catch up.
const ENDPOINT_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(2);
/// Keepalived takes up to 2 s to notice the cordon, and as long again to move the VIP.
const VIP_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(6);

/// Removes the machine from the endpoint and transfers etcd leadership.
pub(super) fn withdraw(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    remove_from_endpoint(context, plan, machine)?;
    transfer_leadership(context, plan, machine)
}

/// The last backend is never removed.
fn remove_from_endpoint(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let vmi = machine.vmi.filter(|_| machine.role == Role::ControlPlane);
    let Some(pod) = vmi.and_then(|vmi| vmi.launcher.as_ref()) else {
        return Ok(());
    };
    let address = vmi.and_then(|vmi| vmi.address.as_ref());
    let backends = &context.observed.serving;
    let is_last = if backends.is_empty() {
        // An endpoint that has just been opened does not list its backends yet.
        let mut others = context.machines.values().filter(|m| m.name != machine.name);
        !others.any(|m| m.role == Role::ControlPlane && m.phase() == Phase::Ready)
    } else {
        !has_other_backend(context, machine)
    };
    if pod.serving && is_last {
        return Ok(());
    }
    if pod.serving {
        plan.push(Action::SetServing {
            machine: machine.name.clone(),
            pod: pod.clone(),
            out_since: Some(context.now),
        });
        return Err(Wait::Acting);
    }
    if address.is_some_and(|address| backends.contains(address)) {
        return Err(Wait::For(
            "its removal from the endpoint Service".to_owned(),
        ));
    }
    let grace_period = if context.desired.endpoint().vip.is_some() {
        VIP_GRACE_PERIOD
    } else {
        ENDPOINT_GRACE_PERIOD
    };
    let deadline = pod.out_since.map(|since| after(since, grace_period));
    match deadline.filter(|deadline| context.now < *deadline) {
        Some(deadline) => {
            plan.requeue_at(deadline, "endpoint grace period");
            Err(Wait::Acting)
        }
        None => Ok(()),
    }
}

/// Avoids an election, which would leave etcd without a leader for about a second.
fn transfer_leadership(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let (Some(member), Some(etcd)) = (machine.member, context.observed.etcd.known()) else {
        return Ok(());
    };
    let is_eligible = |m: &&EtcdMember| m.id != member.id && !m.learner && m.healthy;
    // An outdated member would soon have to hand over again.
    let eligible = etcd.members.iter().filter(is_eligible);
    match eligible.min_by_key(|m| context.outdated.contains_key(&m.name)) {
        Some(new_leader) if etcd.leader == Some(member.id) => {
            plan.push(Action::MoveLeader {
                from: machine.name.clone(),
                to: new_leader.id,
            });
            Err(Wait::Acting)
        }
        _ => Ok(()),
    }
}

/// Adds a machine back to the endpoint.
pub(super) fn add_to_endpoint(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) {
    if failover::is_suspect(context, machine) {
        return;
    }
    // A terminating VMI would receive requests until its API server stops.
    let launcher = machine.live_vmi().and_then(|vmi| vmi.launcher.as_ref());
    let removed = launcher.filter(|pod| !pod.serving && !pod.meta.deleting);
    if let Some(pod) = removed.filter(|_| machine.role == Role::ControlPlane) {
        plan.push(Action::SetServing {
            machine: machine.name.clone(),
            pod: pod.clone(),
            out_since: None,
        });
    }
}

pub(super) fn has_other_backend(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let address = machine.vmi.and_then(|vmi| vmi.address.as_ref());
    context
        .observed
        .serving
        .iter()
        .any(|backend| Some(backend) != address)
}

/// Returns whether the machine is the endpoint's only backend, without which no replacement could
/// join.
pub(super) fn is_only_backend(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let serving = &context.observed.serving;
    let address = machine.vmi.and_then(|vmi| vmi.address.as_ref());
    machine.role == Role::ControlPlane
        && serving.len() == 1
        && address.is_some_and(|address| serving.contains(address))
}
