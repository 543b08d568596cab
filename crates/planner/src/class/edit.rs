//! Lets a guest return from the edit of a restore. Admitting its earlier spec again could fail, for
//! example above a lowered quota.

use guestcluster_api::GuestCluster;
use guestcluster_api::class::{AppliedClass, BeforeRestore};
use guestcluster_api::restore::Edit;

use crate::desired::was_in_force;

/// Keeps the guest's current `status.class` in the next, for as long as an edit can be reverted.
pub(super) fn remember(cluster: &GuestCluster, next: Option<AppliedClass>) -> Option<AppliedClass> {
    let request = cluster
        .spec
        .restore
        .as_ref()
        .filter(|_| cluster.restore_edit() != Edit::None);
    let before_restore = request.map(|request| {
        let mut class = cluster.class().cloned().unwrap_or_default();
        let saved = class
            .before_restore
            .take()
            .filter(|saved| saved.id == request.id);
        saved.unwrap_or_else(|| {
            // One that has the edit already must not come into force if the revert is rejected.
            if !class
                .spec_with(&cluster.spec)
                .is_some_and(|spec| was_in_force(cluster, &spec))
            {
                class.effective_spec = None;
            }
            BeforeRestore::new(request.id, &class)
        })
    });
    Some(AppliedClass {
        before_restore,
        ..next?
    })
}

/// Returns the guest with its earlier `status.class`, once an edit no longer waits for its restore.
/// Whatever the spec says now is then admitted as a change of that.
pub(super) fn withdrawn(cluster: &GuestCluster) -> Option<GuestCluster> {
    let (status, class) = (cluster.status.as_ref()?, cluster.class()?);
    let saved = class.before_restore.as_ref()?;
    let mut requests = cluster.spec.restore.iter();
    let is_requested =
        requests.any(|request| request.id == saved.id && request.revert_patch.is_some());
    if is_requested || Edit::of(saved.id, status.restore.as_ref()) != Edit::Held {
        return None;
    }
    let mut before = cluster.clone();
    before.status.as_mut()?.class = Some(Box::new(AppliedClass {
        requested: class.requested.clone(),
        ..saved.class()?
    }));
    Some(before)
}
