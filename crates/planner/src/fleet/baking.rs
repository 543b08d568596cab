//! Decides which node images to bake and to delete. Guests share them, so no guest's plan does.

mod builder;
mod demand;
mod retention;

use std::collections::BTreeMap;

use guestcluster_api::conditions::Reason;
use k8s_openapi::jiff::Timestamp;

use crate::model::action::{Blocker, Object};
use crate::model::baking::{Claim, NodeImage};
use crate::model::desired::Settings;
use crate::model::observed::Infra;
use crate::model::resolved::ResolvedGuest;

pub use builder::Builder;
pub use retention::{Quotas, Retention};

const TURN_SECONDS: i64 = 30;

/// The namespace and the version of a bake.
pub type BakeKey = (String, String);

/// A write in the namespace of a bake.
#[derive(Clone, Debug, PartialEq)]
pub enum Write<'a> {
    /// Create a DataVolume, Secret or VM, unless it exists.
    Create(Object),
    /// Set the image's annotation `guestcluster.dev/bake`.
    Record(&'a NodeImage, String),
    /// Delete the builder's Secret, and then its VM.
    DeleteBuilder(&'a NodeImage),
    /// Delete the image, and with it any builder.
    Delete(&'a NodeImage),
}

/// The next steps of one bake.
#[derive(Clone, Debug, PartialEq)]
pub struct Bake<'a> {
    /// A failed write holds up those after it.
    pub writes: Vec<Write<'a>>,
    /// What its guests show.
    pub progress: Blocker,
    /// Tells it from other bakes of the same version.
    pub id: String,
    /// Its image, while it waits for the next attempt.
    failed: Option<&'a NodeImage>,
}

impl Bake<'_> {
    /// Reports a write that the API server refuses.
    pub fn reject(&mut self, (namespace, version): &BakeKey, error: &str) {
        let message = format!(
            "Cannot bake the node image of {version} in namespace {namespace}: {error:.600}. Fix that; the operator keeps trying"
        );
        self.progress = Blocker::for_user(Reason::ImagePending, message);
    }
}

/// What to do about all node images.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BakePlan<'a> {
    /// The bakes that guests wait for.
    pub bakes: BTreeMap<BakeKey, Bake<'a>>,
    /// Further bakes of those versions, on the storage and hosts of other guests.
    pub others: Vec<(BakeKey, Bake<'a>)>,
    /// Finished images that hold the base disk again. They go at once, so that no pending clone gets it.
    pub replaced: Vec<&'a NodeImage>,
    /// Images that only a restore from before an upgrade would need, unless a root disk names them.
    pub spare: Vec<&'a NodeImage>,
    /// Images that no GuestCluster needs. Those that no root disk names either, as an orphaned
    /// guest's do, go to [`Retention::expired`].
    pub unused: Vec<&'a NodeImage>,
    /// When the next `rolloutAfter` passes.
    pub next_refresh: Option<Timestamp>,
}

/// Plans for all guests, which have their specs in force. An unknown builder is `None`. Of `infra`,
/// only the storage is read.
pub fn plan<'a>(
    settings: &Settings,
    infra: &Infra,
    guests: &[&ResolvedGuest],
    images: &'a [(NodeImage, Option<Builder>)],
    now: Timestamp,
) -> BakePlan<'a> {
    let all: Vec<_> = images.iter().map(|(image, _)| image).collect();
    let demand = demand::of(&settings.node_images, guests, &all, now);
    let mut plan = BakePlan {
        next_refresh: demand.next_refresh,
        ..BakePlan::default()
    };
    for image in all.into_iter().filter(|image| !image.disk.meta.deleting) {
        if image.is_baked() && image.claim == Claim::Replaced {
            plan.replaced.push(image);
        } else if !demand.keeps(image) {
            let list = if demand.lists(image) {
                &mut plan.spare
            } else {
                &mut plan.unused
            };
            list.push(image);
        }
    }
    for (key, requests) in &demand.requests {
        let (mut bakes, mut waiting) = (Vec::new(), Vec::new());
        for request in requests.values() {
            let step = builder::Step {
                settings,
                infra,
                key,
                request,
                now,
            };
            let Some((image, builder)) = step.begun(images) else {
                waiting.push(step);
                continue;
            };
            plan.unused.retain(|other| !other.is(image.status()));
            let is_well = step.is_well(image, builder.as_ref());
            bakes.push((is_well, step.advance(image, builder.as_ref())));
        }
        // The cause of a bake's trouble may be one guest's storage or tolerations, so the next guest
        // starts its own. They take turns, because a refused DataVolume leaves no trace.
        let turn = usize::try_from(now.as_second() / TURN_SECONDS).unwrap_or_default();
        if !waiting.is_empty() && bakes.iter().all(|(is_well, _)| !is_well) {
            bakes.push((true, waiting[turn % waiting.len()].start(None)));
        }
        bakes.sort_by_key(|(is_well, _)| !is_well);
        let mut bakes = bakes.into_iter().map(|(_, bake)| (key.clone(), bake));
        plan.bakes.extend(bakes.next());
        plan.others.extend(bakes);
    }
    plan
}
