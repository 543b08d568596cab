//! Repairs managed objects that others deleted or altered.

use crate::facts::Context;
use crate::facts::drift::{self, repairs};
use crate::lifecycle::{Flow, PlanBuilder, kubeadm};
use crate::model::action::{Action, Object};
use crate::model::drift::Managed;

/// The kubeconfig and its Role are repaired by the step that issues them.
pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (desired, observed) = (context.desired, context.observed);
    let mut objects = Vec::new();
    for object in repairs(context) {
        if let Managed::Flannel(_) = object {
            objects.extend(drift::manifest(object, desired, observed));
        } else if *object == Managed::KubeadmConfig {
            kubeadm::ensure_config(context, plan);
        } else if let Some(object) = drift::applied(object, desired, observed)
            && !is_planned(plan, &object)
        {
            plan.push(Action::Apply(object));
        }
    }
    if !objects.is_empty()
        && let Some(digest) = observed.guest.known().and_then(|guest| guest.cni.clone())
    {
        plan.push(Action::ApplyCni { digest, objects });
    }
    Flow::Next
}

/// An earlier step may have a newer version, such as an EndpointSlice with a new address.
fn is_planned(plan: &PlanBuilder, object: &Object) -> bool {
    plan.inner.actions.iter().any(|action| {
matches!(action, Action::Apply(other) if other.kind == object.kind && other.name == object.name)
})
}
