//! Reads what earlier releases stored, so that the rest knows one format.
//!
//! These are functions on read, because paused guests and old backups are never rewritten.

use std::collections::BTreeMap;

use guestcluster_api::defaults::{Defaults, ENCRYPTION};
use guestcluster_api::restore::Edit;
use guestcluster_api::spec::{GuestClusterSpec, Image, MaxPerHostPolicy};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::updates::ISSUER;
use serde::Deserialize;
use serde_json::Value;

use super::baking;
use super::resolved::ResolvedGuest;
use super::revision::restore_patch::{reverted, was_in_force};
use super::version::parse_version;

/// The value of `status.pinnedRelease`.
#[derive(Deserialize)]
struct Release {
    version: String,
    image: Image,
    /// The own image of each worker pool.
    pools: BTreeMap<String, Option<Image>>,
}

/// Returns the revision of a guest that has none stored: its spec from before the edit of a restore,
/// and before an upgrade that has not begun.
pub(super) fn revision(cluster: &ResolvedGuest) -> Option<GuestClusterSpec> {
    let status = cluster.status.as_ref()?;
    let mut spec = match cluster.restore_edit() {
        Edit::None if status.pinned_release.is_none() && status.node_images.is_empty() => {
            return None;
        }
        Edit::None => GuestClusterSpec::clone(&cluster.running),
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
fn before_edit(cluster: &ResolvedGuest) -> Option<GuestClusterSpec> {
    let (spec, reverted) = (&cluster.running, reverted(cluster)?);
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
    cluster.defaults().fill(&mut before);
    was_in_force(cluster, &before).then_some(before)
}

/// Release 0.3.0 read a switch that is off as unset, also over a class, and stored it so in revisions.
pub(super) fn unset_switches(spec: &mut GuestClusterSpec, status: Option<&GuestClusterStatus>) {
    if status.is_some_and(|own| !own.awaits_first_machine() && Defaults::of(own).is_empty()) {
        spec.control_plane.encryption_at_rest.take_if(|on| !*on);
        spec.load_balancers.enabled.take_if(|on| !*on);
        if let Some(backup) = spec.backup.as_mut().filter(|own| !own.is_built_in()) {
            backup.volume_snapshots.take_if(|on| !*on);
        }
        spec.max_per_host_policy
            .take_if(|own| *own == MaxPerHostPolicy::Report);
    }
}

/// After a rollback, release 0.3.0 stores a revision without the defaults that its machines have.
pub(super) fn keep_encryption(stored: &mut GuestClusterSpec, guest: &ResolvedGuest) {
    let own = &mut stored.control_plane.encryption_at_rest;
    if own.is_none() && guest.defaults().has(ENCRYPTION) {
        *own = guest.running.control_plane.encryption_at_rest;
    }
}

/// Parses the immutable values in a lasting record. `paths` are those that are recorded today.
pub(crate) fn immutable_values<'a>(
    text: &str,
    paths: impl Iterator<Item = &'a str>,
) -> BTreeMap<String, Value> {
    let mut recorded: BTreeMap<String, Value> = serde_json::from_str(text).unwrap_or_default();
    if !recorded.is_empty() {
        recorded.entry(ISSUER.to_owned()).or_default();
    }
    // These fields were recorded as one value.
    if let Some(network) = recorded.remove("network") {
        let field = |path: &str| {
            Some((
                path.to_owned(),
                network[path.strip_prefix("network.")?].clone(),
            ))
        };
        recorded.extend(paths.filter_map(field));
    }
    recorded
}

/// Release 0.3.0 recorded a waiting rename among the settings in `status.newerSettings`.
pub(crate) fn is_setting(path: &str) -> bool {
    path != "status.revision.waiting"
}
