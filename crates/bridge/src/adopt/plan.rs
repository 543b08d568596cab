//! The steps of an adoption, as data that can be printed or applied.

mod follow_up;
mod shadow;
mod take_over;
mod undo;

use serde::Serialize;

use guestcluster_planner::Desired;

use super::change::Change;
use super::inventory::Member;
use super::observed::Observed;
use super::progress::Goal;

pub(super) use shadow::{
    create_backup, label_machines, pause_cluster_api, shadow, ssh_keys_secret,
};
pub(super) use take_over::{deletion_order, take_over};
pub(super) use undo::{abort_undo, has_adoption_pause, is_paused_by_us, restore_steps, resume};

/// The adoption steps and follow-up notes.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Plan {
    /// In order. Each step starts after the previous one is observed as done.
    pub steps: Vec<Step>,
    /// Notes on operating the guest after the takeover.
    pub afterwards: Vec<String>,
}

/// One step.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Step {
    /// The goal that this step belongs to.
    pub goal: Goal,
    /// A one-line summary.
    pub title: String,
    /// Why the step is needed at this point.
    pub why: String,
    /// How the step is reverted; `None` if that cannot be guaranteed.
    pub undo: Option<String>,
    /// The changes to apply.
    pub changes: Vec<Change>,
}

impl Step {
    /// Returns whether any change is not yet applied.
    pub fn is_pending(&self, observed: &Observed) -> bool {
        let mut changes = self.changes.iter();
        changes.any(|change| !change.is_done(observed.document(change.object()).as_ref()))
    }
}

/// The inputs from which steps are built.
pub(super) struct Context<'a> {
    /// State before the adoption.
    pub(super) before: &'a Observed,
    /// Current state.
    pub(super) now: &'a Observed,
    /// Machines before the adoption.
    pub(super) members: &'a [Member],
    /// The GuestCluster's parsed spec.
    pub(super) desired: &'a Desired,
}

/// Builds the full plan for a Cluster that passed preflight.
///
/// # Errors
/// If the backup is too large.
pub(super) fn plan(context: &Context<'_>) -> Result<Plan, String> {
    let mut steps = vec![
        pause_cluster_api(context.before, context.members),
        create_backup(context.before, context.members)?,
    ];
    steps.extend(shadow(context));
    steps.extend(take_over(context));
    Ok(Plan {
        steps,
        afterwards: follow_up::notes(context.before),
    })
}
