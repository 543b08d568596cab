//! The steps of class admission that come before a guest is planned. The operator and the simulator
//! both carry them out.

use std::sync::Arc;

use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::class::{AppliedClass, GuestClusterClass};
use guestcluster_api::conditions::Reason;
use guestcluster_api::rollout::GuestClusterRollout;
use guestcluster_api::status::GuestClusterStatus;

use super::rollout::releases;
use super::rollout::withdrawal::with_rollouts;
use super::{Admission, admit_existing, frozen, needs_admission, refuse_restore, reject};
use crate::model::access::only_revokes;
use crate::model::resolved::ResolvedGuest;

/// Returns a class by name.
pub type Classes<'a> = &'a dyn Fn(&str) -> Option<Arc<GuestClusterClass>>;
/// Returns a guest's backups, or `None` until they are listed.
pub type Backups<'a> = &'a dyn Fn() -> Option<Vec<Arc<GuestClusterBackup>>>;

/// The inputs of [`next_step`].
pub struct Sequence<'a> {
    /// The guest and its class.
    pub admission: Admission<'a>,
    /// `None` until classes are listed.
    pub classes: Option<Classes<'a>>,
    /// All fleet rollouts.
    pub rollouts: &'a [Arc<GuestClusterRollout>],
    /// Returns the tenant label that the guest's objects have already.
    pub tenant: &'a dyn Fn() -> Option<String>,
    /// The guest's backups.
    pub backups: Backups<'a>,
    /// The effective spec of the last dry run, with its result.
    pub dry_run: Option<&'a (String, DryRun)>,
}

/// What the API server says of an effective spec. It has validated only the tenant's part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DryRun {
    /// The CRD accepts it.
    Valid,
    /// The CRD's objection.
    Invalid(String),
    /// The error of the request.
    Failed(String),
}

/// What to do next.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Send this effective spec as a dry run, and ask again.
    DryRun(String),
    /// Write this `status.class`.
    Record(Option<Box<AppliedClass>>),
    /// `status.class` is current.
    Conclude(Outcome),
}

/// How a reconcile goes on after admission.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// Write this status, which fails a restore before the planner sees it.
    RefuseRestore(Box<GuestClusterStatus>),
    /// Plan the guest.
    Plan,
    /// The guest has no spec to run.
    Wait,
}

/// Returns the next step.
pub fn next_step(input: &Sequence<'_>) -> Step {
    let cluster = input.admission.cluster;
    let is_removed = cluster.metadata.deletion_timestamp.is_some() && !cluster.is_protected();
    if is_removed || !needs_admission(cluster, input.admission.namespace) {
        return Step::Conclude(Outcome::Plan);
    }
    let next = match next_class(input) {
        Ok(next) => next,
        Err(spec) => return Step::DryRun(spec),
    };
    if next.as_ref() != cluster.class() {
        return Step::Record(next.map(Box::new));
    }
    Step::Conclude(outcome(cluster, input.backups))
}

/// Returns what follows from the stored `status.class`.
pub fn outcome(cluster: &ResolvedGuest, backups: Backups<'_>) -> Outcome {
    match refuse_restore(cluster, backups) {
        Some(status) => Outcome::RefuseRestore(Box::new(status)),
        None if cluster.is_accepted || only_revokes(cluster) => Outcome::Plan,
        None => Outcome::Wait,
    }
}

/// Fails with the effective spec that needs a dry run first.
fn next_class(input: &Sequence<'_>) -> Result<Option<AppliedClass>, String> {
    let Admission {
        cluster,
        class,
        now,
        ..
    } = input.admission;
    let previous = cluster.class();
    if input.classes.is_none() && cluster.requested.class_ref.is_some() {
        let current =
            previous.filter(|class| class.observed_generation == cluster.metadata.generation);
        let message = "Cannot list GuestClusterClasses yet: check that their CRD is installed";
        let known = frozen(cluster).or_else(|| current.cloned());
        return Ok(known.or_else(|| Some(reject(cluster, Reason::Pending, message))));
    }
    let rollouts = input.rollouts.iter().map(AsRef::as_ref);
    let has_turn =
        class.is_some_and(|class| rollouts.clone().any(|own| releases(own, class, cluster)));
    let admission = Admission {
        update: input.admission.update || has_turn,
        ..input.admission
    };
    let Some(next) = admit_existing(&admission, (input.tenant)().as_deref()) else {
        return Ok(None);
    };
    let applied = next.name.as_ref().and_then(|name| input.classes?(name));
    let next = with_rollouts(next, cluster, applied.as_deref(), rollouts, now);
    let is_new =
        next.name.is_some() && previous.is_none_or(|own| own.effective_spec != next.effective_spec);
    let Some(spec) = next.effective_spec.as_ref().filter(|_| is_new) else {
        return Ok(Some(next));
    };
    let (_, result) = input
        .dry_run
        .filter(|(sent, _)| sent == spec)
        .ok_or_else(|| spec.clone())?;
    Ok(Some(match result {
        DryRun::Valid => next,
        DryRun::Invalid(error) => reject(
            cluster,
            Reason::ClassViolation,
            &format!("Merged with its class, {error}"),
        ),
        DryRun::Failed(error) => reject(
            cluster,
            Reason::Pending,
            &format!("Cannot validate the spec: {error}"),
        ),
    }))
}
