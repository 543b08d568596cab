//! Infers etcd quorum from the guest's API server endpoints.
//!
//! With kubeadm each etcd member has a local API server that depends on it. Healthy API servers
//! list their address in the guest's `kubernetes` Service.

use std::collections::BTreeSet;

use guestcluster_planner::model::disruption::has_quorum;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::diagnosis;
use super::observed::{Machine, Observed};

/// How long a dead API server can stay listed: its lease lasts 15 seconds (kube-apiserver's
/// `DefaultEndpointReconcilerTTL`), peers check every 10 (`DefaultEndpointReconcilerInterval`), and
/// our probe may be slightly stale.
const STALE_ENDPOINT_TTL: SignedDuration = SignedDuration::from_secs(30);

/// Checks that etcd keeps quorum without this machine.
///
/// Workers pass, as does a single member, for which waiting cannot help. Machines that have yet to
/// join count towards the total. Healthy members are counted by machine, because an address can
/// outlive its machine.
pub(super) fn keeps_quorum_without(
    observed: &Observed,
    machine: &Machine,
    now: Timestamp,
) -> Result<(), String> {
    let others: Vec<_> = others(observed, machine).collect();
    if !machine.is_control_plane() || others.is_empty() {
        return Ok(());
    }
    let servers = servers(observed)?;
    if let Some(recent) = others.iter().find(|other| has_just_started(other, now)) {
        return Err(format!("waiting for {} to finish starting", recent.name()));
    }
    let is_serving = |other: &&Machine| !is_being_removed(other) && has_address_in(other, servers);
    let count = others.len() + 1;
    let healthy = others.into_iter().filter(is_serving).count();
    if has_quorum(healthy, count) {
        return Ok(());
    }
    Err(format!(
        "etcd would lose quorum: only {healthy} of {count} members would remain healthy"
    ))
}

/// Returns whether this is the only serving etcd member, or why that is unknown.
pub(super) fn is_only_member(observed: &Observed, machine: &Machine) -> Result<bool, String> {
    let is_member = |other: &&Machine| !is_being_removed(other) && !diagnosis::is_terminal(other);
    let others: Vec<_> = others(observed, machine).filter(is_member).collect();
    if !machine.is_control_plane() || others.is_empty() {
        return Ok(machine.is_control_plane());
    }
    match servers(observed) {
        Ok(servers) => Ok(!others.into_iter().any(|m| has_address_in(m, servers))),
        // It had peers when it failed. Keep the failure stable, because remediation times it.
        Err(_) if machine.has_failed() => Ok(false),
        Err(reason) => Err(reason),
    }
}

/// Returns whether the machine's API server is known to serve on a current address.
pub(super) fn is_serving(observed: &Observed, machine: &Machine, now: Timestamp) -> bool {
    is_listed(observed, machine) && !has_just_started(machine, now)
}

/// Returns whether the guest lists the machine among its API servers.
pub(super) fn is_listed(observed: &Observed, machine: &Machine) -> bool {
    servers(observed).is_ok_and(|servers| has_address_in(machine, servers))
}

/// Returns the addresses of the healthy API servers.
fn servers(observed: &Observed) -> Result<&BTreeSet<String>, String> {
    let reason = "etcd health is unknown because the guest API is unreachable";
    let guest = observed.guest.known().ok_or(reason)?;
    Ok(&guest.servers)
}

fn others<'a>(observed: &'a Observed, machine: &'a Machine) -> impl Iterator<Item = &'a Machine> {
    let members = observed.machines.values().filter(|m| m.is_control_plane());
    members.filter(move |other| other.name() != machine.name())
}

/// KubeadmControlPlane removes the etcd member before the KubevirtMachine is deleted.
pub(super) fn is_being_removed(machine: &Machine) -> bool {
    let owner = machine.owner.as_ref();
    machine.is_deleting() || owner.is_some_and(|owner| owner.metadata.deletion_timestamp.is_some())
}

fn has_just_started(machine: &Machine, now: Timestamp) -> bool {
    let vmi = machine.vmi.as_ref();
    let created = vmi.and_then(|vmi| vmi.metadata.creation_timestamp.as_ref());
    created.is_some_and(|created| now.duration_since(created.0) < STALE_ENDPOINT_TTL)
}

fn has_address_in(machine: &Machine, servers: &BTreeSet<String>) -> bool {
    let status = machine.vmi_status();
    let interfaces = status.into_iter().flat_map(|status| &status.interfaces);
    let mut addresses =
        interfaces.flat_map(|interface| interface.ip_address.iter().chain(&interface.ip_addresses));
    addresses.any(|address| servers.contains(address))
}
