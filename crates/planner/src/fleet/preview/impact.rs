//! What the steps of a preview cost the guest's workloads.

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use serde::Serialize;

use super::{Change, Operation, Step};
use crate::facts::count;
use crate::facts::machines::{Phase, recorded};
use crate::model::desired::Pool;

/// How many workers can run Pods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct UsableWorkers {
    /// Before the change.
    pub today: u32,
    /// At the lowest point, if new machines are slow to boot.
    pub fewest: u32,
}

fn deletions(steps: &[Step]) -> impl Iterator<Item = &Step> {
    steps.iter().filter(|step| step.action == Operation::Delete)
}

/// Names the existing data disks of the machines that are deleted.
pub(super) fn data_disks(change: &Change<'_>, steps: &[Step]) -> Vec<String> {
    let exists = |step: &&Step| recorded(change.status).any(|m| m.name == step.machine);
    deletions(steps)
        .filter(exists)
        .flat_map(|step| data_disks_of(change, &step.pool, &step.machine))
        .collect()
}

pub(super) fn data_disks_of(change: &Change<'_>, pool: &str, machine: &str) -> Vec<String> {
    let observed = change
        .observed
        .into_iter()
        .flat_map(|observed| &observed.disks);
    let own = observed.filter(|(_, disk)| disk.meta.machine.as_deref() == Some(machine));
    let mut own: Vec<_> = own.map(|(name, _)| name.clone()).collect();
    if own.is_empty() {
        let pool = change.current.and_then(|current| current.pool(pool));
        let disks = pool.into_iter().flat_map(|pool| &pool.machine.data_disks);
        return disks
            .map(|disk| names::data_disk(machine, &disk.name))
            .collect();
    }
    own.retain(|name| name.starts_with(&names::data_disk(machine, "")));
    own
}

/// In the steps, a new machine is ready at once. The operator does not wait for it while the
/// availability budget lasts, so this assumes that all pools use theirs at the same time.
pub(super) fn usable_workers(change: &Change<'_>, steps: &[Step]) -> UsableWorkers {
    // The ready workers of a pool, and those of them that stay.
    let ready = |pool: &str| {
        let status = change.status.workers.iter().filter(|own| own.name == pool);
        let ready = status
            .flat_map(|own| &own.machines)
            .filter(|m| m.phase == Phase::Ready.as_str());
        let kept = ready
            .clone()
            .filter(|m| deletions(steps).all(|step| step.machine != m.name));
        (count(ready.count()), count(kept.count()))
    };
    let all = change.status.workers.iter().map(|pool| ready(&pool.name));
    let (today, mut fewest) = all.fold((0, 0), |sum, pool| (sum.0 + pool.0, sum.1 + pool.1));
    let pools = || {
        change
            .desired
            .pools
            .iter()
            .filter(|pool| pool.role == Role::Worker)
    };
    let (mut floors, mut rolling) = (0, 0);
    for pool in pools() {
        let (ready, kept) = ready(&pool.name);
        let floor = pool.replicas.saturating_sub(pool.max_unavailable).max(kept);
        fewest += floor.min(ready) - kept;
        floors += floor;
        rolling += ready.min(pool.replicas).saturating_sub(floor);
    }
    let grows = |pool: &Pool| {
        let before = change.current.and_then(|current| current.pool(&pool.name));
        pool.replicas > before.map_or(0, |before| before.replicas)
    };
    if pools().any(grows) {
        // The surplus of other pools stands in for its new workers.
        fewest = fewest.max(floors.min(today - rolling));
    }
    UsableWorkers { today, fewest }
}
