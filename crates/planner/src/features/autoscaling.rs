//! Lets the Cluster Autoscaler resize pools (ADR 22).
//!
//! It asks through a MachineSet. The size that the operator grants is recorded in status, and takes
//! the place of `replicas` for the rest of the planner.

pub(crate) mod condition;
mod controller;
pub(crate) mod decide;
mod publish;
mod size;

use guestcluster_api::autoscaler::AutoscalingStatus;
use guestcluster_api::operations::{Activity, Mode};
use guestcluster_api::status::GuestClusterStatus;

use crate::model::action::{Action, Plan};
use crate::model::autoscaling::recorded;
use crate::model::desired::Desired;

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
