//! The existing machines that a change deletes, whenever that happens.
//!
//! Unlike the steps, this ignores what blocks the change today. A restore is requested exactly when
//! the guest is broken, and may go back to an older version.

use guestcluster_api::names::CONTROL_PLANE_POOL;
use guestcluster_api::spec::RotationStep;
use k8s_openapi::jiff::Timestamp;

use super::{Change, Operation, Preview, assumptions, impact};
use crate::facts::Context;
use crate::facts::machines::{Phase, recorded_pools};
use crate::facts::rollout::Cause;
use crate::model::desired::Desired;

/// A machine that is deleted with its disks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The machine.
    pub machine: String,
    /// Why it is deleted.
    pub reason: String,
    /// The PVCs of its data disks.
    pub data_disks: Vec<String>,
}

/// Returns the machines that a change deletes. Those that the `stored` spec, with its waiting edits,
/// deletes anyway are left out, unless a restore or a resume may be what lets that happen.
pub fn losses(change: &Change<'_>, stored: &Desired, now: Timestamp) -> Vec<Loss> {
    let Some(current) = change.current else {
        return Vec::new();
    };
    let mut losses = all(change, current, now);
    let resumes = current.hibernated && !change.desired.hibernated;
    if !resumes && !starts_restore(current, change.desired) {
        let unchanged = Change {
            desired: stored,
            ..*change
        };
        let pending = all(&unchanged, current, now);
        losses.retain(|loss| !pending.contains(loss));
    }
    losses
}

fn all(change: &Change<'_>, current: &Desired, now: Timestamp) -> Vec<Loss> {
    let change = &Change {
        desired: &change.desired.newest(),
        ..*change
    };
    let (desired, mut state) = assumptions::start(change, now);
    let outdated = Context::new(&desired, &state.observed, &state.status, now).outdated;
    let mut preview = Preview::default();
    preview.run(Some(current), &desired, &mut state, now);
    let reason = |pool: &str, machine: &str| {
        let is_control_plane = pool == CONTROL_PLANE_POOL;
        if desired.pool(pool).is_none() {
            return Some(format!("pool {pool} is removed"));
        }
        if is_control_plane && starts_restore(current, &desired) {
            return Some("restore".to_owned());
        }
        if rotates(current, &desired, is_control_plane) {
            return Some(Cause::Rotation.description());
        }
        let mut steps = preview.steps.iter();
        let step = steps.find(|step| step.action == Operation::Delete && step.machine == machine);
        let cause = outdated.get(machine).map(Cause::description);
        cause.or_else(|| Some(step?.reason.clone()))
    };
    let mut losses = Vec::new();
    for (pool, machines) in recorded_pools(change.status) {
        let existing = machines
            .iter()
            .filter(|m| m.phase != Phase::Wanted.as_str());
        losses.extend(existing.filter_map(|machine| {
            Some(Loss {
                reason: reason(pool, &machine.name)?,
                data_disks: impact::data_disks_of(change, pool, &machine.name),
                machine: machine.name.clone(),
            })
        }));
    }
    losses
}

fn starts_restore(current: &Desired, desired: &Desired) -> bool {
    let id = |desired: &Desired| Some(desired.restore.as_ref().filter(|own| !own.cancel)?.id);
    id(desired).is_some() && id(desired) != id(current)
}

/// Workers have no new keys to gain or to lose before Sign.
fn rotates(current: &Desired, desired: &Desired, is_control_plane: bool) -> bool {
    let [old, new] = [current, desired].map(|own| own.credentials.rotation);
    let step = new.or(old).map(|rotation| rotation.step);
    let tidies_up = new.is_none() && step == Some(RotationStep::Drop);
    old != new && !tidies_up && (is_control_plane || step != Some(RotationStep::Trust))
}
