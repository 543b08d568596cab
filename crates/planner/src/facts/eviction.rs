//! Determines which machines must leave their host: for an eviction, a drain taint,
//! a HostMaintenance or control-plane co-location.

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{CoLocation, Profile};
use guestcluster_placement::{Rollout, reasons};

use super::machines::MachineView;
use super::{Context, capacity, migration, quorum};
use crate::model::disruption::{DisruptionReason, may_evict_without_host};
use crate::model::n_plus_one::Feasibility;
use crate::model::observed::{Infra, Vmi};
use crate::model::site::eviction::Eviction;

/// Returns what evicts a VMI, apart from a HostMaintenance.
pub(super) fn of_vmi(infra: &Infra, vmi: &Vmi) -> Option<Eviction> {
    let host = infra
        .hosts
        .iter()
        .find(|host| vmi.host.as_ref() == Some(&host.name))?;
    // Only `kubectl drain` overrides a maintenance's policy.
    infra.evictions.classify(vmi, host).filter(|eviction| {
        *eviction == Eviction::Drain || !infra.draining_hosts.contains_key(&host.name)
    })
}

pub(crate) fn of(context: &Context<'_>, machine: &MachineView<'_>) -> Option<Eviction> {
    context.evictions.get(&*machine.name).copied()
}

/// Returns whether the machine's eviction is requested and allowed.
///
/// Only a HostMaintenance checks capacity. Other drains have no way to ask for that.
pub(crate) fn must_leave_host(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let is_draining = |host: &str| context.observed.infra.draining_hosts.contains_key(host);
    (of(context, machine).is_some() && refusal(context, machine).is_none())
        || (machine.host().is_some_and(is_draining) && blocker(context, machine).is_none())
}

/// Returns why an eviction is not worth the restart that it would take.
pub(crate) fn refusal(context: &Context<'_>, machine: &MachineView<'_>) -> Option<String> {
    let (name, host) = (&machine.name, machine.live_vmi()?.host.as_ref()?);
    let message = match of(context, machine)? {
        Eviction::Drain | Eviction::DrainTaint => return None,
        // A restart that has begun finishes.
        Eviction::Update if machine.is_drained() => return None,
        Eviction::Update => format!(
            "{name} must restart for an update of KubeVirt. {}",
            context.desired.calendar().wait(context.now)?
        ),
        Eviction::Rebalancing => format!(
            "{name} was evicted, but stays because it cannot live-migrate and {host} is not being \
             drained. It moves once {host} is cordoned. To cancel, run `kubectl guestcluster undrain {host}`"
        ),
    };
    (!migration::avoids_restart(context, machine)).then_some(message)
}

/// Returns whether the drain of the machine's host no longer waits for the guest.
pub(crate) fn is_forced(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    machine
        .host()
        .is_some_and(|host| context.observed.infra.forced.contains(host))
}

/// Returns why the machine must stay on a host under maintenance: it fits nowhere else, and the
/// policy allows no downtime.
pub(crate) fn blocker(context: &Context<'_>, machine: &MachineView<'_>) -> Option<String> {
    let policy = *context.observed.infra.draining_hosts.get(machine.host()?)?;
    let is_redundant = machine.role == Role::ControlPlane
        && quorum::allows(context, machine, DisruptionReason::Evicted);
    // A migrating machine has a target host already, which its own Pod may have filled.
    if machine.live_vmi().is_none()
        || of(context, machine).is_some()
        || may_evict_without_host(policy, is_redundant)
        || (context.is_migrating(machine) && !context.is_queued(machine))
    {
        return None;
    }
    match capacity::fit_elsewhere(context, machine)? {
        Rollout::Surge { .. } | Rollout::DeleteFirst { .. } => contention(context, machine),
        Rollout::Neither { why } => Some(reasons(&why)),
    }
}

/// Returns why the capacity that is free now is not available to this machine.
fn contention(context: &Context<'_>, machine: &MachineView<'_>) -> Option<String> {
    let name = format!("{}/{}", context.desired.identity.namespace, machine.name);
    match context.observed.infra.drains.get(machine.host()?)? {
        // The result's own message may name machines of other tenants.
        Feasibility::Short { unplaced, .. } if unplaced.contains(&name) => Some(
            "other evicted machines need the free capacity, or maxPerHost is reached".to_owned(),
        ),
        Feasibility::Fits
        | Feasibility::Short { .. }
        | Feasibility::Inconclusive
        | Feasibility::NotAnalyzed => None,
    }
}

/// Returns whether an adopted machine must be replaced because it has to move or has restarted.
///
/// Adopted machines do not survive a restart: the etcd member would get a Pod IP that its peers do
/// not know, and a container disk would be reset.
pub(crate) fn is_displaced(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let must_separate = || {
        let mut colocated = shared_hosts(context).into_values().flatten();
        context.desired.co_location != CoLocation::Report && colocated.any(|m| m == machine.name)
    };
    machine.adopted
        && (machine.is_restarted() || must_leave_host(context, machine) || must_separate())
}

/// Returns the hosts with more than one control-plane machine. Empty for the Lab profile.
pub(crate) fn shared_hosts<'m>(context: &'m Context<'_>) -> BTreeMap<&'m str, Vec<&'m str>> {
    let mut hosts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    if context.desired.profile == Profile::Lab {
        return hosts;
    }
    let is_live = |m: &&MachineView<'_>| m.role == Role::ControlPlane && m.live_vmi().is_some();
    for machine in context.machines.values().filter(is_live) {
        if let Some(host) = machine.host() {
            hosts.entry(host).or_default().push(&machine.name);
        }
    }
    hosts.retain(|_, machines| machines.len() > 1);
    hosts
}
