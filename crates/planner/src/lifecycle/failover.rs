//! Removes a control-plane machine on a failed host from the endpoint.
//!
//! Its readiness probe died with the host's kubelet, and Kubernetes takes about 50 seconds to mark
//! the Pod unready. The endpoint label is removed only for that time, so that the machine can
//! return without the operator.

use super::{Flow, PlanBuilder};
use crate::facts::Context;
use crate::facts::machines::MachineView;
use crate::model::action::Action;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    // The observed backends do not reflect this plan's changes.
    let changes_endpoint = plan
        .inner
        .actions
        .iter()
        .any(|action| matches!(action, Action::SetServing { .. }));
    for machine in context.machines.values().filter(|m| is_suspect(context, m)) {
        let launcher = machine.live_vmi().and_then(|vmi| vmi.launcher.as_ref());
        let Some(pod) = launcher.filter(|pod| pod.serving) else {
            plan.requeue_at(context.in_seconds(5), "failover");
            continue;
        };
        plan.requeue_at(context.in_seconds(1), "failover");
        // If its etcd peers still reach the machine, only the operator is cut off.
        if !changes_endpoint && machine.member.is_some_and(|member| member.disconnected) {
            plan.push(Action::SetServing {
                machine: machine.name.clone(),
                pod: pod.clone(),
                out_since: Some(context.now),
            });
        }
    }
    Flow::Next
}

/// Returns whether an unreachable machine still counts as ready, and another one can take over.
pub(super) fn is_suspect(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let observed = context.observed;
    let can_take_over = |other: &MachineView<'_>| {
        let is_backend = other.live_vmi().is_some_and(|vmi| {
            vmi.launcher.as_ref().is_some_and(|pod| pod.serving)
                && vmi
                    .address
                    .as_ref()
                    .is_some_and(|ip| observed.serving.contains(ip))
        });
        is_backend && !observed.unreachable.contains(&other.name)
    };
    observed.unreachable.contains(&machine.name)
        && machine.vm.is_some_and(|vm| vm.ready && !vm.unmanaged)
        && context.machines.values().any(can_take_over)
}
