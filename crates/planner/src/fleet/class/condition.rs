//! Shows the outcome of class admission in the conditions.

use std::collections::BTreeMap;

use guestcluster_api::conditions::{ConditionType, Reason};

use crate::facts::verdict::{Facts, Status, Verdict, no, yes};

/// A rejected edit leaves Ready alone, because the guest still runs its last accepted spec.
pub(crate) fn add_admission(facts: &Facts<'_>, verdicts: &mut BTreeMap<ConditionType, Verdict>) {
    let Some(class) = facts
        .status
        .class
        .as_ref()
        .filter(|_| !facts.desired.identity.deleting)
    else {
        return;
    };
    if let Some(rejection) = &class.rejection {
        let reason = Reason::ALL
            .iter()
            .find(|reason| reason.as_str() == rejection.reason);
        let reason = reason.copied().unwrap_or(Reason::ClassViolation);
        let message = format!(
            "{}. The last accepted spec stays in effect",
            rejection.message
        );
        verdicts.insert(ConditionType::Accepted, no(reason, &message));
        if let Some(stalled @ (Status::False, ..)) = verdicts.get_mut(&ConditionType::Stalled) {
            *stalled = yes(reason, message);
        }
    } else if let Some((Status::True, _, message)) = verdicts.get_mut(&ConditionType::Accepted)
        && !class.inherited.is_empty()
    {
        *message = format!(
            "{message}. These fields have the class's value unless spec.classRef.explicit lists them: {}",
            class.inherited.join(", ")
        );
    }
}
