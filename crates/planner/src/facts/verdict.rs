//! What each condition is computed from, and its result.

use std::collections::BTreeMap;

use guestcluster_api::conditions::Reason;
use guestcluster_api::status::GuestClusterStatus;
use k8s_openapi::jiff::Timestamp;

use super::machines::MachineView;
use crate::model::action::Plan;
use crate::model::desired::Desired;
use crate::model::observed::Observed;

/// Inputs of the conditions.
pub(crate) struct Facts<'a> {
    pub(crate) desired: &'a Desired,
    pub(crate) observed: &'a Observed,
    pub(crate) plan: &'a Plan,
    pub(crate) machines: &'a BTreeMap<String, MachineView<'a>>,
    pub(crate) status: &'a GuestClusterStatus,
    pub(crate) now: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    True,
    False,
    Unknown,
}

impl Status {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::True => "True",
            Self::False => "False",
            Self::Unknown => "Unknown",
        }
    }
}

pub(crate) type Verdict = (Status, Reason, String);

pub(crate) fn yes(reason: Reason, message: impl Into<String>) -> Verdict {
    (Status::True, reason, message.into())
}

pub(crate) fn unknown(reason: Reason, message: impl Into<String>) -> Verdict {
    (Status::Unknown, reason, message.into())
}

pub(crate) fn no(reason: Reason, message: impl Into<String>) -> Verdict {
    (Status::False, reason, message.into())
}

/// Returns a false condition for the first blocker with one of these reasons.
pub(crate) fn blocked_by(facts: &Facts<'_>, reasons: &[Reason]) -> Option<Verdict> {
    let mut blockers = facts.plan.blockers.iter();
    let blocker = blockers.find(|blocker| reasons.contains(&blocker.reason))?;
    Some(no(blocker.reason, blocker.message.clone()))
}

pub(crate) fn pluralize(number: usize, noun: &str) -> String {
    let suffix = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{suffix}")
}
