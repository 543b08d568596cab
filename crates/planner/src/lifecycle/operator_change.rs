//! Keeps an upgrade or a rollback of the operator from changing a running guest.

use std::collections::BTreeMap;

use guestcluster_api::conditions::Reason;
use guestcluster_api::operations::Mode;
use guestcluster_api::status::GuestClusterStatus;

use super::{Flow, PlanBuilder};
use crate::facts::rollout::Cause;
use crate::facts::{Context, newer_settings};
use crate::model::action::Plan;
use crate::model::desired::Desired;

pub(crate) fn report_missing_settings(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    if context.mode() == Mode::SettingsMissing
        && let Some(own) =
            newer_settings::status(context.desired, context.observed, context.previous)
        && let Some(message) = newer_settings::message(context.desired, &own)
    {
        plan.block_on_user(Reason::SettingsMissing, message);
    }
    Flow::Next
}

/// The images change as a rollout begins, so that a fleet's canary tests them. Nobody watches a
/// renewal of certificates or a rollout outside the window, so those do not count.
pub(crate) fn update_default_images(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let has_begun = context.outdated.iter().any(|(name, cause)| {
        let pool = context.desired.pool(&context.machines[name].pool);
        let rollout = pool
            .filter(|pool| !context.creation_blockers.contains_key(&pool.name))
            .map(|pool| context.rollout(pool));
        matches!(cause, Cause::Template | Cause::Requested | Cause::OldImage)
            && rollout.is_some_and(|rollout| rollout.surge > 0 || rollout.deletes_first)
    });
    plan.inner.updates_default_images =
        has_begun && context.desired.calendar().wait(context.now).is_none();
    Flow::Next
}

/// Returns `status.defaultImages`.
pub(crate) fn default_images(
    desired: &Desired,
    plan: &Plan,
    previous: &GuestClusterStatus,
) -> BTreeMap<String, String> {
    if plan.updates_default_images || previous.awaits_first_machine() {
        desired.settings.default_images.changed.clone()
    } else {
        previous.default_images.clone()
    }
}
