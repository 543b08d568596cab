//! Predicts whether a machine can be scheduled.

use guestcluster_api::labels::Role;
use guestcluster_api::spec::Profile;
use guestcluster_capacity::Host;
use guestcluster_placement::{Replacement, Rollout, rollout};

use crate::desired::{Desired, Pool};
use crate::observed::{Allocation, Observed};

/// Checks whether an extra machine of the pool fits on `hosts`, or only in place of `leaving`.
pub fn fit(
    desired: &Desired,
    observed: &Observed,
    pool: &Pool,
    machines: &[&str],
    hosts: &[Host],
    leaving: &str,
) -> Rollout {
    let infra = &observed.infra;
    let of_pool = |holding: &&Allocation| machines.contains(&holding.machine.as_str());
    let held: Vec<Allocation> = infra.holdings.iter().filter(of_pool).cloned().collect();
    let is_unscheduled = |name: &&&str| held.iter().all(|holding| holding.machine != **name);
    let waiting: Vec<String> = machines
        .iter()
        .filter(is_unscheduled)
        .map(|name| (*name).to_owned())
        .collect();
    rollout(&Replacement {
        hosts,
        usage: &infra.usage,
        requirements: &pool.requirements,
        requests: &pool.requests(),
        held: &held,
        apart: pool.role == Role::ControlPlane && desired.profile == Profile::Production,
        waiting: &waiting,
        leaving,
    })
}
