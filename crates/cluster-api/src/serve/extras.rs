//! Deletes extra resources: objects labelled to be deleted with a Cluster, such as those of
//! KubeVirt's cloud provider.

use guestcluster_planner::model::observed::Probe;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::action::{Action, Plan};
use super::condition::{Severity, Verdict};
use super::observed::{ExtraKind, Observed};
use crate::serve::observed::Target;

const RETRY_INTERVAL: SignedDuration = SignedDuration::from_secs(5);

/// Deletes the extra resources. Returns `None` only once they are known to be gone.
pub(super) fn reconcile_delete(
    observed: &Observed,
    now: Timestamp,
    plan: &mut Plan,
) -> Option<Verdict> {
    let deleting = |severity, message: String| Some(Verdict::fails("Deleting", severity, message));
    match &observed.extras {
        Probe::Known(all) if all.is_empty() => None,
        Probe::Known(all) => {
            let delete = |(kind, target): &(ExtraKind, Target)| Action::DeleteExtra {
                kind: *kind,
                target: target.clone(),
            };
            plan.actions.extend(all.iter().map(delete));
            deleting(
                Severity::Info,
                format!("deleting {} extra resources", all.len()),
            )
        }
        Probe::Unreachable(reason) => {
            plan.requeue_at(now + RETRY_INTERVAL);
            let message = format!("cannot list extra resources: {reason}");
            deleting(Severity::Warning, message)
        }
        Probe::NotProbed => deleting(Severity::Info, "listing extra resources".to_owned()),
    }
}
