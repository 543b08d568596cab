//! Lets a guest return from the edit of a restore. Admitting its earlier spec again could fail, for
//! example above a lowered quota.

use std::sync::Arc;

use guestcluster_api::class::{AppliedClass, BeforeRestore};
use guestcluster_api::restore::Edit;

use crate::model::resolved::ResolvedGuest;
use crate::model::revision::restore_patch::{reverted, was_in_force};

/// Returns the `status.class` that `decide` gives the guest, after undoing a withdrawn edit.
pub(super) fn track(
    cluster: &ResolvedGuest,
    decide: impl Fn(&ResolvedGuest) -> Option<AppliedClass>,
) -> Option<AppliedClass> {
    let Some(before) = withdrawn(cluster) else {
        return remember(cluster, decide);
    };
    remember(&before, decide).map(|next| keep_held(cluster, next))
}

/// Keeps the guest's current `status.class` in the next, for as long as an edit can be reverted.
fn remember(
    cluster: &ResolvedGuest,
    decide: impl Fn(&ResolvedGuest) -> Option<AppliedClass>,
) -> Option<AppliedClass> {
    let next = AppliedClass {
        before_restore: None,
        ..decide(cluster)?
    };
    let request = cluster.running.restore.as_ref();
    let request = request
        .filter(|request| request.revert_patch.is_some() && cluster.restore_edit() != Edit::None);
    let before_restore = request.and_then(|request| {
        let has_spec = |class: &&AppliedClass| class.effective_spec.is_some();
        let current = cluster.class().filter(has_spec);
        let mut class = current.or_else(|| Some(&next).filter(has_spec))?.clone();
        // A guest is first tied to classes, and then names one.
        if current.is_none_or(|current| current.name.is_none() && next.name.is_some())
            && let Some(earlier) = unedited(cluster).and_then(|earlier| decide(&earlier))
            && earlier.rejection.is_none()
            && (current.is_none() || has_run(cluster, &earlier))
        {
            return Some(BeforeRestore::new(request.id, &earlier));
        }
        let saved = class
            .before_restore
            .take()
            .filter(|saved| saved.id == request.id);
        saved.or_else(|| Some(BeforeRestore::new(request.id, &class)))
    });
    Some(AppliedClass {
        before_restore,
        ..next
    })
}

/// Returns a guest that gets its first class during a restore, with the spec that it last ran.
/// A class that the edit itself names is reverted with it.
fn unedited(cluster: &ResolvedGuest) -> Option<ResolvedGuest> {
    let requested = &cluster.requested;
    let mut spec = reverted(cluster)?.with_operations_of(requested);
    spec.credentials.kubeconfig_generation = requested.credentials.kubeconfig_generation;
    let class = spec.class_ref.take();
    if class != requested.class_ref || !was_in_force(cluster, &spec) {
        return None;
    }
    spec.class_ref = class;
    let mut earlier = cluster.assuming(spec);
    earlier.requested = Arc::clone(&earlier.running);
    if let Some(class) = &mut earlier.status.as_mut()?.class {
        class.before_restore = None;
    }
    Some(earlier)
}

fn has_run(cluster: &ResolvedGuest, class: &AppliedClass) -> bool {
    let spec = class.spec_with(&cluster.running);
    spec.is_some_and(|spec| was_in_force(cluster, &spec))
}

/// Keeps the spec from before a restore's patch for as long as the class rejects the revert. After a
/// take-back, no other saved spec lacks the patch.
fn keep_held(cluster: &ResolvedGuest, mut next: AppliedClass) -> AppliedClass {
    if next.rejection.is_some() && next.before_restore.is_none() && !has_run(cluster, &next) {
        next.before_restore = cluster
            .class()
            .and_then(|class| class.before_restore.clone());
    }
    next
}

/// Returns the guest with its earlier `status.class`, once an edit no longer waits for its restore.
/// Whatever the spec says now is then admitted as a change of that.
fn withdrawn(cluster: &ResolvedGuest) -> Option<ResolvedGuest> {
    let (status, class) = (cluster.status.as_ref()?, cluster.class()?);
    let saved = class.before_restore.as_ref()?;
    let mut requests = cluster.running.restore.iter();
    let is_requested =
        requests.any(|request| request.id == saved.id && request.revert_patch.is_some());
    if is_requested || Edit::of(saved.id, status.restore.as_ref()) != Edit::Held {
        return None;
    }
    let mut before = cluster.clone();
    before.status.as_mut()?.class = Some(Box::new(saved.class()?));
    Some(before)
}
