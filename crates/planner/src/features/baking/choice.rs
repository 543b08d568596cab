//! A guest leaves its image only for one that every pool can clone.

use guestcluster_api::status::{GuestClusterStatus, NodeImageStatus};
use k8s_openapi::jiff::Timestamp;

use crate::facts::baking::progress;
use crate::facts::images::Images;
use crate::model::baking::{baked_at, before_upgrade, fits_all, is_restoring, predates};
use crate::model::desired::{Desired, Pool};
use crate::model::observed::Observed;
use crate::model::version::parse_version;

/// Returns `status.nodeImages` and `status.nextNodeImage`. An image is kept while a status lists it.
pub(crate) fn statuses(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> (Vec<NodeImageStatus>, Option<Box<NodeImageStatus>>) {
    let chooser = |desired| Chooser {
        desired,
        observed,
        previous,
        now,
    };
    let (current, mut next) = chooser(desired).choose();
    if let Some(candidate) = desired.candidate().filter(|own| own.image.is_baked())
        && (candidate.version != desired.version || !desired.image.is_baked())
    {
        next = chooser(candidate).best(&candidate.version, false);
    }
    let edited = desired
        .source
        .edited
        .as_ref()
        .map(|_| chooser(desired.after_restore()).choose());
    let (restored, next_restored) = edited.unwrap_or_default();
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
    let kept = previous.node_images.iter().filter(|image| {
        let version = parse_version(&image.version);
        // To an earlier release, listing the image of `spec.version` puts it in force.
        let is_decided = current.is_some() && image.version == *desired.requested_version();
        !is_decided && (version == last || version == running || has_clone(observed, image))
    });
    let mut images: Vec<NodeImageStatus> = Vec::new();
    for image in current.into_iter().chain(restored).chain(kept) {
        if images.iter().all(|other| other.version != image.version) {
            images.push(image.clone());
        }
    }
    (images, next.or(next_restored).cloned().map(Box::new))
}

/// Returns `status.nodeImageTime`.
pub(crate) fn oldest_in_use(observed: &Observed) -> Option<Timestamp> {
    let disks = observed
        .disks
        .values()
        .filter(|disk| disk.meta.machine.is_some());
    disks
        .filter_map(|disk| baked_at(disk.node_image.as_ref()?))
        .min()
}

fn has_clone(observed: &Observed, image: &NodeImageStatus) -> bool {
    let mut disks = observed.disks.values();
    disks.any(|disk| disk.node_image.as_ref() == Some(&image.name))
}

struct Chooser<'a> {
    desired: &'a Desired,
    observed: &'a Observed,
    previous: &'a GuestClusterStatus,
    now: Timestamp,
}

impl<'a> Chooser<'a> {
    /// Returns the image in force, and a better one that does not work yet.
    fn choose(&self) -> (Option<&'a NodeImageStatus>, Option<&'a NodeImageStatus>) {
        if !self.desired.image.is_baked() {
            return (None, None);
        }
        let (version, all) = (&self.desired.version, &self.previous.node_images);
        let listed = all.iter().find(|image| image.version == *version);
        // A cordoned host is no reason to give an image up.
        let Some((current, served)) = listed.and_then(|image| {
            let served = self.by_pool(image, |images, pool| images.blocker(pool).is_none());
            served.contains(&true).then_some((image, served))
        }) else {
            return (self.any().or(listed), None);
        };
        // A guest keeps its image, however many are baked after it, until `rolloutAfter` asks for a
        // newer one. Golden images even outlast their source.
        let has_copies = !self.observed.node_images.baked.contains(current)
            && !predates(&current.name, self.desired.rollout_after, self.now)
            && !self.serves(current).contains(&false);
        match self
            .best(version, false)
            .filter(|best| *best != current && !has_copies)
        {
            Some(best)
                if (self.serves(best).into_iter().zip(served)).all(|(new, old)| new || !old) =>
            {
                (Some(best), None)
            }
            next => (Some(current), next),
        }
    }

    /// Finds an image for a guest that has none that works. Only a new guest can wait for a fresh one.
    fn any(&self) -> Option<&'a NodeImageStatus> {
        let (spec, version) = (&self.desired.source.spec, &self.desired.version);
        let has_failed = progress(self.observed, version).needs_intervention;
        let is_urgent =
            has_failed || self.previous.initialised || is_restoring(spec, self.previous);
        self.best(version, is_urgent).or_else(|| {
            let baked = &self.observed.node_images.baked;
            let recreated = before_upgrade(spec, self.previous, baked)
                .filter(|_| has_failed && is_restoring(spec, self.previous));
            self.best(&recreated?.version, true)
        })
    }

    fn best(&self, version: &str, accepts_old: bool) -> Option<&'a NodeImageStatus> {
        let is_fresh =
            |image: &NodeImageStatus| !predates(&image.name, self.desired.rollout_after, self.now);
        let baked = self.observed.node_images.baked.iter();
        let candidates =
            baked.filter(|image| image.version == version && (accepts_old || is_fresh(image)));
        candidates.max_by_key(|image| {
            let merits = [
                fits_all(&image.size, &self.desired.source.spec),
                is_fresh(image),
                // Reverting `rolloutAfter` returns to the image that the machines have.
                has_clone(self.observed, image),
                self.previous.node_images.contains(image),
                self.previous.next_node_image.as_deref() == Some(image),
            ];
            (merits, &image.name)
        })
    }

    /// Returns, for each pool without an image of its own, whether it can clone this one.
    fn serves(&self, image: &NodeImageStatus) -> Vec<bool> {
        self.by_pool(image, |images, pool| images.obstacle(pool).is_none())
    }

    fn by_pool(&self, image: &NodeImageStatus, test: fn(Images<'_>, &Pool) -> bool) -> Vec<bool> {
        let desired = &*self.desired.with_image(image);
        let images = Images {
            desired,
            observed: self.observed,
            initialised: true,
            now: self.now,
        };
        let pools = desired.pools.iter().filter(|pool| pool.image.is_none());
        pools.map(|pool| test(images, pool)).collect()
    }
}
