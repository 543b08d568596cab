//! Derives the spec in force from a guest's stored revision and its candidate (ADR 29).

pub(crate) mod halves;
pub(crate) mod inferred;
mod restore_patch;

use std::sync::Arc;

use guestcluster_api::class::MAX_RECORD_BYTES;
use guestcluster_api::restore::Edit;
use guestcluster_api::spec::{GuestCluster, GuestClusterSpec};
use guestcluster_api::status::Specs;

use super::baking::is_restoring;

/// Replaces `spec` with the one that the guest runs. Outside a cache, use
/// [`InForce`](super::desired::InForce), which cannot be written back.
pub fn put_in_force(cluster: &mut GuestCluster) {
    cluster.apply_class();
    if let Some((spec, edited, specs)) = resolve(cluster)
        && let Some(status) = &mut cluster.status
    {
        cluster.spec = spec;
        (status.edited_spec, status.specs) = (edited.map(Arc::new), Some(Arc::new(specs)));
    }
}

/// Returns the spec in force, the one that a restore would build, and their sources.
fn resolve(cluster: &GuestCluster) -> Option<(GuestClusterSpec, Option<GuestClusterSpec>, Specs)> {
    let status = cluster
        .status
        .as_ref()
        .filter(|_| cluster.has_effective_spec())?;
    let accepted = status
        .specs
        .as_ref()
        .map_or(&cluster.spec, |specs| &specs.accepted);
    let (revision, edit) = (status.revision.as_deref(), cluster.restore_edit());
    let text = revision.and_then(|own| own.spec.as_ref());
    if edit == Edit::None && text.is_some() && text == encode(accepted).as_ref() {
        return None;
    }
    let stored = text.and_then(|text| serde_json::from_str(text).ok());
    let stored = stored.or_else(|| inferred::revision(cluster))?;
    let patch = accepted
        .restore
        .as_ref()
        .and_then(|request| request.revert_patch.as_deref());
    let patched = |into: &_, from: &_| {
        restore_patch::take_patched(into, from, patch, cluster.class().is_some())
    };

    let mut specs = Specs::default();
    specs.accepted.clone_from(accepted);
    specs.candidate = if edit == Edit::None {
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
    let (running, grown, waiting) = if halves::must_wait(&specs.candidate, &stored, waited) {
        let running = halves::join(&specs.candidate, &stored);
        let grown = halves::grown(running.clone(), &specs.candidate);
        let waiting = halves::differences(&grown, &specs.candidate);
        (running, grown, waiting)
    } else {
        (specs.candidate.clone(), specs.candidate.clone(), Vec::new())
    };
    let (mut spec, mut edited) = match edit {
        Edit::Held => (grown.clone(), Some(patched(&grown, accepted))),
        Edit::Revertible => (patched(&grown, accepted), None),
        Edit::None if waiting.is_empty() => return None,
        Edit::None => (grown, None),
    };
    for spec in edited.iter_mut().chain([&mut spec]) {
        set_addon_namespaces(spec, cluster);
    }
    (specs.running, specs.waiting) = (Arc::new(running), waiting);
    Some((spec, edited, specs))
}

/// A stored spec lacks the namespaces of its class's add-ons.
fn set_addon_namespaces(spec: &mut GuestClusterSpec, cluster: &GuestCluster) {
    let earlier = cluster
        .class()
        .and_then(|class| class.before_restore.as_ref()?.class());
    for addon in &mut spec.addons.manifests {
        let mut classes = cluster.class().into_iter().chain(&earlier);
        addon.namespace =
            classes.find_map(|class| class.addon_namespaces.get(&addon.name).cloned());
    }
}

/// Returns `status.revision.spec`.
pub(crate) fn encode(spec: &GuestClusterSpec) -> Option<String> {
    let stored = spec.clone().without_operations();
    serde_json::to_string(&stored)
        .ok()
        .filter(|text| text.len() <= MAX_RECORD_BYTES)
}

/// Returns the spec that waits to be promoted.
pub(crate) fn candidate(cluster: &GuestCluster) -> Option<&GuestClusterSpec> {
    let specs = cluster.status.as_ref()?.specs.as_ref()?;
    (!specs.waiting.is_empty()).then_some(&specs.candidate)
}
