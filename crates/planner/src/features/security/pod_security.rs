//! Prepares the check of a guest's workloads that precedes its hardening.

use crate::facts::Context;
use crate::lifecycle::{Flow, PlanBuilder};
use crate::model::action::Action;
use crate::model::security::SecurityAction;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    if context.observed.security.awaits_label {
        plan.push(Action::Security(SecurityAction::LabelCheckNamespace));
    }
    Flow::Next
}
