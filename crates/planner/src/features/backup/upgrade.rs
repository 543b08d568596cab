//! Holds a Kubernetes upgrade until the old version is backed up.

use guestcluster_api::conditions::Reason;
use guestcluster_api::operations::Activity;

use crate::facts::{Context, revision, steps, window};
use crate::lifecycle::{Flow, PlanBuilder};

/// The backup controller takes a backup when this blocker appears in status.
pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    if window::defers_control_plane(context) {
        return Flow::Next;
    }
    let lack = revision::lacks(context.images()).filter(|_| {
        context.desired.calendar().wait(context.now).is_none()
            && context.runs(Activity::Rollout)
            && steps::hold(context).is_none()
    });
    let mut blockers = context.creation_blockers.values().chain(&lack);
    if let Some(blocker) = blockers.find(|blocker| blocker.reason == Reason::AwaitingBackup) {
        plan.block_once(blocker.clone());
    }
    Flow::Next
}
