//! Keeps a guest with named images on its old version while an upgrade waits for the window.

use std::collections::BTreeMap;

use guestcluster_api::spec::Image;
use guestcluster_api::{GuestCluster, GuestClusterSpec, GuestClusterStatus};
use serde::{Deserialize, Serialize};

use super::Desired;
use crate::model::baking;
use crate::model::version::parse_version;

/// A version with its images: the value of `status.pinnedRelease`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Release {
    version: String,
    image: Image,
    /// The own image of each worker pool.
    pub(crate) pools: BTreeMap<String, Option<Image>>,
}

impl Release {
    pub(crate) fn of(spec: &GuestClusterSpec) -> Self {
        let pools = spec.workers.iter();
        Self {
            version: spec.version.clone(),
            image: spec.image.clone(),
            pools: pools
                .map(|pool| (pool.name.clone(), pool.image.clone()))
                .collect(),
        }
    }

    fn stored(status: &GuestClusterStatus) -> Option<Self> {
        serde_json::from_str(status.pinned_release.as_ref()?).ok()
    }

    /// Keeps the images that status has for this version.
    pub(crate) fn keep_images(&mut self, status: &GuestClusterStatus) {
        if let Some(mut old) = Self::stored(status)
            && old.version == self.version
            && old.image.is_baked() == self.image.is_baked()
        {
            old.pools.retain(|name, _| self.pools.contains_key(name));
            self.pools.append(&mut old.pools);
            self.image = old.image;
        }
    }

    /// Returns the release in status, if it applies instead of the spec's.
    fn pinned(cluster: &GuestCluster) -> Option<Self> {
        let (spec, status) = (&cluster.spec, cluster.status.as_ref()?);
        let old = Self::stored(status)?;
        let version = parse_version(&old.version)?;
        let machines = status.control_plane.machines.iter();
        let mut running = machines.filter_map(|m| parse_version(m.version.as_ref()?));
        let has_image = if old.image.is_baked() {
            baking::in_force(cluster).is_some_and(|image| image.version == old.version)
        } else {
            !spec.image.is_baked()
        };
        // A PVC that both versions name may have been overwritten.
        let is_shared = |own: &Image| own.pvc.is_some() && spec.images().any(|new| new == own);
        let shares_pvc = is_shared(&old.image) || old.pools.values().flatten().any(is_shared);
        let applies = has_image
            && !shares_pvc
            && version < parse_version(&spec.version)?
            && running.all(|running| running <= version)
            && !baking::is_restoring(spec, status);
        applies.then_some(old)
    }
}

impl Desired {
    pub(super) fn pinned(mut self, cluster: &GuestCluster) -> Self {
        if let Some(release) = Release::pinned(cluster) {
            self.set_release(&release);
            self.source.pinned = Some(Box::new(release));
        }
        self
    }

    pub(super) fn unpin(&mut self) {
        if self.source.pinned.take().is_some() {
            self.set_release(&Release::of(&self.source.spec));
        }
    }

    fn set_release(&mut self, release: &Release) {
        self.version.clone_from(&release.version);
        self.image.clone_from(&release.image);
        for pool in &mut self.pools {
            if let Some(image) = release.pools.get(&pool.name) {
                pool.image.clone_from(image);
            }
        }
    }
}
