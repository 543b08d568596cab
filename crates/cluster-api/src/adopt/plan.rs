//! The steps of an adoption, as data that can be printed or applied.

mod follow_up;
mod shadow;
mod step;
mod take_over;
mod undo;

use serde::Serialize;

pub(super) use step::Context;
pub use step::{Goal, Step};

pub(super) use shadow::{create_backup, label_machines, pause_cluster_api, shadow};
pub(super) use take_over::take_over;
pub(super) use undo::{abort_undo, has_adoption_pause, is_paused_by_us, restore_steps, resume};

/// The adoption steps and follow-up notes.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Plan {
    /// In order. Each step starts after the previous one is observed as done.
    pub steps: Vec<Step>,
    /// Notes on operating the guest after the takeover.
    pub afterwards: Vec<String>,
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
