//! What a restore means for machines and conditions.

use guestcluster_api::conditions::Reason;

use super::machines::MachineView;
use super::verdict::{Facts, Verdict, blocked_by};
use crate::model::observed::Service;
use crate::model::restore;

/// Describes the current step of a restore, with whatever else the plan waits for.
pub(crate) fn progress(facts: &Facts<'_>) -> Option<Verdict> {
    let (status, reason, mut message) = blocked_by(facts, &[Reason::Restoring])?;
    let other = facts
        .plan
        .blockers
        .iter()
        .find(|blocker| blocker.reason != reason);
    if let Some(other) = other.filter(|_| restore::is_rebuilding(facts.status)) {
        message = format!("{message}. {}", other.message);
    }
    Some((status, reason, message))
}

/// Returns whether the Service in a machine's user-data is gone. A new one has another address.
pub(crate) fn is_lost_to(machine: &MachineView<'_>, service: Option<&Service>) -> bool {
    machine.user_data.is_some_and(|secret| {
        service.is_none_or(|service| service.meta.created > secret.meta.created)
    })
}
