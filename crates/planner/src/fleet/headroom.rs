//! Counts how many more copies of a guest fit on the hosts.

use guestcluster_api::names;
use guestcluster_api::spec::CapacityScope;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_capacity::{Host, Usage};
use guestcluster_placement::{
    Fleet as Input, Needs, Outcome, Refusal, Shortfall, WhatIf, fit, reasons,
};
use serde::Serialize;

use crate::facts::n_plus_one::analyze::{to_placement, zone_name};
use crate::facts::n_plus_one::fleet::machine_builder;
use crate::facts::{n_plus_one, spread};
use crate::model::desired::Desired;
use crate::model::n_plus_one::{Fleet, zone_label};

/// The search stops at this many extra machines.
const MAX_MACHINES: u32 = 5000;
/// Number of hosts whose refusal a message explains.
const MAX_LISTED_HOSTS: usize = 3;

/// How many more copies of a guest fit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Headroom {
    /// The number of copies.
    pub guests: u32,
    /// Why one more does not fit. `None` if the search reached its limit, so that more may fit.
    pub limited_by: Option<String>,
}

/// Counts the copies that leave no more machines unplaced than today. With `failure`, that must
/// also hold after any one failure in that scope, as for `capacityPolicy: Enforce`.
pub fn headroom(
    fleet: &Fleet,
    guest: &Desired,
    failure: Option<CapacityScope>,
    hosts: &[Host],
    usage: &Usage,
) -> Headroom {
    let (mut baseline, failure) = (
        Vec::new(),
        failure.map(|scope| (scope, spread::zone_key(guest))),
    );
    let mut check = |copies| {
        let fleet = with_copies(fleet, guest, copies);
        let machines: Vec<_> = fleet.machines.iter().map(to_placement).collect();
        let input = Input {
            hosts,
            usage,
            machines: &machines,
            caps: &fleet.caps,
        };
        let what_if = WhatIf::new(&input);
        if copies == 0 {
            baseline = outcomes(&what_if, failure)
                .map(|(_, outcome)| unplaced(&outcome))
                .collect();
            return Ok(());
        }
        compare(&input, &what_if, failure, &baseline)
    };
    let size = guest.control_plane_size() + guest.worker_count();
    let (mut copies, mut too_many) = (0, MAX_MACHINES / size.max(1) + 1);
    let mut headroom = Headroom {
        guests: 0,
        limited_by: None,
    };
    // Doubles until a number does not fit, then bisects.
    loop {
        match check(copies) {
            Ok(()) => headroom.guests = copies,
            Err(cause) => (too_many, headroom.limited_by) = (copies, cause),
        }
        copies = headroom
            .guests
            .midpoint(too_many)
            .min(2 * headroom.guests + 1);
        if copies == headroom.guests {
            return headroom;
        }
    }
}

fn with_copies(fleet: &Fleet, guest: &Desired, copies: u32) -> Fleet {
    let (mut fleet, mut copy) = (fleet.clone(), guest.clone());
    n_plus_one::add_guest(&mut fleet, guest, &GuestClusterStatus::default(), &[]);
    for number in 1..=copies {
        // No real guest has this name.
        copy.identity.name = format!("copy#{number}");
        for pool in &copy.pools {
            let build = machine_builder(&copy, pool);
            let machine = |n| build(&names::machine(&copy.identity.name, &pool.name, n));
            fleet.machines.extend((1..=pool.replicas).map(machine));
        }
    }
    fleet
}

/// Solves the fleet as it is, then without each host or zone.
fn outcomes<'a>(
    what_if: &WhatIf<'a>,
    failure: Option<(CapacityScope, &str)>,
) -> impl Iterator<Item = (Option<String>, Outcome<'a>)> {
    let hosts = failure.map(|_| what_if.each_host()).into_iter().flatten();
    let zones = failure
        .filter(|(scope, _)| *scope == CapacityScope::Zone)
        .map(|(_, key)| {
            let zones = what_if.each_zone(key);
            zones.map(move |(zone, outcome)| (Some(zone_label(&zone_name(key, zone))), outcome))
        });
    let intact = what_if
        .without(&[])
        .into_iter()
        .map(|outcome| (None, outcome));
    intact
        .chain(hosts.map(|(host, outcome)| (Some(host.to_owned()), outcome)))
        .chain(zones.into_iter().flatten())
}

fn unplaced(outcome: &Outcome<'_>) -> usize {
    match outcome {
        Outcome::Fits { .. } => 0,
        Outcome::Short(shortfall) | Outcome::Inconclusive(shortfall) => shortfall.unplaced.len(),
    }
}

/// Fails at the first outcome that is worse than its baseline, with the cause if that is proven.
fn compare(
    input: &Input<'_>,
    what_if: &WhatIf<'_>,
    failure: Option<(CapacityScope, &str)>,
    baseline: &[usize],
) -> Result<(), Option<String>> {
    let mut pairs = outcomes(what_if, failure).zip(baseline);
    match pairs.find(|((_, outcome), before)| unplaced(outcome) > **before) {
        None => Ok(()),
        Some(((lost, Outcome::Short(shortfall)), before)) if shortfall.at_least > *before => {
            let cause = explain(input, what_if, &shortfall).ok_or(None)?;
            let condition = lost.map(|lost| format!("if {lost} fails, "));
            Err(Some(condition.unwrap_or_default() + &cause))
        }
        Some(_) => Err(None),
    }
}

/// Says what the hosts lack for an unplaced machine, once all others are placed.
fn explain(input: &Input<'_>, what_if: &WhatIf<'_>, shortfall: &Shortfall<'_>) -> Option<String> {
    let find = |name: &str| input.machines.iter().find(|machine| machine.name == name);
    let machine = find(
        shortfall
            .unplaced
            .iter()
            .max_by_key(|name| name.contains('#'))?,
    )?;
    let needs = Needs {
        requirements: machine.requirements,
        requests: machine.requests,
        apart_from: &[],
    };
    let mut refusals = what_if.explain(shortfall, machine.name);
    // Ineligible hosts say little about the limit.
    refusals
        .sort_by_key(|(_, refusal)| !matches!(refusal, Refusal::KeptFor(_) | Refusal::Full { .. }));
    refusals.truncate(MAX_LISTED_HOSTS);
    for (name, refusal) in &mut refusals {
        let host = input.hosts.iter().find(|host| host.name == *name)?;
        let mut free = input.usage.free(host);
        for (placed, _) in shortfall.moves.iter().filter(|(_, to)| *to == host.name) {
            free.subtract(find(placed)?.requests);
        }
        if let Err(lack) = fit(host, &needs, &free) {
            *refusal = lack;
        }
    }
    Some(reasons(&refusals))
}
