//! Maintains the CSI controller and its attachments.

use guestcluster_api::labels::{self, secret_purpose};
use guestcluster_api::names;

use crate::facts::{Context, sidecar};
use crate::lifecycle::deletion::volumes::{delete_controller, ensure_recorded, mark_retained};
use crate::lifecycle::{Flow, PlanBuilder};
use crate::manifests::csi::controller;
use crate::model::action::{Action, Kind, NodeAnnotation};
use crate::model::volumes::needs_driver;

/// Keeps the recorded reclaim policies up to date.
pub(crate) fn record_policies(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    ensure_recorded(context, plan);
    Flow::Next
}

/// Never blocks the plan: problems appear only in the VolumesReady condition.
pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (desired, observed) = (context.desired, context.unfiltered);
    let name = names::csi_controller(&desired.identity.name);
    let secret = observed.secrets.get(&name);
    if !needs_driver(desired, observed) {
        let reason = "spec.volumes is disabled";
        delete_controller(context, plan, reason);
        if let Some(secret) = secret {
            plan.delete(Kind::Secret, &name, &secret.meta, reason);
        }
        return Flow::Next;
    }
    if !context.initialised || observed.name_conflicts.contains_key(&name) {
        return Flow::Next;
    }
    mark_retained(context, plan);
    if let Some((metadata, previous)) = sidecar::due_kubeconfig(context, &name, secret_purpose::CSI)
    {
        plan.push(Action::IssueCsiKubeconfig(metadata, previous));
    }
    for kind in controller::KINDS {
        if let Some(object) = controller::object(desired, observed, kind)
            && !controller::is_applied(observed, &object)
        {
            plan.push(Action::Apply(object));
        }
    }
    for mismatch in &observed.csi.mismatches {
        plan.push(Action::RepairAttachment(mismatch.clone()));
    }
    let namespace = &desired.identity.namespace;
    for machine in context
        .machines
        .values()
        .filter(|m| !m.is_unmanaged() && !m.is_leaving())
    {
        if machine
            .node
            .is_some_and(|node| node.vm_namespace.as_ref() != Some(namespace))
        {
            plan.push(Action::AnnotateNode(NodeAnnotation {
                node: machine.name.clone(),
                key: labels::NODE_VM_NAMESPACE,
                value: namespace.clone(),
            }));
        }
    }
    Flow::Next
}
