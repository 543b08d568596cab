//! What to write instead of a status that the API server rejects for its content or size.
//!
//! Repairs need only what the operator generates itself, such as ordinals, phases and times. Text
//! from the spec or the guest is left out.

use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::status::GuestClusterStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

/// Reason of the event that quotes the error, which may itself quote the rejected text.
pub(super) const EVENT: &str = "StatusRejected";
const OMITTED: &str = "Omitted: see the Stalled condition";
const CAUSE: &str = "The API server rejects the full status, so messages are omitted and edits may \
    not wait for a maintenance window. Repairs continue. See the StatusRejected event for the error";

/// Returns the statuses to try, in order. Each leaves out more of `after`.
pub(super) fn fallbacks(
    before: Option<&GuestClusterStatus>,
    after: &GuestClusterStatus,
    now: Timestamp,
) -> Vec<GuestClusterStatus> {
    let mut status = without_messages(after);
    report(&mut status, before, now);
    let with_spec = |spec: Option<&String>| {
        let mut status = status.clone();
        if let Some(revision) = &mut status.revision {
            revision.spec = spec.cloned();
        }
        status
    };
    let mut all = vec![status.clone()];
    // The stored revision still holds the edits that wait, but would undo the patch of a restore.
    let stored = before
        .filter(|before| before.restore.iter().all(|own| own.phase.is_finished()))
        .and_then(|before| before.revision.as_ref()?.spec.as_ref());
    let is_waiting = after.revision.iter().any(|own| !own.waiting.is_empty());
    all.extend(is_waiting.then(|| with_spec(stored)));
    // As for a spec that is too large for a revision.
    all.push(with_spec(None));
    all.dedup();
    all
}

/// Returns whether `Ready` is not True only because the status is reduced.
pub(super) fn hides_readiness(status: &GuestClusterStatus) -> bool {
    status.conditions.iter().any(|own| {
        own.type_ == ConditionType::Ready.as_str() && own.reason == Reason::WriteRejected.as_str()
    })
}

fn without_messages(status: &GuestClusterStatus) -> GuestClusterStatus {
    let mut status = status.clone();
    let mut messages: Vec<&mut String> = Vec::new();
    messages.extend(status.conditions.iter_mut().map(|own| &mut own.message));
    messages.extend(status.addons.iter_mut().map(|own| &mut own.message));
    messages.extend(status.restore.iter_mut().flat_map(|own| &mut own.message));
    let workers = status.workers.iter_mut().flat_map(|own| &mut own.machines);
    for machine in workers.chain(&mut status.control_plane.machines) {
        messages.extend(&mut machine.bootstrap_warning);
        messages.extend(machine.eviction.iter_mut().flat_map(|own| &mut own.message));
    }
    for message in messages.into_iter().filter(|own| !own.is_empty()) {
        OMITTED.clone_into(message);
    }
    status
}

/// A fault that `Ready` or `Stalled` reports already keeps its reason.
fn report(status: &mut GuestClusterStatus, before: Option<&GuestClusterStatus>, now: Timestamp) {
    let changes = [
        (ConditionType::Ready, "True", "Unknown"),
        (ConditionType::Stalled, "False", "True"),
    ];
    for (type_, normal, rejected) in changes {
        let is_own = |condition: &Condition| condition.type_ == type_.as_str();
        for condition in status.conditions.iter_mut().filter(|own| is_own(own)) {
            CAUSE.clone_into(&mut condition.message);
            if condition.status == normal {
                let mut earlier = before.iter().flat_map(|before| &before.conditions);
                let earlier = earlier.find(|own| is_own(own) && own.status == rejected);
                condition.last_transition_time =
                    earlier.map_or(Time(now), |own| own.last_transition_time.clone());
                rejected.clone_into(&mut condition.status);
                Reason::WriteRejected
                    .as_str()
                    .clone_into(&mut condition.reason);
            }
        }
    }
}
