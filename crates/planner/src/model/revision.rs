//! Derives the spec in force from a guest's stored revision and its candidate (ADR 29).

pub mod halves;
pub(crate) mod restore_patch;
pub mod staged;
pub mod steps;

use std::sync::Arc;

use guestcluster_api::restore::Edit;
use guestcluster_api::spec::GuestClusterSpec;
use serde_json::json;

use super::baking::is_restoring;
use super::migrate;
use super::resolved::ResolvedGuest;

/// All annotations of an object may have 256 KiB.
const MAX_RECORDED_BYTES: usize = 128 * 1024;

/// The specs beside the one in force.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Specs {
    /// The newest accepted spec, without the edit of a restore that has not completed.
    pub(crate) candidate: GuestClusterSpec,
    /// The stored revision's machines, with the candidate's live half.
    pub(crate) revision: Arc<GuestClusterSpec>,
    /// The fields in which those two differ.
    pub(crate) waiting: Vec<String>,
    /// The revisions between them.
    pub(crate) steps: Result<Vec<GuestClusterSpec>, steps::Refusal>,
    /// What a restore with an edit would build.
    pub(crate) after_restore: Option<GuestClusterSpec>,
}

/// Returns the spec in force and its sources, unless that is the accepted spec, which `guest` runs.
pub(super) fn resolve(
    guest: &ResolvedGuest,
    large: Option<&str>,
) -> Option<(GuestClusterSpec, Specs)> {
    let status = guest.status.as_ref().filter(|_| guest.is_accepted)?;
    let (accepted, edit) = (&*guest.running, guest.restore_edit());
    let revision = status.revision.as_deref();
    let text = revision.and_then(|own| own.spec.as_deref()).or(large);
    if edit == Edit::None && text.is_some_and(|text| text == encode(accepted)) {
        return None;
    }
    let stored = text.and_then(|text| serde_json::from_str(text).ok());
    let mut stored = stored.or_else(|| migrate::revision(guest))?;
    migrate::keep_encryption(&mut stored, guest);
    let patch = accepted
        .restore
        .as_ref()
        .and_then(|request| request.revert_patch.as_deref());
    let patched = |into: &_, from: &_| {
        restore_patch::take_patched(into, from, patch, guest.class().is_some())
    };
    let candidate = if edit == Edit::None {
        accepted.clone()
    } else {
        patched(accepted, &stored)
    };
    // The last phase of a restore can no longer be cancelled.
    let keeps_patch = edit == Edit::None && patch.is_some() && is_restoring(accepted, status);
    let stored = if keeps_patch {
        patched(&stored, accepted)
    } else {
        stored
    };
    let waited = revision.map_or(&[][..], |own| &own.waiting);
    let (joined, grown, waiting) = if halves::must_wait(&candidate, &stored, waited) {
        let joined = halves::with_one_way_of(halves::join(&candidate, &stored), &stored);
        let mut grown = halves::grown(joined.clone(), &candidate);
        halves::keep_removed_pools(&mut grown, &candidate, status);
        let waiting = halves::differences(&grown, &candidate);
        (joined, grown, waiting)
    } else {
        (candidate.clone(), candidate.clone(), Vec::new())
    };
    let (mut running, mut after_restore) = match edit {
        Edit::Held => (grown.clone(), Some(patched(&grown, accepted))),
        Edit::Revertible => (patched(&grown, accepted), None),
        Edit::None if waiting.is_empty() => return None,
        Edit::None => (grown, None),
    };
    for spec in after_restore.iter_mut().chain([&mut running]) {
        set_addon_namespaces(spec, guest);
    }
    let class = guest.class().and_then(|class| class.definition.as_deref());
    let specs = Specs {
        steps: if waiting.is_empty() {
            Ok(Vec::new())
        } else {
            steps::before(&joined, &candidate, status, class)
        },
        candidate,
        revision: Arc::new(joined),
        waiting,
        after_restore,
    };
    Some((running, specs))
}

/// A stored spec lacks the namespaces of its class's add-ons.
fn set_addon_namespaces(spec: &mut GuestClusterSpec, guest: &ResolvedGuest) {
    let earlier = guest
        .class()
        .and_then(|class| class.before_restore.as_ref()?.class());
    for addon in &mut spec.addons.manifests {
        let mut classes = guest.class().into_iter().chain(&earlier);
        addon.namespace =
            classes.find_map(|class| class.addon_namespaces.get(&addon.name).cloned());
    }
}

/// Returns a spec in the form of `status.revision.spec`.
pub(crate) fn encode(spec: &GuestClusterSpec) -> String {
    serde_json::to_string(&spec.clone().without_operations()).unwrap_or_default()
}

/// Returns whether the lasting record has room for an encoded spec.
pub(crate) fn fits_record(text: &str) -> bool {
    json!(text).to_string().len() <= MAX_RECORDED_BYTES
}
