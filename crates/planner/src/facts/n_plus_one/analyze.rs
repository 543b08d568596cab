//! Simulates the failure of each host and zone.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels;
use guestcluster_capacity::{Host, Usage};
use guestcluster_placement::{Machine, Outcome, Recommendation, Refusal, Shortfall, WhatIf};

use crate::model::n_plus_one::{
    Analysis, Feasibility, Fleet, FleetMachine, GuestAnalysis, Loss, TenantCapViolation, Zones,
    same_namespace,
};

/// Number of failures for which a remedy is computed. That costs more than the check itself.
const MAX_REMEDIES: usize = 8;
/// Number of hosts whose rejection is explained in a message.
const MAX_LISTED_HOSTS: usize = 6;

/// Analyses the failure of each single host. `usage` covers all Pods, including launchers.
pub fn analyze(fleet: &Fleet, hosts: &[Host], usage: &Usage) -> Analysis {
    let mut analysis = Analysis {
        guests: tenant_cap_violations(fleet),
        ..Analysis::default()
    };
    let machines = fleet.machines.iter().map(to_placement).collect::<Vec<_>>();
    let what_if = WhatIf::new(&guestcluster_placement::Fleet {
        hosts,
        usage,
        machines: &machines,
        caps: &fleet.caps,
    });
    let guest_of = fleet.machines.iter().map(|m| (&*m.name, &*m.guest));
    let guest_of = guest_of.collect::<BTreeMap<_, _>>();
    let mut evaluator = Evaluator {
        what_if: &what_if,
        guest_of,
        remedies_left: MAX_REMEDIES,
    };
    for (host, outcome) in what_if.each_host() {
        let (feasibility, losses) = evaluator.evaluate(outcome);
        if feasibility == Feasibility::Inconclusive {
            mark_inconclusive(fleet, host, &mut analysis.guests);
        }
        for (guest, loss) in losses {
            let result = analysis.guests.entry(guest).or_default();
            result.losses.insert(host.to_owned(), loss);
        }
        analysis.hosts.insert(host.to_owned(), feasibility);
    }
    let keys = fleet
        .zones_required_by
        .iter()
        .map(|guest| zone_key(fleet, guest));
    for key in keys.collect::<BTreeSet<_>>() {
        analyze_zones(fleet, key, &mut evaluator, &mut analysis);
    }
    analysis
}

fn zone_key<'a>(fleet: &'a Fleet, guest: &str) -> &'a str {
    fleet
        .zone_keys
        .get(guest)
        .map_or(labels::ZONE, String::as_str)
}

/// Analyses zone failures for the guests that ask for it, and whose zones have this label.
fn analyze_zones(fleet: &Fleet, key: &str, evaluator: &mut Evaluator<'_>, analysis: &mut Analysis) {
    // Guests without machines get no result.
    let requesting = analysis.guests.iter_mut();
    let requesting = requesting.filter(|(guest, _)| {
        fleet.zones_required_by.contains(*guest) && zone_key(fleet, guest) == key
    });
    let mut results: BTreeMap<&String, &mut Zones> = requesting
        .map(|(guest, result)| (guest, result.zones.get_or_insert_default()))
        .collect();
    for (zone, outcome) in evaluator.what_if.each_zone(key) {
        let zone = &*zone_name(key, zone);
        let (feasibility, mut losses) = evaluator.evaluate(outcome);
        for (guest, zones) in &mut results {
            zones.count += 1;
            if feasibility == Feasibility::Inconclusive {
                zones.inconclusive.push(zone.to_owned());
            }
            if let Some(loss) = losses.remove(*guest) {
                zones.losses.insert(zone.to_owned(), loss);
            }
        }
        analysis.zones.insert(zone.to_owned(), feasibility);
    }
}

/// Returns an initial result for each guest, holding its `maxPerHost` violations.
fn tenant_cap_violations(fleet: &Fleet) -> BTreeMap<String, GuestAnalysis> {
    let mut carried = BTreeMap::<(&str, &str), usize>::new();
    for machine in &fleet.machines {
        for host in &machine.hosts {
            *carried.entry((&machine.tenant, host)).or_default() += 1;
        }
    }
    let mut guests = BTreeMap::<String, GuestAnalysis>::new();
    for machine in &fleet.machines {
        let result = guests.entry(machine.guest.clone()).or_default();
        let Some(cap) = fleet.caps.get(&machine.tenant).copied() else {
            continue;
        };
        for host in &machine.hosts {
            let carried = carried[&(&*machine.tenant, &**host)];
            let is_listed = result
                .cap_violations
                .iter()
                .any(|violation| violation.host == *host);
            if carried > cap && !is_listed {
                result.cap_violations.push(TenantCapViolation {
                    host: host.clone(),
                    carried,
                    cap,
                });
            }
        }
        result.cap_violations.sort_by(|a, b| a.host.cmp(&b.host));
    }
    guests
}

