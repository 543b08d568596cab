//! Checks whether a machine on a draining host fits on another host.

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_planner::n_plus_one::Feasibility;

use super::eviction::{host, is_evicted};
use super::observed::{Machine, Observed};
use super::quorum;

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
    let vmi = machine.instance.as_ref();
    let vmi = vmi.filter(|vmi| !is_evicted(machine, vmi));
    let maintenance = vmi
        .and_then(host)
        .and_then(|host| observed.emptied.get(host));
    let Some((policy, analysis)) = maintenance else {
        return HostCapacity::Sufficient;
    };
    let may_wait = match policy {
        CapacityPolicy::Ignore => true,
        // The other members serve until this one is rescheduled.
        CapacityPolicy::Warn => {
            machine.is_control_plane() && quorum::is_only_member(observed, machine) == Ok(false)
        }
        CapacityPolicy::Enforce => false,
    };
    let name = format!("{}/{}", machine.vm_namespace(), machine.name());
    match analysis {
        _ if may_wait => HostCapacity::Sufficient,
        Feasibility::Short {
            homeless,
            why: reason,
            ..
        } if homeless.contains(&name) => HostCapacity::Insufficient(reason.clone()),
        Feasibility::Fits | Feasibility::Short { .. } => HostCapacity::Sufficient,
        Feasibility::NotAsked => HostCapacity::Pending,
        Feasibility::NotKnown if *policy == CapacityPolicy::Warn => HostCapacity::Sufficient,
        Feasibility::NotKnown => HostCapacity::Insufficient(
            "no placement was found for all machines on the host".to_owned(),
        ),
    }
}
