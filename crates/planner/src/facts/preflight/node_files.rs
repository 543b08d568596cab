//! Refuses a node file at a path that the operator writes too.
//!
//! A guest that already has such a file keeps it, so that it can still be repaired and upgraded.

use guestcluster_api::conditions::Reason;
use guestcluster_api::status::GuestClusterStatus;

use super::PreflightIssue;
use crate::manifests::bootstrap_options;
use crate::model::desired::Desired;
use crate::model::observed::Observed;

fn reserved_paths(desired: &Desired) -> Vec<String> {
    let mut paths = Vec::new();
    for pool in &desired.pools {
        let files = pool.node.merged().files;
        if !files.is_empty() {
            let options = bootstrap_options(desired, pool, None);
            let own = files.into_iter().map(|file| file.path);
            paths.extend(own.filter(|path| options.reserves(path)));
        }
    }
    paths
}

fn issue(path: &str) -> PreflightIssue {
    PreflightIssue {
        reason: Reason::PathReserved,
        message: format!(
            "The operator writes {path} itself, so one of the two files is lost: give the entry of \
             node.files another path, or remove the setting that generates this file"
        ),
    }
}

pub(super) fn in_use(desired: &Desired) -> Option<PreflightIssue> {
    reserved_paths(desired).first().map(|path| issue(path))
}

/// A guest that is recreated from a backup, adopted or taken back is not new.
pub(super) fn in_new_guest(
    desired: &Desired,
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Option<PreflightIssue> {
    let is_new = status.control_plane.last_ordinal == 0
        && observed.vms.is_empty()
        && observed.predecessor.is_none()
        && desired.restore.is_none();
    is_new.then(|| in_use(desired))?
}

pub(super) fn in_edit(running: &Desired, candidate: &Desired) -> Option<PreflightIssue> {
    let (before, after) = (reserved_paths(running), reserved_paths(candidate));
    let added = after.iter().find(|path| !before.contains(path));
    added.map(|path| issue(path))
}