/// Marks `host` as inconclusive for every guest that its failure may affect.
fn mark_inconclusive(fleet: &Fleet, host: &str, guests: &mut BTreeMap<String, GuestAnalysis>) {
    let is_affected = |m: &&FleetMachine| m.hosts.is_empty() || m.hosts.iter().any(|h| h == host);
    for machine in fleet.machines.iter().filter(is_affected) {
        let inconclusive = &mut guests
            .entry(machine.guest.clone())
            .or_default()
            .inconclusive;
        if inconclusive.last().is_none_or(|last| last != host) {
            inconclusive.push(host.to_owned());
        }
    }
}

pub(crate) fn zone_name(key: &str, value: &str) -> String {
    if key == labels::ZONE {
        value.to_owned()
    } else {
        format!("{key}={value}")
    }
}

/// Turns placement outcomes into results with messages.
struct Evaluator<'q> {
    what_if: &'q WhatIf<'q>,
    guest_of: BTreeMap<&'q str, &'q str>,
    remedies_left: usize,
}

impl Evaluator<'_> {
    /// Returns the overall result and the loss of each affected guest.
    fn evaluate(&mut self, outcome: Outcome<'_>) -> (Feasibility, BTreeMap<String, Loss>) {
        let shortfall = match outcome {
            Outcome::Fits { .. } => return (Feasibility::Fits, BTreeMap::new()),
            Outcome::Inconclusive(_) => return (Feasibility::Inconclusive, BTreeMap::new()),
            Outcome::Short(shortfall) => shortfall,
        };
        let remedy = (self.remedies_left > 0).then(|| self.what_if.recommend(&shortfall));
        self.remedies_left = self.remedies_left.saturating_sub(1);
        let is_useful =
            |remedy: &Recommendation<'_>| !remedy.hosts.is_empty() || !remedy.capped.is_empty();
        let remedy = remedy.filter(is_useful);
        let losses = losses(self.what_if, &shortfall, remedy.as_ref(), &self.guest_of);
        let first = shortfall.unplaced.first().copied().unwrap_or_default();
        let feasibility = Feasibility::Short {
            why: explain(self.what_if, &shortfall, first),
            unplaced: shortfall.unplaced.iter().map(|m| (*m).to_owned()).collect(),
            recommendation: remedy.map(describe),
        };
        (feasibility, losses)
    }
}

pub(crate) fn to_placement(machine: &FleetMachine) -> Machine<'_> {
    Machine {
        name: &machine.name,
        hosts: machine.hosts.iter().map(String::as_str).collect(),
        requests: &machine.requests,
        requirements: machine
            .pool_requirements
            .as_deref()
            .unwrap_or(&machine.requirements),
        apart: machine.apart.as_deref(),
        tenant: Some(&machine.tenant),
    }
}

/// Splits a shortfall by guest.
fn losses(
    what_if: &WhatIf<'_>,
    shortfall: &Shortfall<'_>,
    remedy: Option<&Recommendation<'_>>,
    guest_of: &BTreeMap<&str, &str>,
) -> BTreeMap<String, Loss> {
    let mut losses = BTreeMap::<String, Loss>::new();
    for machine in &shortfall.unplaced {
        let guest = guest_of.get(machine).copied().unwrap_or_default();
        let loss = losses.entry(guest.to_owned()).or_insert_with(|| Loss {
            unplaced: Vec::new(),
            why: explain(what_if, shortfall, machine),
            recommendation: remedy.and_then(|remedy| own_remedy(remedy, machine)),
        });
        loss.unplaced.push((*machine).to_owned());
    }
    losses
}

/// Returns the part of a remedy that concerns the namespace of `machine`.
fn own_remedy(remedy: &Recommendation<'_>, machine: &str) -> Option<String> {
    let mut own = remedy.clone();
    own.capped.retain(|other| same_namespace(other, machine));
    own.hosts.retain_mut(|host| {
        host.takes.retain(|other| same_namespace(other, machine));
        !host.takes.is_empty()
    });
    (!own.hosts.is_empty() || !own.capped.is_empty()).then(|| describe(own))
}

/// Formats a remedy, which may list a host for every machine, at the length of a condition message.
pub(crate) fn describe(mut remedy: Recommendation<'_>) -> String {
    // More hosts would not fit into the text.
    remedy.hosts.truncate(64);
    format!("{:.2000}", remedy.to_string())
}

/// Explains why the remaining hosts reject a machine.
pub(crate) fn explain(what_if: &WhatIf<'_>, shortfall: &Shortfall<'_>, machine: &str) -> String {
    let mut refusals = what_if.explain(shortfall, machine);
    for (_, refusal) in &mut refusals {
        if let Refusal::KeptFor(other) = refusal
            && !same_namespace(other, machine)
        {
            "a machine in another namespace".clone_into(other);
        }
    }
    if refusals.is_empty() {
        return "there is no other host".to_owned();
    }
    let listed = refusals.iter().take(MAX_LISTED_HOSTS);
    let listed = listed.map(|(host, refusal)| format!("{host} {refusal}"));
    let listed = listed.collect::<Vec<_>>().join("; ");
    match refusals.len().saturating_sub(MAX_LISTED_HOSTS) {
        0 => listed,
        more => format!("{listed}; and {more} more hosts"),
    }
}
