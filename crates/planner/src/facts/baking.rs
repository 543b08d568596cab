//! Determines what waits for a baked image.

use guestcluster_api::conditions::Reason;
use k8s_openapi::jiff::Timestamp;

use crate::model::action::Blocker;
use crate::model::baking::{fits, predates};
use crate::model::desired::{Desired, Pool};
use crate::model::observed::{Disk, Observed};

pub(crate) fn awaits_fresh_image(desired: &Desired, now: Timestamp) -> bool {
    let image = desired.source.node_image.as_ref();
    image.is_some_and(|image| predates(&image.name, desired.rollout_after, now))
}

/// Returns why the pool cannot clone its baked image.
pub(crate) fn blocker(desired: &Desired, observed: &Observed, pool: &Pool) -> Option<Blocker> {
    if !desired.image_of(pool).is_baked() {
        return None;
    }
    let Some(image) = &desired.source.node_image else {
        return Some(progress(observed, &desired.version));
    };
    if !observed.node_images.baked.contains(image) {
        let mut blocker = progress(observed, &desired.version);
        blocker.message = format!(
            "The node image {}/{} was deleted or is unreachable. {}",
            image.namespace, image.name, blocker.message
        );
        return Some(blocker);
    }
    (!fits(&image.size, &pool.machine.root_disk)).then(|| {
        let message = format!(
            "The root disk of pool {} is smaller than the node image: set rootDisk.size to {} or more",
            pool.name, image.size
        );
        Blocker::for_user(Reason::ImagePending, message)
    })
}

/// Returns whether the disk waits for a source that is gone, and that the guest has left.
pub(crate) fn has_lost_source(desired: &Desired, observed: &Observed, disk: &Disk) -> bool {
    let current = desired.source.node_image.as_ref();
    let mut images = observed.node_images.baked.iter().chain(current);
    let source = disk.node_image.as_ref().filter(|_| current.is_some());
    !disk.is_populated() && source.is_some_and(|name| images.all(|image| image.name != *name))
}

/// Returns the state of a version's bake.
pub(crate) fn progress(observed: &Observed, version: &str) -> Blocker {
    let known = observed.node_images.progress.get(version).cloned();
    known.unwrap_or_else(|| {
        Blocker::wait(
            Reason::ImagePending,
            format!("Waiting for the node image of {version}"),
        )
    })
}
