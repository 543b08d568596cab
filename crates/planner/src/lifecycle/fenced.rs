//! Releases the Pods and volumes of a machine that is certainly off, and cannot start.
//!
//! Only its kubelet could confirm that they have stopped, so a StatefulSet would wait for as long as the
//! VM does. Kubernetes takes the out-of-service taint for that confirmation.

use guestcluster_api::labels;
use guestcluster_api::operations::Activity;
use guestcluster_api::spec::Taint;
use k8s_openapi::jiff::SignedDuration;

use super::{Flow, PlanBuilder};
use crate::facts::Context;
use crate::facts::machines::MachineView;
use crate::facts::scheduling::OUT_OF_SERVICE;
use crate::model::action::Action;
use crate::model::node_update::{NodeUpdate, format_taint, from_pool};
use crate::model::time::after;

/// Room often appears within this time, and the machine then starts with its Pods.
const DELAY: SignedDuration = SignedDuration::from_mins(1);

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    // The value tells it from a taint that someone else has set.
    let taint = Taint {
        key: OUT_OF_SERVICE.to_owned(),
        value: Some(labels::OPERATOR.to_owned()),
        effect: "NoExecute".to_owned(),
    };
    let text = format_taint(&taint);
    for machine in context.machines.values() {
        let Some(node) = machine.node else {
            continue;
        };
        let mut update = NodeUpdate::default();
        if node.full_taints.contains(&text) {
            if machine.host().is_none() {
                continue;
            }
            update.remove_taints.push(taint.clone());
        } else if !node.ready
            && !node.taints.contains(OUT_OF_SERVICE)
            && is_stranded(context, plan, machine)
        {
            update.set_taints.push(taint.clone());
        } else {
            continue;
        }
        let recorded = node.from_pool.clone();
        let recorded = recorded.or_else(|| machine.user_data?.from_pool.clone());
        let current = || context.desired.pool(&machine.pool).map(from_pool);
        plan.push(Action::UpdateNode(NodeUpdate {
            node: machine.name.clone(),
            from_pool: recorded.or_else(current).unwrap_or_default(),
            ..update
        }));
    }
    Flow::Next
}

/// KubeVirt creates no VMI while an earlier one may run. A planned stop has drained the Node.
fn is_stranded(context: &Context<'_>, plan: &mut PlanBuilder, machine: &MachineView<'_>) -> bool {
    let is_off = machine.host().is_none() && machine.lack_of_room().is_some();
    let is_planned = machine.is_drained() || machine.is_held_by_user() || machine.is_unmanaged();
    if !is_off || is_planned || machine.adopted || !context.runs(Activity::Remediation) {
        return false;
    }
    let created = machine.vmi.and_then(|vmi| vmi.meta.created);
    let due = created.map_or(context.now, |created| after(created, DELAY));
    if context.now < due {
        plan.requeue_at(due, "stranded machine");
    }
    context.now >= due
}
