//! Checks whether additional machines fit on the hosts and pass the N+1 check.

use std::collections::BTreeMap;

use guestcluster_api::conditions::Reason;
use guestcluster_api::names;
use guestcluster_api::spec::{CapacityPolicy, CapacityScope};
use guestcluster_capacity::Host;
use guestcluster_placement::Rollout;

use super::machines::MachineView;
use super::n_plus_one::fleet::{guest_name, machine_builder};
use super::{Context, count, n_plus_one, scheduling, spread};
use crate::model::desired::Pool;
use crate::model::n_plus_one::{
    Feasibility, Fleet, FleetMachine, Loss, shortfall_message, zone_label,
};

/// Checks whether an extra machine of the pool fits on `hosts`, or only in place of `leaving`.
pub(crate) fn fit(context: &Context<'_>, pool: &Pool, hosts: &[Host], leaving: &str) -> Rollout {
    let (desired, observed) = (context.desired, context.observed);
    let machines = context.active_machines(&pool.name);
    let names: Vec<&str> = machines.iter().map(|m| m.name.as_str()).collect();
    scheduling::fit(desired, observed, pool, &names, hosts, leaving)
}

/// Checks whether one machine fits on `hosts`, whatever other machines are pending.
pub(crate) fn fit_one(context: &Context<'_>, pool: &Pool, hosts: &[Host]) -> Rollout {
    let machines = context
        .active_machines(&pool.name)
        .into_iter()
        .filter(|m| m.host().is_some());
    let names: Vec<&str> = machines.map(|m| m.name.as_str()).collect();
    scheduling::fit(context.desired, context.observed, pool, &names, hosts, "")
}

/// Returns the machine's pool, restricted to the hosts in its domain that can attach its disks.
pub(crate) fn pool_with_disks(context: &Context<'_>, machine: &MachineView<'_>) -> Option<Pool> {
    let mut pool = context.desired.pool(&machine.pool)?.clone();
    pool.requirements.volumes = scheduling::volumes(context.observed, machine);
    spread::confine(&mut pool.requirements, machine.failure_domain());
    Some(pool)
}

/// Checks whether the machine fits on a host other than its own.
pub(crate) fn fit_elsewhere(context: &Context<'_>, machine: &MachineView<'_>) -> Option<Rollout> {
    let (own, pool) = (machine.host()?, &pool_with_disks(context, machine)?);
    let hosts = context.observed.infra.hosts.iter();
    let others: Vec<Host> = hosts.filter(|host| host.name != own).cloned().collect();
    Some(fit(context, pool, &others, &machine.name))
}

/// Returns why `capacityPolicy: Enforce` forbids a surge machine.
pub(crate) fn surge_blocker(context: &Context<'_>, pool: &Pool) -> Option<String> {
    if context.desired.capacity_policy != CapacityPolicy::Enforce {
        return None;
    }
    let (_, detail) = refusal(context, &BTreeMap::new(), pool, 1)?;
    Some(format!(
        "spec.capacityPolicy Enforce forbids an extra machine. {detail}"
    ))
}

/// Returns why `extra` machines cannot be added to the pool. An unknown result is a refusal.
pub(crate) fn refusal(
    context: &Context<'_>,
    planned_sizes: &BTreeMap<String, u32>,
    pool: &Pool,
    extra: u32,
) -> Option<(Reason, String)> {
    let Some(before) = fleet(context, planned_sizes, pool) else {
        let detail = "N+1 analysis has not run yet";
        return Some((Reason::CapacityUnknown, detail.to_owned()));
    };
    let mut after = before.clone();
    after.machines.extend(new_machines(context, pool, extra));
    let infra = &context.observed.infra;
    let after = n_plus_one::analyze(&after, &infra.hosts, &infra.usage);
    let checks_zones = context.desired.capacity_scope == CapacityScope::Zone;
    let zones = after.zones.values().filter(|_| checks_zones);
    let fits = |result: &Feasibility| *result == Feasibility::Fits;
    if after.hosts.values().chain(zones).all(fits) {
        return None;
    }
    let before = n_plus_one::analyze(&before, &infra.hosts, &infra.usage);
    let reason = Reason::HostLossNotSurvived;
    let own = after.guests.get(&guest_name(context.desired));
    let losses = own.map(|own| &own.losses);
    let host = regression(reason, str::to_owned, (&before.hosts, &after.hosts), losses);
    let zone = || {
        let reason = Reason::ZoneLossNotSurvived;
        let losses = own.and_then(|own| Some(&own.zones.as_ref()?.losses));
        regression(reason, zone_label, (&before.zones, &after.zones), losses)
    };
    host.or_else(|| checks_zones.then(zone).flatten())
}

/// Returns the first failure that leaves more machines unplaced than before, or becomes
/// inconclusive. Only the guest's `own` machines are named.
fn regression(
    reason: Reason,
    label: fn(&str) -> String,
    (before, after): (
        &BTreeMap<String, Feasibility>,
        &BTreeMap<String, Feasibility>,
    ),
    own: Option<&BTreeMap<String, Loss>>,
) -> Option<(Reason, String)> {
    let unplaced_before = |lost: &str| match before.get(lost) {
        Some(Feasibility::Short { unplaced, .. }) => unplaced.len(),
        _ => 0,
    };
    let mut unknown = None;
    for (lost, result) in after {
        match result {
            Feasibility::Short { unplaced, .. } if unplaced.len() > unplaced_before(lost) => {
                let message = match own.and_then(|own| own.get(lost)) {
                    Some(loss) => shortfall_message(
                        &label(lost),
                        &loss.unplaced,
                        &loss.why,
                        loss.recommendation.as_deref(),
                    ),
                    None => format!(
                        "If {} fails, no host fits {} of the other guests' machines",
                        label(lost),
                        unplaced.len()
                    ),
                };
                return Some((reason, message));
            }
            Feasibility::Inconclusive if before.get(lost) == Some(&Feasibility::Fits) => {
                unknown = unknown.or(Some(lost));
            }
            _ => {}
        }
    }
    let lost = label(unknown?);
    let detail = format!("N+1 analysis is inconclusive for {lost}");
    Some((Reason::CapacityUnknown, detail))
}

/// Returns the fleet including the machines that this plan adds to other pools.
fn fleet(
    context: &Context<'_>,
    planned_sizes: &BTreeMap<String, u32>,
    pool: &Pool,
) -> Option<Fleet> {
    let (desired, known) = (context.desired, &context.observed.fleet.as_ref()?.fleet);
    let own = guest_name(desired);
    let others = known.machines.iter().filter(|m| m.guest != own);
    let mut fleet = Fleet {
        machines: others.cloned().collect(),
        caps: known.caps.clone(),
        ..Fleet::default()
    };
    n_plus_one::add_guest(
        &mut fleet,
        desired,
        context.previous,
        &context.observed.infra.allocations,
    );
    for other in desired.pools.iter().filter(|other| other.name != pool.name) {
        let size = planned_sizes.get(&other.name).copied();
        let existing = context.active_machines(&other.name).len()
            + context.ordinals().reserved(&other.name).len();
        let extra = size.unwrap_or_default().saturating_sub(count(existing));
        fleet.machines.extend(new_machines(context, other, extra));
    }
    Some(fleet)
}

fn new_machines(context: &Context<'_>, pool: &Pool, extra: u32) -> Vec<FleetMachine> {
    let last = context.ordinals().last(&pool.name);
    let cluster = &context.desired.identity.name;
    let names = (1..=extra).map(|number| names::machine(cluster, &pool.name, last + number));
    let build = machine_builder(context.desired, pool);
    names.map(|name| build(&name)).collect()
}
