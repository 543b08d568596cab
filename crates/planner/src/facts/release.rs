//! Determines when a guest with named images moves to the version of its spec.

use guestcluster_api::GuestClusterStatus;
use guestcluster_api::operations::{Activity, Mode};
use guestcluster_api::spec::Image;
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::images::Images;
use super::preflight::{image_namespace, running_versions, version_skew};
use crate::manifests;
use crate::model::baking::is_restoring;
use crate::model::desired::{Desired, Pool, Release};
use crate::model::observed::Observed;
use crate::model::version::parse_version;

/// The limit of a string in status.
const MAX_BYTES: usize = 32_768;

/// Returns `status.pinnedRelease`.
pub(crate) fn status(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    mode: Mode,
    now: Timestamp,
) -> Option<String> {
    let spec = &*desired.source.spec;
    let images = Images {
        desired,
        observed,
        initialised: true,
        now,
    };
    let stays = desired.source.pinned.is_some()
        && (!mode.runs(Activity::Rollout)
            || (can_stay(images, previous) && !can_move(images, previous)));
    // A restore ignores the pin, but may fail or be cancelled.
    if stays || is_restoring(spec, previous) {
        return previous.pinned_release.clone();
    }
    let can_close = !spec.maintenance.windows.is_empty() || spec.maintenance.frozen_until.is_some();
    (can_close && previous.initialised && !spec.images().all(Image::is_baked))
        .then(|| {
            let mut release = Release::of(spec);
            // An image that waits for the window may be meant for a version that is edited next.
            if desired.calendar().wait(now).is_some() {
                release.keep_images(previous);
            }
            json!(release).to_string()
        })
        .filter(|text| text.len() <= MAX_BYTES)
}

/// Repairs must not wait for an old image that is gone, or that no machine has joined from.
fn can_stay(images: Images<'_>, previous: &GuestClusterStatus) -> bool {
    let Images {
        desired, observed, ..
    } = images;
    let is_lost = |pool: &Pool| match manifests::local_pvc(desired, desired.image_of(pool)) {
        Some(pvc) => observed.volumes.iter().any(|all| !all.contains_key(pvc)),
        None => images.blocker(pool).is_some_and(|own| own.needs_person),
    };
    running_versions(observed, previous)
        .is_none_or(|(_, highest)| Some(highest) == parse_version(&desired.version))
        && image_namespace(desired, observed).is_none()
        && !desired.pools.iter().any(is_lost)
}

/// With a baked `spec.image`, the pools' own images follow `status.nodeImages` instead.
fn can_move(images: Images<'_>, previous: &GuestClusterStatus) -> bool {
    let desired = &*images.desired.as_requested();
    let next = Images { desired, ..images };
    !desired.image.is_baked()
        && desired.calendar().wait(images.now).is_none()
        && version_skew(desired, images.observed, previous).is_none()
        && desired
            .pools
            .iter()
            .all(|pool| next.blocker(pool).is_none())
}
