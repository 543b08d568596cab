//! Infers the revision of a guest that has none stored, from the fields that earlier releases use.

use std::collections::BTreeMap;

use guestcluster_api::restore::Edit;
use guestcluster_api::spec::{GuestCluster, GuestClusterSpec, Image};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::model::version::parse_version;
use crate::model::{baking, digest, window};

/// The limit of a string in status.
const MAX_BYTES: usize = 32_768;

/// The value of `status.pinnedRelease`.
#[derive(Serialize, Deserialize)]
struct Release {
    version: String,
    image: Image,
    /// The own image of each worker pool.
    pools: BTreeMap<String, Option<Image>>,
}

/// Returns `status.pinnedRelease`.
pub(crate) fn pinned_release(running: &GuestClusterSpec) -> Option<String> {
    let is_needed =
        window::can_close(&running.maintenance) && !running.images().all(Image::is_baked);
    let pools = running
        .workers
        .iter()
        .map(|pool| (pool.name.clone(), pool.image.clone()));
    let release = is_needed.then(|| Release {
        version: running.version.clone(),
        image: running.image.clone(),
        pools: pools.collect(),
    })?;
    Some(json!(release).to_string()).filter(|text| text.len() <= MAX_BYTES)
}

/// Returns the spec from before the edit of a restore, and before an upgrade that has not begun.
pub(super) fn revision(cluster: &GuestCluster) -> Option<GuestClusterSpec> {
    let status = cluster.status.as_ref()?;
    let mut spec = match cluster.restore_edit() {
        Edit::None if status.pinned_release.is_none() && status.node_images.is_empty() => {
            return None;
        }
        Edit::None => cluster.spec.clone(),
        _ => before_edit(cluster)?,
    };
    let has_begun = spec.image.is_baked()
        && status
            .node_images
            .iter()
            .any(|image| image.version == spec.version);
    let pinned = status
        .pinned_release
        .as_ref()
        .and_then(|text| serde_json::from_str(text).ok());
    let pinned = pinned.filter(|old: &Release| {
        let version = parse_version(&old.version);
        let mut running = status
            .control_plane
            .machines
            .iter()
            .flat_map(|m| &m.version);
        version < parse_version(&spec.version)
            && running.all(|own| parse_version(own) <= version)
            && !baking::is_restoring(&spec, status)
    });
    match (
        pinned,
        baking::before_upgrade(&spec, status, &status.node_images),
    ) {
        (Some(mut old), _) if !has_begun => {
            (spec.version, spec.image) = (old.version, old.image);
            for pool in &mut spec.workers {
                pool.image = old.pools.remove(&pool.name).unwrap_or(pool.image.take());
            }
        }
        (_, Some(image)) if !has_begun => spec.version.clone_from(&image.version),
        _ => {}
    }
    Some(spec)
}

/// No admission sees inside `revertPatch`, so it counts only if it yields a spec that was in force.
fn before_edit(cluster: &GuestCluster) -> Option<GuestClusterSpec> {
    let (spec, reverted) = (&cluster.spec, reverted(cluster)?);
    let rollout_after = reverted.rollout_after.clone();
    let mut before = if let Some(class) = cluster.class() {
        class.before_restore.as_ref()?.class()?.spec_with(spec)?
    } else {
        reverted.with_operations_of(spec)
    };
    before.rollout_after = match cluster.class() {
        Some(class) => class.rollout_after(rollout_after),
        None => rollout_after,
    };
    before.credentials.kubeconfig_generation = spec.credentials.kubeconfig_generation;
    was_in_force(cluster, &before).then_some(before)
}

/// Applies `revertPatch`. Trust the result only if it [`was_in_force`].
pub(crate) fn reverted(cluster: &GuestCluster) -> Option<GuestClusterSpec> {
    let patch = cluster.spec.restore.as_ref()?.revert_patch.as_ref()?;
    let mut object = json!({ "spec": cluster.requested_spec() });
    json_patch::merge(&mut object, &serde_json::from_str(patch).ok()?);
    serde_json::from_value(object.get_mut("spec")?.take()).ok()
}

/// Returns whether this is the last spec that the guest ran without the edit of a restore.
pub(crate) fn was_in_force(cluster: &GuestCluster, spec: &GuestClusterSpec) -> bool {
    let known = cluster
        .status
        .as_ref()
        .and_then(|status| status.spec_digest.as_ref());
    known.is_some_and(|known| *known == digest(spec))
}

/// Returns `status.specDigest`. It omits what takes effect whichever spec is in force.
pub(crate) fn digest(spec: &GuestClusterSpec) -> String {
    let mut spec = spec.clone().without_operations();
    spec.credentials.kubeconfig_generation = 0;
    digest::digest(&serde_json::to_string(&spec).unwrap_or_default(), 32)
}
