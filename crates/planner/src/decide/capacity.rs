//! Implements `capacityPolicy: Enforce`: adds machines only if the N+1 check still passes.
//!
//! Existing machines and their replacements are never affected, so a guest that already fails the
//! check can be remediated. Nothing is added while the result is unknown.

use std::collections::BTreeMap;

use guestcluster_api::spec::{CapacityPolicy, CapacityScope};
use guestcluster_api::{Reason, names};
use k8s_openapi::jiff::SignedDuration;

use super::provision::count;
use super::{Context, PlanBuilder};
use crate::desired::Pool;
use crate::machines::{MachineView, Phase};
use crate::n_plus_one::{
    Feasibility, Fleet, FleetMachine, guest_name, shortfall_message, unscheduled_machine,
    zone_label,
};

/// Other workloads change host usage without triggering a reconcile.
const RECHECK_INTERVAL: SignedDuration = SignedDuration::from_secs(15);

/// Returns how many of the `size` requested machines the pool may have.
pub(super) fn admitted_size(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    (pool, existing, size): (&Pool, u32, u32),
) -> u32 {
    let committed = existing.saturating_add(count(pending_replacements(context, pool)));
    if context.desired.capacity_policy != CapacityPolicy::Enforce || size <= committed {
        return size;
    }
    plan.requeue_at(context.now + RECHECK_INTERVAL, "N+1 check");
    // Once one pool is blocked, so are the rest: workers are useless without a control plane.
    let reasons = [
        Reason::HostLossNotSurvived,
        Reason::ZoneLossNotSurvived,
        Reason::CapacityUnknown,
    ];
    if plan.inner.holds.iter().any(|h| reasons.contains(&h.reason)) {
        return committed;
    }
    let Some((reason, detail)) = refusal(context, plan, (pool, size - committed)) else {
        return size;
    };
    plan.block(
        reason,
        format!(
            "spec.capacityPolicy Enforce limits pool {} to {committed} of {size} machines. \
             {detail}",
            pool.name
        ),
    );
    committed
}

/// Returns why the policy forbids a surge machine.
pub(super) fn surge_blocker(context: &Context<'_>, pool: &Pool) -> Option<String> {
    if context.desired.capacity_policy != CapacityPolicy::Enforce {
        return None;
    }
    let (_, detail) = refusal(context, &PlanBuilder::default(), (pool, 1))?;
    Some(format!(
        "spec.capacityPolicy Enforce forbids an extra machine. {detail}"
    ))
}

/// Counts the machines that are reserved in status or will replace a removed one.
fn pending_replacements(context: &Context<'_>, pool: &Pool) -> usize {
    let is_leaving = |m: &&MachineView<'_>| m.pool == pool.name && m.phase() == Phase::Leaving;
    let leaving = context.machines.values().filter(is_leaving).count();
    context.ordinals().reserved(&pool.name).len().max(leaving)
}

/// Returns why `extra` machines cannot be added to the pool.
fn refusal(
    context: &Context<'_>,
    plan: &PlanBuilder,
    (pool, extra): (&Pool, u32),
) -> Option<(Reason, String)> {
    let Some(before) = fleet(context, plan, pool) else {
        let detail = "N+1 analysis has not run yet";
        return Some((Reason::CapacityUnknown, detail.to_owned()));
    };
    let mut after = before.clone();
    after.machines.extend(new_machines(context, pool, extra));
    let infra = &context.observed.infra;
    let after = after.analyze(&infra.hosts, &infra.usage);
    // The result includes zones if any guest asks for them.
    let checks_zones = context.desired.capacity_scope == CapacityScope::Zone;
    let zones = after.zones.values().filter(|_| checks_zones);
    let fits = |result: &Feasibility| *result == Feasibility::Fits;
    if after.hosts.values().chain(zones).all(fits) {
        return None;
    }
    let before = before.analyze(&infra.hosts, &infra.usage);
    let reason = Reason::HostLossNotSurvived;
    let host = regression((reason, str::to_owned), (&before.hosts, &after.hosts));
    let zone = || {
        let reason = Reason::ZoneLossNotSurvived;
        regression((reason, zone_label), (&before.zones, &after.zones))
    };
    host.or_else(|| checks_zones.then(zone).flatten())
}

/// Returns the first failure that leaves more machines unplaced than before, or becomes
/// inconclusive.
fn regression(
    (reason, label): (Reason, fn(&str) -> String),
    (before, after): (
        &BTreeMap<String, Feasibility>,
        &BTreeMap<String, Feasibility>,
    ),
) -> Option<(Reason, String)> {
    let unplaced_before = |lost: &str| match before.get(lost) {
        Some(Feasibility::Short {
            homeless: unplaced_before,
            ..
        }) => unplaced_before.len(),
        _ => 0,
    };
    let mut unknown = None;
    for (lost, result) in after {
        match result {
            Feasibility::Short {
                homeless: now,
                why: detail,
                cure,
            } if now.len() > unplaced_before(lost) => {
                return Some((
                    reason,
                    shortfall_message(&label(lost), now, detail, cure.as_deref()),
                ));
            }
            Feasibility::NotKnown if before.get(lost) == Some(&Feasibility::Fits) => {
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
fn fleet(context: &Context<'_>, plan: &PlanBuilder, pool: &Pool) -> Option<Fleet> {
    let (desired, known) = (context.desired, &context.observed.fleet.as_ref()?.fleet);
    let own = guest_name(desired);
    let others = known.machines.iter().filter(|m| m.guest != own);
    let mut fleet = Fleet {
        machines: others.cloned().collect(),
        caps: known.caps.clone(),
        zones_asked_by: known.zones_asked_by.clone(),
    };
    fleet.add(desired, context.previous, &context.observed.infra.holdings);
    for other in desired.pools.iter().filter(|other| other.name != pool.name) {
        let size = plan.inner.sizes.get(&other.name).copied();
        let existing = |m: &&MachineView<'_>| m.pool == other.name && m.phase() != Phase::Leaving;
        let existing = context.machines.values().filter(existing).count();
        let existing = existing + context.ordinals().reserved(&other.name).len();
        let extra = size.unwrap_or_default().saturating_sub(count(existing));
        fleet.machines.extend(new_machines(context, other, extra));
    }
    Some(fleet)
}

fn new_machines(context: &Context<'_>, pool: &Pool, extra: u32) -> Vec<FleetMachine> {
    let last = context.ordinals().last(&pool.name);
    let cluster = &context.desired.identity.name;
    let names = (1..=extra).map(|number| names::machine(cluster, &pool.name, last + number));
    names
        .map(|name| unscheduled_machine(context.desired, pool, &name))
        .collect()
}
