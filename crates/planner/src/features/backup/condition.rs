//! The BackupHealthy condition.

use guestcluster_api::conditions::Reason;

use crate::facts::verdict::{Facts, Verdict, no, unknown, yes};

pub(crate) fn healthy(facts: &Facts<'_>) -> Verdict {
    if facts.desired.backup.is_none() {
        return unknown(
            Reason::BackupNotConfigured,
            "The guest has no backups: set spec.backup.enabled to true",
        );
    }
    let Some(state) = &facts.observed.backups else {
        return unknown(
            Reason::Pending,
            "Cannot list GuestClusterBackups yet: check that their CRD is installed",
        );
    };
    match state.reason {
        Reason::BackupVerified => yes(state.reason, &state.message),
        Reason::Pending => unknown(state.reason, &state.message),
        problem => no(problem, &state.message),
    }
}
