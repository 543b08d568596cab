//! Tells that a machine is down before its guest does, which takes 50 seconds.
//!
//! Neither witness is enough. The operator may be cut off from a host, and a kubelet from its API.

use std::collections::BTreeSet;

use guestcluster_api::spec::Topology;

use super::Context;
use super::machines::MachineView;

/// Returns whether traffic should avoid the machine, although its Node is Ready.
pub(crate) fn is_down(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let is_silent = |m: &MachineView<'_>| context.observed.silent.contains_key(&m.name);
    let is_ready = |m: &MachineView<'_>| m.node.is_some_and(|node| node.ready);
    if !is_silent(machine) || !is_ready(machine) || machine.is_unmanaged() {
        return false;
    }
    let runs_same_pods = |m: &&MachineView<'_>| {
        m.role == machine.role || context.desired.topology == Topology::Converged
    };
    let peers = context.machines.values().filter(runs_same_pods);
    let (silent, others): (Vec<_>, Vec<_>) =
        peers.filter(|m| is_ready(m)).partition(|m| is_silent(m));
    let hosts: BTreeSet<_> = silent.iter().map(|m| m.host()).collect();
    // If most are silent on several hosts, the fault is more likely between them and the observers.
    !others.is_empty() && (hosts.len() == 1 || silent.len() <= others.len())
}
