//! Separates control-plane machines that share a host, one at a time. This can happen when a Pod is
//! bound by hand, bypassing the scheduler.

use std::collections::BTreeMap;

use guestcluster_api::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::spec::{CoLocation, Profile};
use guestcluster_placement::{Rollout, reasons};

use super::live_migration;
use super::selection::{disruptable, has_started};
use crate::decide::{Context, PlanBuilder, rollout};
use crate::desired::Desired;
use crate::machines::MachineView;

/// Returns the hosts with more than one control-plane machine. Empty for the Lab profile.
fn shared_hosts<'m>(
    desired: &Desired,
    machines: &'m BTreeMap<String, MachineView<'_>>,
) -> BTreeMap<&'m str, Vec<&'m str>> {
    let mut hosts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    if desired.profile == Profile::Lab {
        return hosts;
    }
    let is_live = |m: &&MachineView<'_>| {
        let is_stopping = m.instance.is_none_or(|vmi| vmi.meta.deleting);
        m.role == Role::ControlPlane && !is_stopping
    };
    for machine in machines.values().filter(is_live) {
        if let Some(host) = machine.host() {
            hosts.entry(host).or_default().push(&machine.name);
        }
    }
    hosts.retain(|_, machines| machines.len() > 1);
    hosts
}

/// Returns whether the machine is co-located and the spec asks to fix that.
pub(super) fn must_separate(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let is_shared = || {
        let hosts = shared_hosts(context.desired, &context.machines);
        hosts.values().flatten().any(|name| *name == machine.name)
    };
    context.desired.co_location != CoLocation::Report && is_shared()
}

/// Selects a co-located machine that fits on another host, or reports why none moves. Prefers a
/// move in progress, then an etcd follower, then the newest.
pub(super) fn next_to_move<'c, 'a>(
    context: &'c Context<'a>,
    plan: &mut PlanBuilder,
    role: Role,
) -> Option<&'c MachineView<'a>> {
    if role != Role::ControlPlane {
        return None;
    }
    let hosts = shared_hosts(context.desired, &context.machines);
    let (host, sharing) = hosts.first_key_value()?;
    let summary = format!(
        "Control-plane machines {} share host {host}",
        sharing.join(" and ")
    );
    if context.desired.co_location == CoLocation::Report {
        plan.block(
            Reason::HostShared,
            format!(
                "{summary} and would fail together. They are not moved because \
                 spec.repair.coLocation is Report"
            ),
        );
        return None;
    }
    let is_adopted = |name: &&str| context.machines.get(*name).is_some_and(|m| m.adopted);
    if sharing.iter().any(is_adopted) {
        // The adopted machine is replaced, so the others can stay.
        return None;
    }
    let leader = context.observed.etcd.known().and_then(|etcd| etcd.leader);
    let is_leader = |m: &MachineView<'_>| m.member.is_some_and(|member| Some(member.id) == leader);
    let candidates = disruptable(context, role)
        .filter(|m| sharing.contains(&&*m.name) && m.joined_before() && !m.is_stopped());
    let chosen = candidates.min_by_key(|m| {
        (
            !has_started(context, m),
            is_leader(m),
            std::cmp::Reverse(m.ordinal),
        )
    })?;
    // A migrating machine has a target host already, which its own Pod now occupies.
    if !live_migration::is_migrating(context, chosen)
        && let Err(reason) = check_other_host(context, chosen)
    {
        plan.block(
            Reason::HostShared,
            format!(
                "{summary} and would fail together. {} fits on no other host ({reason}): add a \
                 host or free up capacity",
                chosen.name
            ),
        );
        return None;
    }
    Some(chosen)
}

/// Checks that the machine fits on another host while it still occupies its own.
fn check_other_host(context: &Context<'_>, machine: &MachineView<'_>) -> Result<(), String> {
    let Some(pool) = context.desired.pool(names::CONTROL_PLANE_POOL) else {
        return Err("there is no control-plane pool".to_owned());
    };
    let machines = rollout::active_machines(context, &pool.name);
    let hosts = (&*context.observed.infra.hosts, &*machine.name);
    match rollout::fit(context, (pool, &machines), hosts) {
        Rollout::Surge { .. } => Ok(()),
        Rollout::DeleteFirst { why: reason, .. } | Rollout::Neither { why: reason } => {
            Err(reasons(&reason))
        }
    }
}
