//! The ranges and sizes of autoscaled pools, and the autoscaler's images and observed state.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::autoscaler::AutoscalingStatus;
use guestcluster_api::spec::{GuestClusterSpec, WorkerPool};
use guestcluster_api::status::GuestClusterStatus;

use super::action::Kind;
use super::desired::{Desired, Pool};
use super::version::minor_release;
use super::volumes::CsiObject;

const DEFAULT_SCALE_DOWN_SECONDS: u32 = 600;

/// The range of an autoscaled pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    pub(crate) min: u32,
    pub(crate) max: u32,
    pub(crate) scale_down_seconds: u32,
}

impl Range {
    pub(crate) fn of(pool: &WorkerPool) -> Option<Self> {
        let (autoscaling, min) = (pool.autoscaling?, u32::try_from(pool.replicas).ok()?);
        Some(Self {
            min,
            max: autoscaling.max_replicas.unsigned_abs().max(min),
            scale_down_seconds: autoscaling
                .scale_down_after_seconds
                .unwrap_or(DEFAULT_SCALE_DOWN_SECONDS),
        })
    }

    pub(crate) fn clamp(self, size: u32) -> u32 {
        size.clamp(self.min, self.max)
    }
}

/// The autoscaler's objects in the infrastructure cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AutoscalerState {
    /// Those that run it, its MachineSets and its Machines.
    pub objects: BTreeMap<(Kind, String), CsiObject>,
    /// `spec.replicas` of each MachineSet.
    pub requested: BTreeMap<String, u32>,
    /// The Machines that it wants removed.
    pub marked: BTreeSet<String>,
    /// `marked` may be older than `requested`.
    pub has_stale_marks: bool,
    /// It has an available Pod.
    pub available: bool,
    /// Why it has none, if known.
    pub failure: Option<String>,
}

impl AutoscalerState {
    /// Returns one of the objects.
    pub fn get(&self, kind: Kind, name: &str) -> Option<&CsiObject> {
        self.objects.get(&(kind, name.to_owned()))
    }

    /// Returns the size that the autoscaler asks for.
    pub fn request(&self, desired: &Desired, pool: &Pool) -> Option<u32> {
        let name = guestcluster_api::names::machine_set(&desired.identity.name, &pool.name);
        Some(pool.autoscaling?.clamp(*self.requested.get(&name)?))
    }
}

pub(crate) fn pools(desired: &Desired) -> impl Iterator<Item = (&Pool, Range)> {
    desired
        .pools
        .iter()
        .filter_map(|pool| Some((pool, pool.autoscaling?)))
}

pub(crate) fn is_enabled(desired: &Desired) -> bool {
    pools(desired).next().is_some()
}

pub(crate) fn recorded<'a>(
    status: &'a GuestClusterStatus,
    pool: &str,
) -> Option<&'a AutoscalingStatus> {
    status
        .workers
        .iter()
        .find(|own| own.name == pool)?
        .autoscaling
        .as_ref()
}

/// Returns the number of machines that a pool should have.
pub(crate) fn replicas(pool: &WorkerPool, status: Option<&GuestClusterStatus>) -> u32 {
    let own = u32::try_from(pool.replicas).unwrap_or_default();
    match (
        status.and_then(|status| recorded(status, &pool.name)),
        Range::of(pool),
    ) {
        (Some(record), Some(range)) => range.clamp(record.replicas),
        (Some(record), None) if record.min_replicas == own => record.replicas,
        _ => own,
    }
}

/// Returns the size that a new autoscaled pool takes over from one that the same edit has removed.
pub(crate) fn inherited(
    spec: &GuestClusterSpec,
    status: &GuestClusterStatus,
    pool: &WorkerPool,
) -> Option<u32> {
    let range = Range::of(pool)?;
    let is_new = |own: &&WorkerPool| {
        let mut known = status.workers.iter().filter(|old| old.name == own.name);
        own.autoscaling.is_some() && known.all(|old| old.autoscaling.is_none() && old.replicas == 0)
    };
    let removed = status
        .workers
        .iter()
        .filter(|old| spec.workers.iter().all(|own| own.name != old.name));
    let mut pairs = spec
        .workers
        .iter()
        .filter(is_new)
        .zip(removed.filter_map(|old| old.autoscaling.as_ref()));
    pairs
        .find(|(own, _)| own.name == pool.name)
        .map(|(_, old)| range.clamp(old.replicas))
}

/// Returns the most machines that a pool can have without an edit.
pub(crate) fn most_replicas(pool: &WorkerPool, status: Option<&GuestClusterStatus>) -> u32 {
    Range::of(pool).map_or_else(|| replicas(pool, status), |range| range.max)
}

const REPOSITORY: &str = "registry.k8s.io/autoscaling/cluster-autoscaler";
const TAGS: [&str; 6] = [
    "v1.31.5", "v1.32.7", "v1.33.6", "v1.34.5", "v1.35.2", "v1.36.1",
];

/// Images of the Cluster Autoscaler.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Images {
    repository: Option<String>,
    tags: Vec<String>,
}

impl Images {
    /// Replaces the default repository, and the default tags of some minor versions.
    pub const fn new(repository: Option<String>, tags: Vec<String>) -> Self {
        Self { repository, tags }
    }

    /// The autoscaler embeds the scheduler of its minor version. A newer guest gets the newest.
    pub(crate) fn for_version(&self, version: &str) -> String {
        let tags = TAGS.into_iter().chain(self.tags.iter().map(String::as_str));
        let tag = tags
            .filter(|tag| minor_release(tag) <= minor_release(version))
            .max_by_key(|tag| minor_release(tag));
        format!(
            "{}:{}",
            self.repository.as_deref().unwrap_or(REPOSITORY),
            tag.unwrap_or(TAGS[0])
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_follows_the_minor_version() {
        let images = Images::new(Some("r".to_owned()), vec!["v1.36.9".to_owned()]);
        let chosen = ["v1.33.0", "v1.36.3", "v1.37.2"].map(|version| images.for_version(version));
        assert_eq!(chosen, ["r:v1.33.6", "r:v1.36.9", "r:v1.36.9"]);
    }
}
