//! Determines whether a guest waits for a baked image.

use guestcluster_api::Reason;
use guestcluster_capacity::Quantity;
use k8s_openapi::jiff::Timestamp;

use super::Context;
use crate::model::action::Blocker;
use crate::model::baking::predates;
use crate::model::desired::{Desired, Pool};
use crate::model::observed::Observed;

pub(crate) fn awaits_fresh_image(desired: &Desired, now: Timestamp) -> bool {
    let image = desired.source.node_image.as_ref();
    image.is_some_and(|image| predates(&image.name, desired.rollout_after, now))
}

/// Returns why the pool cannot clone its baked image.
pub(crate) fn blocker(context: &Context<'_>, pool: &Pool) -> Option<Blocker> {
    let (desired, observed) = (context.desired, context.observed);
    if !desired.image_of(pool).is_baked() {
        return None;
    }
    let image = desired.source.node_image.as_ref();
    let Some(image) = image.filter(|image| observed.node_images.baked.contains(image)) else {
        return Some(progress(desired, observed));
    };
    let [has, needs] =
        [&pool.machine.root_disk.size, &image.size].map(|size| size.parse::<Quantity>().ok());
    (has < needs).then(|| {
        let message = format!(
            "The root disk of pool {} is smaller than the node image: set rootDisk.size to {} or more",
            pool.name, image.size
        );
        Blocker::for_user(Reason::ImagePending, message)
    })
}

/// Returns the state of the bake that the guest waits for.
pub(crate) fn progress(desired: &Desired, observed: &Observed) -> Blocker {
    let version = &desired.version;
    let known = observed.node_images.progress.get(version).cloned();
    known.unwrap_or_else(|| {
        Blocker::wait(
            Reason::ImagePending,
            format!("Waiting for the node image of {version}"),
        )
    })
}
