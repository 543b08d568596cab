//! Decides which node images to bake and to delete. Guests share them, so no guest's plan does.

mod builder;
mod demand;

use std::collections::BTreeMap;

use guestcluster_api::{GuestCluster, Reason};
use k8s_openapi::jiff::Timestamp;

use crate::model::action::{Blocker, Object};
use crate::model::baking::{NodeImage, Phase};
use crate::model::desired::Settings;
use crate::model::observed::Infra;

pub use builder::Builder;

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
#[non_exhaustive]
pub struct Bake<'a> {
    /// A failed write holds up those after it.
    pub writes: Vec<Write<'a>>,
    /// What its guests show.
    pub progress: Blocker,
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
#[non_exhaustive]
pub struct BakePlan<'a> {
    /// The bakes that guests wait for.
    pub bakes: BTreeMap<BakeKey, Bake<'a>>,
    /// Images that no GuestCluster needs. Those that no root disk names either, as an orphaned
    /// guest's do, go to [`Retention::expired`].
    pub unused: Vec<&'a NodeImage>,
    /// When the next `rolloutAfter` passes.
    pub next_refresh: Option<Timestamp>,
}

/// Since when each image has been unused. A restart of the operator only delays deletions.
#[derive(Clone, Debug, Default)]
pub struct Retention(BTreeMap<(String, String), Timestamp>);

impl Retention {
    /// Returns the images to delete. A finished one waits, because its guests may be coming back from
    /// a backup.
    pub fn expired<'a>(
        &mut self,
        settings: &Settings,
        mut unused: Vec<&'a NodeImage>,
        now: Timestamp,
    ) -> Vec<&'a NodeImage> {
        let before = std::mem::take(&mut self.0);
        unused.retain(|image| {
            let key = (
                image.status().namespace.clone(),
                image.status().name.clone(),
            );
            let since = before.get(&key).copied().unwrap_or(now);
            self.0.insert(key, since);
            !image.is_baked() || now.duration_since(since) >= settings.node_images.keep_unused
        });
        unused
    }
}

/// Plans for all guests, which have their specs in force. An unknown builder is `None`. Of `infra`,
/// only the storage is read.
pub fn plan<'a>(
    settings: &Settings,
    infra: &Infra,
    guests: &[&GuestCluster],
    images: &'a [(NodeImage, Option<Builder>)],
    now: Timestamp,
) -> BakePlan<'a> {
    let all: Vec<_> = images.iter().map(|(image, _)| image).collect();
    let demand = demand::of(&settings.node_images, guests, &all, now);
    let mut unused = all;
    unused.retain(|image| !image.disk.meta.deleting && !demand.keeps(image));
    let mut bakes = BTreeMap::new();
    for (key, requests) in &demand.requests {
        // A lost response can leave two.
        let begun = images.iter().filter_map(|(image, builder)| {
            let status = image.status();
            let is_open = (&status.namespace, &status.version) == (&key.0, &key.1)
                && !image.is_baked()
                && !image.disk.meta.deleting;
            let request = requests.get(&image.record.settings).filter(|_| is_open)?;
            Some((image, builder, request))
        });
        let begun = begun.max_by_key(|(image, ..)| &image.status().name);
        // After a failure another guest has its turn, because the cause may be the first one's storage.
        let request = match begun {
            Some((image, ..)) if image.record.phase == Phase::Failed => requests
                .values()
                .find(|next| next.digest > image.record.settings),
            _ => begun.map(|(.., request)| request),
        };
        let Some(request) = request.or(requests.values().next()) else {
            continue;
        };
        let step = builder::Step {
            settings,
            infra,
            key,
            request,
            now,
        };
        let bake = match begun {
            None => step.start(None),
            Some((image, builder, _)) => {
                unused.retain(|other| !other.is(image.status()));
                step.advance(image, builder.as_ref())
            }
        };
        bakes.insert(key.clone(), bake);
    }
    BakePlan {
        bakes,
        unused,
        next_refresh: demand.next_refresh,
    }
}
