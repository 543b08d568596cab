//! Chooses a guest's baked images. `fleet::baking` makes them.

use guestcluster_api::status::NodeImageStatus;
use guestcluster_api::{GuestClusterStatus, Reason};
use k8s_openapi::jiff::Timestamp;

use crate::facts::baking;
use crate::facts::verdict::{Facts, Verdict, no};
use crate::model::baking::predates;
use crate::model::desired::Desired;
use crate::model::observed::Observed;
use crate::model::version::parse_version;

/// Returns `status.nodeImages`. An image is kept for as long as a status lists it.
pub(crate) fn statuses(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> Vec<NodeImageStatus> {
    let specs = [desired, desired.after_restore()]
        .into_iter()
        .filter(|spec| spec.image.is_baked());
    let mut images: Vec<_> = specs
        .filter_map(|spec| choose(spec, observed, now))
        .cloned()
        .collect();
    images.dedup_by_key(|image| image.version.clone());
    // Reverting an upgrade, or restoring a backup from before it, needs no download.
    let running = parse_version(previous.version.as_ref().unwrap_or(&desired.version))
        .filter(|_| desired.image.is_baked());
    let earlier = previous
        .node_images
        .iter()
        .filter_map(|image| parse_version(&image.version));
    let last = earlier
        .filter(|version| Some(version) < running.as_ref())
        .max();
    for image in &previous.node_images {
        let version = parse_version(&image.version);
        if (version == last || version == running || has_clone(observed, image))
            && images.iter().all(|other| other.version != image.version)
        {
            images.push(image.clone());
        }
    }
    images
}

fn has_clone(observed: &Observed, image: &NodeImageStatus) -> bool {
    observed
        .disks
        .values()
        .any(|disk| disk.node_image.as_ref() == Some(&image.name))
}

/// A guest keeps its image, however many are baked after it, until `rolloutAfter` asks for a newer one.
fn choose<'a>(
    desired: &'a Desired,
    observed: &'a Observed,
    now: Timestamp,
) -> Option<&'a NodeImageStatus> {
    let chosen = desired.source.node_image.as_ref();
    let rank = |image: &'a NodeImageStatus| {
        let is_fresh = !predates(&image.name, desired.rollout_after, now);
        // Reverting `rolloutAfter` returns to the image that the machines have.
        let merits = [is_fresh, has_clone(observed, image), Some(image) == chosen];
        (image.version == desired.version && merits.contains(&true)).then_some((merits, image))
    };
    let candidates = observed.node_images.baked.iter().filter_map(rank);
    let best = candidates.max_by_key(|(merits, image)| (*merits, &image.name));
    // Golden images outlast a deleted source.
    best.map(|(_, image)| image).or(chosen)
}

/// Reports a rollout that waits for its image.
pub(crate) fn refresh(facts: &Facts<'_>) -> Option<Verdict> {
    baking::awaits_fresh_image(facts.desired, facts.now).then(|| {
        let progress = baking::progress(facts.desired, facts.observed).message;
        no(
            Reason::ImagePending,
            format!("spec.rolloutAfter needs a fresh node image. {progress}"),
        )
    })
}
