//! A step of an adoption and the inputs it is built from.

use guestcluster_planner::model::desired::Desired;
use serde::Serialize;

use crate::adopt::change::Change;
use crate::adopt::inventory::Member;
use crate::adopt::observed::Observed;

/// The requested outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Goal {
    /// Pause Cluster API and let the operator observe the guest.
    Shadow,
    /// Delete the Cluster API objects and let the operator manage the machines.
    TakeOver,
    /// Return everything to Cluster API.
    Undo,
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
pub(in crate::adopt) struct Context<'a> {
    /// State before the adoption.
    pub before: &'a Observed,
    /// Current state.
    pub now: &'a Observed,
    /// Machines before the adoption.
    pub members: &'a [Member],
    /// The GuestCluster's parsed spec.
    pub desired: &'a Desired,
}
