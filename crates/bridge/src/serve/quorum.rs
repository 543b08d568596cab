//! Whether the members of etcd that stay are a quorum.
//!
//! With kubeadm each member has an API server beside it, and neither answers without the other. Each API
//! server that answers keeps its address among those of the guest's Service `kubernetes`.

use std::collections::BTreeSet;

use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::eviction::has_failed;
use super::seen::{Machine, Seen};
use super::trouble;

/// How long an API server that has died is still named at most: its Lease ends 15 seconds after the last
/// renewal (`DefaultEndpointReconcilerTTL` of kube-apiserver), the others look for that every 10 seconds
/// (`DefaultEndpointReconcilerInterval`), and what the guest said may be a moment old.
const NAMED: SignedDuration = SignedDuration::from_secs(30);

/// Whether a quorum answers while this machine is away; if not, what is known.
///
/// A single member takes its guest with it whatever is awaited, and a worker is none. Machines that are still
/// to join count: while a control plane has two members, a third is on its way. Those that answer are counted
/// one by one: an address may outlive its machine.
pub(super) fn holds_without(seen: &Seen, machine: &Machine, now: Timestamp) -> Result<(), String> {
    let others: Vec<_> = others(seen, machine).collect();
    if !machine.is_control_plane() || others.is_empty() {
        return Ok(());
    }
    let servers = servers(seen)?;
    if let Some(young) = others.iter().find(|one| has_just_started(one, now)) {
        return Err(format!("{} has just started", young.name()));
    }
    let answers = |one: &&Machine| !is_going(one) && is_named(one, servers);
    let count = others.len() + 1;
    let left = others.into_iter().filter(answers).count();
    if left > count / 2 {
        return Ok(());
    }
    Err(format!(
        "without it {left} of {count} members of etcd are known to serve, which is no quorum"
    ))
}

/// Whether no other member of etcd serves, so that a guest is off, or lost, with this machine; if that is not
/// known, why.
pub(super) fn is_only_member(seen: &Seen, machine: &Machine) -> Result<bool, String> {
    let stays = |one: &&Machine| !is_going(one) && !trouble::is_terminal(one);
    let others: Vec<_> = others(seen, machine).filter(stays).collect();
    if !machine.is_control_plane() || others.is_empty() {
        return Ok(machine.is_control_plane());
    }
    match servers(seen) {
        Ok(servers) => Ok(!others.into_iter().any(|one| is_named(one, servers))),
        // It was given up beside others. Whoever replaces it counts for how long that has been said.
        Err(_) if has_failed(machine) => Ok(false),
        Err(why) => Err(why),
    }
}

/// Whether a machine's own API server is known to answer, at an address that the machine has.
pub(super) fn answers(seen: &Seen, machine: &Machine, now: Timestamp) -> bool {
    is_listed(seen, machine) && !has_just_started(machine, now)
}

/// Whether the guest lists the machine among its API servers.
pub(super) fn is_listed(seen: &Seen, machine: &Machine) -> bool {
    servers(seen).is_ok_and(|servers| is_named(machine, servers))
}

/// Addresses of the API servers that answer; if they are not known, why.
fn servers(seen: &Seen) -> Result<&BTreeSet<String>, String> {
    let why = "its guest does not tell which members of etcd serve";
    let guest = seen.guest.known().ok_or(why)?;
    Ok(&guest.servers)
}

fn others<'a>(seen: &'a Seen, machine: &'a Machine) -> impl Iterator<Item = &'a Machine> {
    let members = seen.machines.values().filter(|one| one.is_control_plane());
    members.filter(move |one| one.name() != machine.name())
}

/// KubeadmControlPlane takes a member out of etcd before the provider's object is deleted.
fn is_going(machine: &Machine) -> bool {
    let owner = machine.owner.as_ref();
    machine.is_deleting() || owner.is_some_and(|one| one.metadata.deletion_timestamp.is_some())
}

fn has_just_started(machine: &Machine, now: Timestamp) -> bool {
    let instance = machine.instance.as_ref();
    let begun = instance.and_then(|instance| instance.metadata.creation_timestamp.as_ref());
    begun.is_some_and(|begun| now.duration_since(begun.0) < NAMED)
}

fn is_named(machine: &Machine, servers: &BTreeSet<String>) -> bool {
    let status = machine
        .instance
        .as_ref()
        .and_then(|one| one.status.as_ref());
    let interfaces = status.into_iter().flat_map(|status| &status.interfaces);
    let mut addresses = interfaces.flat_map(|one| one.ip_address.iter().chain(&one.ip_addresses));
    addresses.any(|address| servers.contains(address))
}
