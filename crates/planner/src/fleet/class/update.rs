//! Checks a change of the effective spec. The API server compares only the tenant's specs.

use guestcluster_api::class::AppliedClass;
use guestcluster_api::conditions::Reason;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::{GuestCluster, GuestClusterSpec};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::updates::{CORRECTABLE, FIXED_BY_DATA, RECREATE, hint, immutable_values};
use kube::ResourceExt;

use super::Checked;
use crate::facts::preflight::version_skew;
use crate::model::desired::{Desired, Settings};
use crate::model::observed::Observed;
use crate::model::resolved::ResolvedGuest;
use crate::model::version::minor_release;

pub(super) fn check_update(cluster: &ResolvedGuest, spec: &GuestClusterSpec) -> Checked<()> {
    let before = cluster.class().and_then(AppliedClass::spec);
    let (Some(before), Some(status)) = (before, &cluster.status) else {
        return Ok(());
    };
    let namespace = cluster.namespace().unwrap_or_default();
    let [old, new] =
        [&before, spec].map(|spec| immutable_values(&cluster.defaults().filled(spec), &namespace));
    for ((path, old), new) in old.iter().zip(new.values()) {
        if old != new && !(CORRECTABLE.contains(path) && status.awaits_first_machine()) {
            let mut message = format!(
                "spec.{path} is immutable, but would change from {old} to {new}{}",
                hint(path)
            );
            if !FIXED_BY_DATA.contains(path) {
                message = format!("{message}. {RECREATE}");
            }
            return Err((Reason::ClassViolation, message));
        }
    }
    if before.version == spec.version {
        return Ok(());
    }
    check_version(cluster, status, spec)
}

/// Once accepted, an impossible version would block remediation, or a restore.
fn check_version(
    cluster: &ResolvedGuest,
    status: &GuestClusterStatus,
    spec: &GuestClusterSpec,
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
    let (desired, _) = Desired::parse_partial(
        &GuestCluster::new("", spec.clone()).into(),
        &Settings::default(),
    );
    version_skew(&desired, &Observed::default(), status)
        .map_or(Ok(()), |issue| Err((issue.reason, issue.message)))
}
