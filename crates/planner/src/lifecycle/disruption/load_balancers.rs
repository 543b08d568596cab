//! Moves LoadBalancer traffic off a machine before it stops.

use guestcluster_api::labels::{BACKEND, Role};
use guestcluster_api::names;
use k8s_openapi::jiff::SignedDuration;

use super::Wait;
use crate::facts::machines::MachineView;
use crate::facts::{Context, backends, eviction};
use crate::lifecycle::PlanBuilder;
use crate::model::action::{Action, LoadBalancerAction};
use crate::model::disruption::DisruptionReason;
use crate::model::time::after;

/// Time for a mirror to stop using a backend, and for requests in flight.
const BACKEND_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(5);
/// Counted from the boot of the last control-plane machine. Without a registry, kube-proxy cannot
/// start until the workers are replaced.
const KUBE_PROXY_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);

/// kube-proxy is upgraded just when the workers' rollout begins. While it restarts, a backend keeps
/// forwarding to the Pods that a drain has evicted.
pub(super) fn wait_for_kube_proxy(
    context: &Context<'_>,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let is_rolling = context.observed.guest.known().is_some_and(|guest| {
        guest.kube_proxy.is_some_and(|pods| {
            pods.updated.min(pods.available) < pods.desired
                || guest.addons != Some(context.desired.addons_revision())
        })
    });
    let members = context.active_machines(names::CONTROL_PLANE_POOL);
    if is_rolling
        && backends::exist(context.observed)
        && machine.role == Role::Worker
        && machine.removal_reason() == Some(DisruptionReason::Outdated)
        && members
            .iter()
            .any(|m| m.live_vmi().is_some() && m.boot_age < KUBE_PROXY_TIMEOUT)
    {
        return Err(Wait::For("DaemonSet kube-proxy to roll out".to_owned()));
    }
    Ok(())
}

/// Waits until the guest's load balancers avoid the machine, unless no other can take over.
pub(crate) fn withdraw(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let pod = machine.live_vmi().and_then(|vmi| vmi.launcher.as_ref());
    let Some(pod) = pod.filter(|_| context.desired.load_balancers.is_enabled()) else {
        return Ok(());
    };
    plan.withdrawn.insert(machine.name.clone());
    if eviction::is_forced(context, machine) {
        return Ok(());
    }
    let is_backend = !pod.backend_labels.is_empty();
    let mut changes = backends::changes(context, &plan.withdrawn).into_iter();
    let is_changing = changes.any(|(machine, labels)| {
        let action = Action::LoadBalancer(LoadBalancerAction::SetBackend { machine, labels });
        !context.observed.rejections.contains_key(&action.id())
    });
    let deadline = pod
        .backend_removed
        .map(|since| after(since, BACKEND_GRACE_PERIOD));
    if (is_backend && is_changing) || deadline.is_some_and(|deadline| context.now < deadline) {
        return Err(Wait::For(
            "load balancer traffic to move to other machines".to_owned(),
        ));
    }
    wait_for_warm_up(context, machine)
}

/// With `externalTrafficPolicy: Local`, traffic leaves with the Pods, even for a machine that cannot
/// forward it yet.
pub(super) fn has_local_traffic(machine: &MachineView<'_>) -> bool {
    let pod = machine.live_vmi().and_then(|vmi| vmi.launcher.as_ref());
    pod.is_some_and(|pod| pod.backend_labels.iter().any(|label| label != BACKEND))
}

/// Makes a backend wait until the new ones accept connections.
pub(super) fn wait_for_warm_up(
    context: &Context<'_>,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let pod = machine.live_vmi().and_then(|vmi| vmi.launcher.as_ref());
    let is_backend = pod.is_some_and(|pod| !pod.backend_labels.is_empty());
    match context.observed.warming_up.first() {
        Some(other) if is_backend => Err(Wait::For(format!(
            "the node ports of {other} to accept connections"
        ))),
        _ => Ok(()),
    }
}
