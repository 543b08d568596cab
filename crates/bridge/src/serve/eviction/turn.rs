//! Whose turn it is among the machines of a Cluster that are to leave their hosts.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::{
    has_failed, has_joined, is_told, may_end_guest, moves_alive, must_leave, never_returns, serves,
};
use crate::capi;
use crate::serve::room::{self, Room};
use crate::serve::seen::{Machine, Seen};
use crate::serve::{quorum, trouble};

/// Whether it is a machine's turn among those that come back elsewhere, or among those that are replaced:
/// first that of the one that has begun, then that of those that do not serve. If not, what is awaited.
///
/// One whose shutdown is refused keeps its turn: the next would be emptied and refused likewise.
pub(super) fn has_come(seen: &Seen, machine: &Machine, now: Timestamp) -> Result<(), String> {
    let is_replaced = never_returns(machine).is_some();
    let waiting = || {
        let all = seen.machines.values();
        let all = all.filter(|one| is_free(seen, one, now));
        all.filter(|one| never_returns(one).is_some() == is_replaced)
    };
    // Whoever replaces it counts for how long it has been told.
    let told = waiting().find(|one| is_replaced && has_failed(one));
    if told.is_none() {
        let others = seen.machines.values();
        let mut others = others.filter(|one| one.name() != machine.name());
        if let Some(other) = others.find(|one| is_away(seen, machine, one, now)) {
            return Err(format!("{} is to serve again first", other.name()));
        }
        // Whoever replaces members of etcd minds their quorum.
        if !is_replaced {
            quorum::holds_without(seen, machine, now)?;
        }
    }
    let is_drained = |one: &Machine| {
        seen.node(one)
            .is_some_and(|node| node.drained_since.is_some())
    };
    let may_go = |one: &&Machine| is_replaced || quorum::holds_without(seen, one, now).is_ok();
    let next = || {
        let may_go = waiting().filter(may_go);
        may_go.min_by_key(|one| (!is_drained(one), serves(seen, one)))
    };
    match told.or_else(next) {
        Some(next) if next.name() != machine.name() => {
            Err(format!("{} leaves its host first", next.name()))
        }
        _ => Ok(()),
    }
}

/// Whether nothing but its turn keeps a machine on the host that it is to leave.
fn is_free(seen: &Seen, machine: &Machine, now: Timestamp) -> bool {
    let instance = machine.instance.as_ref();
    let moves = instance.is_some_and(|instance| moves_alive(machine, instance));
    let is_lost = trouble::is_terminal(machine);
    let is_held = moves || is_lost || is_paused(machine) || machine.is_deleting();
    must_leave(seen, machine)
        && has_joined(seen, machine, now)
        && !is_held
        && !may_end_guest(seen, machine)
        && matches!(room::elsewhere(seen, machine), Room::Enough)
}

/// Whether a machine is to stay for another one that is on its way. One that may go itself is not, or two
/// that do not serve would wait for each other. Nor is one that is lost, which may never be replaced; but no
/// member of etcd goes while another one is missing.
fn is_away(seen: &Seen, machine: &Machine, other: &Machine, now: Timestamp) -> bool {
    if other.is_deleting() {
        return true;
    }
    if is_free(seen, other, now) {
        return false;
    }
    if has_failed(other) {
        return machine.is_control_plane() && other.is_control_plane();
    }
    // What is said of a paused one stays as it was.
    let returns = is_told(other) && !must_leave(seen, other) && !is_paused(other);
    other.object.spec.provider_id.is_some() && (returns || !serves(seen, other))
}

fn is_paused(machine: &Machine) -> bool {
    machine.object.annotations().contains_key(capi::PAUSED)
}
