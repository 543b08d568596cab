//! Adds the errors of other components to the summary conditions.

use guestcluster_api::conditions::Reason;

use crate::facts::machines::recorded;
use crate::facts::verdict::{Facts, Status, Verdict, yes};
use crate::features::mtu;
use crate::model::action::Plan;
use crate::model::observed::Observed;

fn rejections<'a>(observed: &'a Observed, plan: &Plan) -> impl Iterator<Item = &'a String> {
    let actions = plan.actions.iter();
    actions.filter_map(|action| observed.rejections.get(&action.id()))
}

/// Counts the planned writes that keep failing.
pub(crate) fn rejected_writes(observed: &Observed, plan: &Plan) -> u32 {
    rejections(observed, plan)
        .count()
        .try_into()
        .unwrap_or(u32::MAX)
}

/// Reports planned writes that keep failing. A guest that is serving stays Ready.
pub(super) fn add_rejections(facts: &Facts<'_>, ready: &mut Verdict, reconciling: &mut Verdict) {
    let mut errors = rejections(facts.observed, facts.plan);
    let quoted: Vec<&str> = errors.by_ref().take(3).map(String::as_str).collect();
    if quoted.is_empty() {
        return;
    }
    let message = match errors.count() {
        0 => format!("Retrying: {}", quoted.join("; ")),
        more => format!("Retrying: {}; and {more} more", quoted.join("; ")),
    };
    if ready.0 != Status::True {
        // First, because a long list of machines is truncated.
        ready.2 = format!("{message}. {}", ready.2);
    }
    if matches!(reconciling.1, Reason::Settled | Reason::Provisioning) {
        *reconciling = yes(Reason::WriteRejected, message);
    } else {
        reconciling.2 = format!("{}. {message}", reconciling.2);
    }
}

/// Reports a failing or hindered component, a small path MTU and a bootstrap warning. None changes
/// the status of Ready.
pub(super) fn add_warnings(facts: &Facts<'_>, ready: &mut Verdict) {
    let bootstrap = recorded(facts.status).find_map(|machine| {
        Some(format!(
            "{}: {}",
            machine.name,
            machine.bootstrap_warning.as_ref()?
        ))
    });
    if let Some(failure) = &facts.observed.component_failure {
        ready.2 = format!("{failure}. {}", ready.2);
    }
    if let Some(problem) = facts.observed.components.problem() {
        ready.2 = format!("{problem}. {}", ready.2);
    }
    if let (Status::False, _, message) = mtu::condition::verified(facts) {
        ready.2 = format!("{message}. {}", ready.2);
    }
    if let Some(warning) = bootstrap {
        ready.2 = format!("{}. {warning}", ready.2);
    }
}
