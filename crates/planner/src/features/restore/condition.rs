//! Shows a restore in the Ready and Reconciling conditions.

use guestcluster_api::conditions::Reason;
use guestcluster_api::restore::RestorePhase;

use crate::facts::restore::progress;
use crate::facts::verdict::{Facts, Verdict, blocked_by};
use crate::model::restore;

/// Returns the Ready condition while a restore keeps the guest from being ready.
pub(crate) fn outage(facts: &Facts<'_>) -> Option<Verdict> {
    let is_joining = restore::phase(facts.status)? == RestorePhase::Joining;
    let current = progress(facts).filter(|_| is_joining || !facts.status.initialised);
    let runs_as_before = facts.status.initialised && facts.desired.source.is_earlier;
    blocked_by(facts, &[Reason::RestoreFailed])
        .filter(|_| !runs_as_before)
        .or(current)
}
