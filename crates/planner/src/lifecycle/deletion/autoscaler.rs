//! Deletes the autoscaler and the objects that it reads.

use crate::facts::Context;
use crate::lifecycle::PlanBuilder;

pub(crate) fn delete_all(context: &Context<'_>, plan: &mut PlanBuilder, reason: &str) {
    for ((kind, name), live) in context.observed.autoscaler.objects.iter().rev() {
        plan.delete(*kind, name, &live.meta, reason);
    }
}
