//! Maintains the guest's NetworkPolicy.

use crate::facts::Context;
use crate::lifecycle::{Flow, PlanBuilder};
use crate::manifests;
use crate::model::action::{Action, Kind};

/// A new guest does not start without its policy. A running one is still repaired.
pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let existing = &context.observed.network_policies;
    if context.machines.is_empty() && context.preflight_error.is_some() {
        return Flow::Next;
    }
    let Some(policy) = manifests::network_policy::network_policy(context.desired, context.observed)
    else {
        for (name, policy) in existing {
            plan.delete(
                Kind::NetworkPolicy,
                name,
                &policy.meta,
                "it would restrict nothing",
            );
        }
        return Flow::Next;
    };
    if plan.block_if_taken(context, &policy.name) {
        return if context.machines.is_empty() {
            Flow::Stop
        } else {
            Flow::Next
        };
    }
    if !existing
        .get(&policy.name)
        .is_some_and(|live| live.was_applied_from(&policy))
    {
        plan.push(Action::Apply(policy));
    }
    Flow::Next
}
