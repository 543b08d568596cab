//! Checks whether a machine on a draining host fits on another host.

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_planner::model::disruption::may_evict_without_host;
use guestcluster_planner::model::n_plus_one::{Feasibility, same_namespace};

use super::observed::{Machine, Observed};
use super::quorum;

#[derive(PartialEq)]
pub(super) enum HostCapacity {
    /// The machine fits, or the policy does not require it.
    Sufficient,
    /// The machine fits nowhere; holds the reason.
    Insufficient(String),
    /// The analysis has not run yet.
    Pending,
}

/// Applies the HostMaintenance's capacity policy. Explicit evictions through KubeVirt proceed
/// regardless of capacity.
pub(super) fn check(observed: &Observed, machine: &Machine) -> HostCapacity {
    let host = machine.host().filter(|_| !machine.is_evicted());
    let Some((policy, analysis)) = host.and_then(|host| observed.draining_hosts.get(host)) else {
        return HostCapacity::Sufficient;
    };
    let is_redundant =
        machine.is_control_plane() && quorum::is_only_member(observed, machine) == Ok(false);
    let name = format!("{}/{}", machine.vm_namespace(), machine.name());
    match analysis {
        _ if may_evict_without_host(*policy, is_redundant) => HostCapacity::Sufficient,
        Feasibility::Short { unplaced, why, .. } if unplaced.contains(&name) => {
            // The explanation is about the first machine, which may be another tenant's.
            let is_own = unplaced
                .first()
                .is_some_and(|first| same_namespace(first, &name));
            HostCapacity::Insufficient(if is_own {
                why.clone()
            } else {
                "the other hosts lack capacity".to_owned()
            })
        }
        Feasibility::Fits | Feasibility::Short { .. } => HostCapacity::Sufficient,
        Feasibility::NotAnalyzed => HostCapacity::Pending,
        Feasibility::Inconclusive if *policy == CapacityPolicy::Warn => HostCapacity::Sufficient,
        Feasibility::Inconclusive => HostCapacity::Insufficient(
            "no placement was found for all machines on the host".to_owned(),
        ),
    }
}
