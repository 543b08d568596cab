//! Lets the Cluster Autoscaler resize pools (ADR 22).
//!
//! It asks through a MachineSet. The size that the operator grants is recorded in status, and takes
//! the place of `replicas` for the rest of the planner.

pub(crate) mod condition;
mod controller;
pub(crate) mod decide;
pub(crate) mod guest;
mod publish;
mod size;

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::GuestClusterStatus;
use guestcluster_api::autoscaler::AutoscalingStatus;
use guestcluster_api::operations::{Activity, Mode};
use guestcluster_api::spec::WorkerPool;

pub use controller::Images;

use crate::action::{Action, Kind, Plan};
use crate::desired::{Desired, Pool};
use crate::volumes::CsiObject;

const DEFAULT_SCALE_DOWN_SECONDS: u32 = 600;

/// The range of an autoscaled pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    min: u32,
    max: u32,
    scale_down_seconds: u32,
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

    fn clamp(self, size: u32) -> u32 {
        size.clamp(self.min, self.max)
    }
}

/// The autoscaler's objects in the infrastructure cluster.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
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

fn pools(desired: &Desired) -> impl Iterator<Item = (&Pool, Range)> {
    desired
        .pools
        .iter()
        .filter_map(|pool| Some((pool, pool.autoscaling?)))
}

pub(crate) fn is_enabled(desired: &Desired) -> bool {
    pools(desired).next().is_some()
}

fn recorded<'a>(status: &'a GuestClusterStatus, pool: &str) -> Option<&'a AutoscalingStatus> {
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

/// Returns the most machines that a pool can have without an edit.
pub(crate) fn most_replicas(pool: &WorkerPool, status: Option<&GuestClusterStatus>) -> u32 {
    Range::of(pool).map_or_else(|| replicas(pool, status), |range| range.max)
}

/// Returns the next `status.workers[].autoscaling`.
pub(crate) fn status(
    desired: &Desired,
    plan: &Plan,
    previous: &GuestClusterStatus,
    name: &str,
    mode: Mode,
) -> Option<AutoscalingStatus> {
    let planned = plan.actions.iter().find_map(|action| match action {
        Action::RecordPoolSizes(records) => records.get(name),
        _ => None,
    });
    let is_in_effect = !mode.runs(Activity::ScaleDown)
        || desired
            .pool(name)
            .is_some_and(|pool| pool.autoscaling.is_some() || !pool.has_own_size);
    planned
        .or(recorded(previous, name))
        .filter(|_| is_in_effect)
        .cloned()
}
