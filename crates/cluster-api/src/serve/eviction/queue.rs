//! Selects the next machine to evict.

use k8s_openapi::jiff::Timestamp;

use super::checks::{
    has_joined, is_available, is_eviction_reported, live_migrates, needs_eviction, restart_blocker,
};
use crate::serve::host_capacity::{self, HostCapacity};
use crate::serve::observed::{Machine, Observed};
use crate::serve::{diagnosis, quorum};

/// Checks that the machine is next, or returns what it waits for. Restarts and replacements queue
/// separately. An eviction in progress comes first, then unavailable machines.
///
/// A rejected shutdown keeps its place, or the next machine would be drained and rejected too.
pub(super) fn check_is_next(
    observed: &Observed,
    machine: &Machine,
    now: Timestamp,
) -> Result<(), String> {
    let is_replaced = restart_blocker(machine).is_some();
    let waiting = || {
        let all = observed.machines.values();
        let all = all.filter(|other| is_evictable(observed, other, now));
        all.filter(|other| restart_blocker(other).is_some() == is_replaced)
    };
    // Keep a reported failure stable, because remediation times how long it has lasted.
    let reported = waiting().find(|other| is_replaced && other.has_failed());
    if reported.is_none() {
        let others = observed.machines.values();
        let mut others = others.filter(|other| other.name() != machine.name());
        if let Some(other) = others.find(|m| must_wait_for(observed, machine, m, now)) {
            return Err(format!("waiting for {} to become available", other.name()));
        }
        // For replacements, KubeadmControlPlane protects quorum.
        if !is_replaced {
            quorum::keeps_quorum_without(observed, machine, now)?;
        }
    }
    let is_drained = |m: &Machine| observed.node(m).is_some_and(|n| n.drained_since.is_some());
    let eligible = |other: &&Machine| {
        is_replaced || quorum::keeps_quorum_without(observed, other, now).is_ok()
    };
    let next = || {
        let eligible = waiting().filter(eligible);
        eligible.min_by_key(|other| (!is_drained(other), is_available(observed, other)))
    };
    match reported.or_else(next) {
        Some(next) if next.name() != machine.name() => {
            Err(format!("waiting for {} to be evicted first", next.name()))
        }
        _ => Ok(()),
    }
}

/// Returns whether only the queue delays this machine's eviction.
fn is_evictable(observed: &Observed, machine: &Machine, now: Timestamp) -> bool {
    let vmi = machine.vmi.as_ref();
    let migrates = vmi.is_some_and(|vmi| live_migrates(machine, vmi));
    let is_terminal = diagnosis::is_terminal(machine);
    let is_excluded = migrates || is_terminal || machine.is_paused() || machine.is_deleting();
    // KubeadmControlPlane replaces the last member with an empty etcd.
    let risks_data = || {
        restart_blocker(machine).is_some() && quorum::is_only_member(observed, machine) != Ok(false)
    };
    needs_eviction(observed, machine)
        && has_joined(observed, machine, now)
        && !is_excluded
        && !risks_data()
        && host_capacity::check(observed, machine) == HostCapacity::Sufficient
}

/// Returns whether `other` is disrupted. Evictable machines do not count, or two unavailable ones
/// would deadlock. Failed machines may never be replaced, so they only count between etcd members.
fn must_wait_for(observed: &Observed, machine: &Machine, other: &Machine, now: Timestamp) -> bool {
    if other.is_deleting() {
        return true;
    }
    if is_evictable(observed, other, now) {
        return false;
    }
    if other.has_failed() {
        return machine.is_control_plane() && other.is_control_plane();
    }
    // A paused machine's status is stale.
    let is_returning =
        is_eviction_reported(other) && !needs_eviction(observed, other) && !other.is_paused();
    other.object.spec.provider_id.is_some() && (is_returning || !is_available(observed, other))
}
