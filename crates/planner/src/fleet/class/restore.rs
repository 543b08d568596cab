//! Limits where a guest that is subject to classes restores from.
//!
//! A restore's Pod mounts the Secrets that the request names, and signs requests to its endpoint.

use std::sync::Arc;

use guestcluster_api::backup::{BackupLocation, Destination, GuestClusterBackup};
use guestcluster_api::class::{AppliedClass, GuestClusterClassSpec};
use guestcluster_api::names;
use guestcluster_api::operations::Mode;
use guestcluster_api::restore::{RestorePhase, RestoreStatus};
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_api::status::GuestClusterStatus;
use kube::ResourceExt;
use serde_json::json;

use super::merge;
use crate::model::resolved::ResolvedGuest;

/// Returns the guest's status with a failed restore, if a new request names a location that is not
/// allowed. `backups` returns the guest's backups, or `None` until they are listed.
pub fn refuse_restore(
    cluster: &ResolvedGuest,
    backups: impl FnOnce() -> Option<Vec<Arc<GuestClusterBackup>>>,
) -> Option<GuestClusterStatus> {
    let (status, request) = (cluster.status.as_ref()?, cluster.running.restore.as_ref()?);
    let (class, location) = (cluster.class()?, request.location.as_ref()?);
    let last = status.restore.as_ref();
    if !request.is_due(last) || cluster.mode() == Mode::Paused || !cluster.is_accepted {
        return None;
    }
    let is_named = |destination: &Destination, key: &str| {
        key == location.key_secret && storage(destination) == storage(&location.destination)
    };
    let policy = cluster
        .after_restore()
        .unwrap_or(&cluster.running)
        .backups()
        .map(|policy| policy.location(&cluster.name_any()));
    // A tenant cannot create a PVC.
    let mut claims = location.destination.pvc.iter();
    let is_uploaded =
        claims.any(|pvc| names::is_upload_claim(&cluster.name_any(), &pvc.claim_name));
    if policy.is_some_and(|policy| is_named(&policy.destination, &policy.key_secret))
        || may_override(class, location)
        || is_uploaded
    {
        return None;
    }
    // Only the operator writes a backup's status, and only from an accepted spec.
    let has_used = backups().map(|backups| {
        let mut used = backups
            .iter()
            .filter_map(|backup| backup.status.as_ref()?.location.as_ref());
        used.any(|used| is_named(&used.destination, &used.key_secret))
    });
    let message = match has_used {
        Some(true) => return None,
        Some(false) => {
            "spec.restore.location is not allowed: use the destination and keySecret of the class's \
             backups or of one of this guest's GuestClusterBackups, or ask an administrator to allow \
             them in the class"
        }
        None => "cannot list GuestClusterBackups yet: check their CRD, and restore again",
    };
    let restore = RestoreStatus {
        request: request.clone(),
        version: cluster.running.version.clone(),
        phase: RestorePhase::Failed,
        message: Some(message.to_owned()),
        saved_snapshot: last.and_then(|last| last.saved_snapshot.clone()),
        ..RestoreStatus::default()
    };
    Some(GuestClusterStatus {
        restore: Some(restore),
        ..status.clone()
    })
}

/// Returns what decides which data is read, and who sees which credentials.
fn storage(destination: &Destination) -> (Option<&str>, Option<([&str; 3], bool)>) {
    let s3 = destination.s3.as_ref().map(|s3| {
        let endpoint = s3.endpoint.trim_end_matches('/');
        (
            [endpoint, &s3.bucket, &s3.credentials_secret],
            s3.virtual_hosted_style,
        )
    });
    (destination.pvc.as_ref().map(|pvc| &*pvc.claim_name), s3)
}

/// Returns whether the guest's revision would let the tenant back up to `location`.
fn may_override(class: &AppliedClass, location: &BackupLocation) -> bool {
    let policy = json!({ "destination": location.destination, "keySecret": location.key_secret });
    let spec = GuestClusterSpec {
        backup: serde_json::from_value(policy).ok(),
        ..GuestClusterSpec::default()
    };
    let revision = class.definition.as_ref();
    let revision =
        revision.and_then(|text| serde_json::from_str::<GuestClusterClassSpec>(text).ok());
    // The other fields have their defaults here, which the class's bounds need not admit.
    spec.backup.is_some()
        && revision.is_some_and(|revision| {
            !merge::violations(&spec, &revision).iter().any(|path| {
                let path: Vec<_> = path.split('.').collect();
                matches!(
                    path[..],
                    ["backup"] | ["backup", "destination" | "keySecret", ..]
                )
            })
        })
}
