//! Checks a change of the effective spec. The API server compares only the tenant's specs.

use guestcluster_api::class::AppliedClass;
use guestcluster_api::conditions::Reason;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::updates::{
    FIXED_BY_DATA, RECREATE, hint, immutable_values, is_forward, refused,
};
use kube::ResourceExt;

use super::Checked;
use crate::facts::preflight::{downgrade, skew_of};
use crate::model::baking::is_restoring;
use crate::model::observed::Observed;
use crate::model::resolved::ResolvedGuest;
use crate::model::revision::steps::versions_between;
use crate::model::version::minor_release;

/// `class` is the revision that `spec` was merged with, as JSON.
pub(super) fn check_update(
    cluster: &ResolvedGuest,
    spec: &GuestClusterSpec,
    class: Option<&str>,
) -> Checked<()> {
    let before = cluster.class().and_then(AppliedClass::spec);
    let (Some(before), Some(status)) = (before, &cluster.status) else {
        return Ok(());
    };
    let namespace = cluster.namespace().unwrap_or_default();
    let [old, new] =
        [&before, spec].map(|spec| immutable_values(&cluster.defaults().filled(spec), &namespace));
    if let Some(path) = refused(&old, &new, status) {
        let mut message = format!(
            "spec.{path} is immutable, but would change from {} to {}{}",
            old[path],
            new[path],
            hint(path)
        );
        if !FIXED_BY_DATA.contains(&path) {
            message = format!("{message}. {RECREATE}");
        }
        return Err((Reason::ClassViolation, message));
    }
    // A failed restore could not revert it.
    let begins = |path: &&&str| old[**path] != new[**path] && is_forward(path, &old, &new);
    if let Some(path) = old
        .keys()
        .find(begins)
        .filter(|_| is_restoring(&cluster.requested, status))
    {
        return Err((
            Reason::Restoring,
            format!("spec.{path} can change once the restore has ended"),
        ));
    }
    if before.version == spec.version {
        return Ok(());
    }
    check_version(cluster, status, spec, class)
}

/// Once accepted, an impossible version would block remediation, or a restore.
fn check_version(
    cluster: &ResolvedGuest,
    status: &GuestClusterStatus,
    spec: &GuestClusterSpec,
    class: Option<&str>,
) -> Checked<()> {
    let last = status.restore.as_ref();
    if let Some(restore) = last.filter(|restore| !restore.phase.is_finished()) {
        if restore.phase == RestorePhase::Cancelling
            || minor_release(&restore.version) == minor_release(&spec.version)
        {
            return Ok(());
        }
        let message = format!(
            "spec.version stays {} until the restore ends: wait for it, or cancel it",
            restore.version
        );
        return Err((Reason::Restoring, message));
    }
    // A restore may go back.
    let last_id = last.map_or(0, |restore| restore.request.id);
    if cluster.running.restore.iter().any(|next| next.id > last_id) {
        return Ok(());
    }
    let observed = &Observed::default();
    let issue = match (&status.revision, &status.version) {
        (Some(_), Some(running)) => {
            versions_between(running, spec, class)?;
            downgrade(&spec.version, observed, status)
        }
        _ => skew_of(&spec.version, observed, status),
    };
    issue.map_or(Ok(()), |issue| Err((issue.reason, issue.message)))
}
