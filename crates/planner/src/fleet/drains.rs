//! Checks the capacity for all host drains together, so that no two count on the same capacity.
//!
//! Only machines that a drain displaces count. A machine that is pending for another reason, or
//! stuck in an earlier drain, blocks nothing.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_capacity::{Host, Usage};
use guestcluster_placement::{Outcome, VolumeAffinity, WhatIf};

use crate::facts::n_plus_one::analyze::{describe, explain, to_placement};
use crate::facts::n_plus_one::fleet::with_own_requirements;
use crate::model::n_plus_one::{Feasibility, Fleet, FleetMachine};

/// Running and requested drains. Machines are named `namespace/name`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drains {
    /// Hosts that are being drained.
    pub started: BTreeSet<String>,
    /// Hosts whose drain has not started, oldest request first.
    pub requested: Vec<(String, CapacityPolicy)>,
    /// Machines of the started drains. They keep their claim to capacity while they restart.
    pub evicted: BTreeSet<String>,
    /// Node affinities of the disks that move with a machine, by machine.
    pub volumes: BTreeMap<String, Vec<VolumeAffinity>>,
}

impl Drains {
    /// Returns whether no drain is running or requested.
    pub fn is_empty(&self) -> bool {
        self.started.is_empty() && self.requested.is_empty()
    }

    /// Returns the result of each drain by host. A request gets what the started drains and the
    /// older requests that can start leave over.
    pub fn analyze(
        &self,
        fleet: &Fleet,
        hosts: &[Host],
        usage: &Usage,
    ) -> BTreeMap<String, Feasibility> {
        let mut results = BTreeMap::new();
        if self.is_empty() {
            return results;
        }
        let mut simulation = Simulation {
            hosts,
            usage: usage.clone(),
            caps: &fleet.caps,
            machines: self.machines(fleet),
        };
        simulation.place_pending();
        let exists = |name: &str| hosts.iter().any(|host| host.name == name);
        let started = self.started.iter().map(String::as_str);
        let mut drained: Vec<&str> = started.filter(|host| exists(host)).collect();
        for host in &drained {
            let is_own = |machine: &FleetMachine| machine.hosts.iter().any(|own| own == host);
            results.insert((*host).to_owned(), simulation.check(&drained, is_own));
        }
        for (host, policy) in &self.requested {
            if results.contains_key(host) || !exists(host) {
                continue;
            }
            simulation.forget_unplaced(&drained);
            drained.push(host);
            let result = simulation.check(&drained, |_| true);
            if *policy == CapacityPolicy::Enforce && result != Feasibility::Fits {
                drained.pop();
            }
            results.insert(host.clone(), result);
        }
        results
    }

    fn machines(&self, fleet: &Fleet) -> BTreeMap<String, FleetMachine> {
        let counts = |m: &&FleetMachine| !m.hosts.is_empty() || self.evicted.contains(&m.name);
        let with_disks = |mut machine: FleetMachine| {
            if let Some(volumes) = self
                .volumes
                .get(&machine.name)
                .filter(|all| !all.is_empty())
            {
                machine = with_own_requirements(machine);
                machine.requirements.volumes.clone_from(volumes);
            }
            (machine.name.clone(), machine)
        };
        fleet
            .machines
            .iter()
            .filter(counts)
            .cloned()
            .map(with_disks)
            .collect()
    }
}

struct Simulation<'a> {
    hosts: &'a [Host],
    usage: Usage,
    caps: &'a BTreeMap<String, usize>,
    machines: BTreeMap<String, FleetMachine>,
}

impl Simulation<'_> {
    /// Solves the placement without the `drained` hosts, which must exist.
    fn solve<T: Default>(
        &self,
        drained: &[&str],
        read: impl FnOnce(&WhatIf<'_>, Outcome<'_>) -> T,
    ) -> T {
        let machines: Vec<_> = self.machines.values().map(to_placement).collect();
        let what_if = WhatIf::new(&guestcluster_placement::Fleet {
            hosts: self.hosts,
            usage: &self.usage,
            machines: &machines,
            caps: self.caps,
        });
        let outcome = what_if.without(drained);
        outcome.map_or_default(|outcome| read(&what_if, outcome))
    }

    /// Machines that are already down get capacity before those that still run.
    fn place_pending(&mut self) {
        let targets: BTreeMap<String, String> = self.solve(&[], |_, outcome| {
            let moves = match outcome {
                Outcome::Fits { moves } => moves,
                Outcome::Short(best) | Outcome::Inconclusive(best) => best.moves,
            };
            moves
                .into_iter()
                .map(|(machine, host)| (machine.to_owned(), host.to_owned()))
                .collect()
        });
        self.machines.retain(|name, machine| {
            if let Some(host) = targets.get(name) {
                self.usage.allocate(host, &machine.requests);
                machine.hosts.push(host.clone());
            }
            !machine.hosts.is_empty()
        });
    }

    fn forget_unplaced(&mut self, drained: &[&str]) {
        let unplaced = self.solve(drained, |_, outcome| match outcome {
            Outcome::Fits { .. } => BTreeSet::new(),
            Outcome::Short(best) | Outcome::Inconclusive(best) => {
                best.unplaced.into_iter().map(str::to_owned).collect()
            }
        });
        self.machines.retain(|name, _| !unplaced.contains(name));
    }

    /// Returns whether the machines selected by `counts` find a host.
    fn check(&self, drained: &[&str], counts: impl Fn(&FleetMachine) -> bool) -> Feasibility {
        self.solve(drained, |what_if, outcome| {
            let (Outcome::Short(best) | Outcome::Inconclusive(best)) = &outcome else {
                return Feasibility::Fits;
            };
            let all = || {
                best.unplaced
                    .iter()
                    .filter_map(|name| self.machines.get(*name))
            };
            let unplaced: Vec<_> = all()
                .filter(|m| counts(m))
                .map(|m| m.name.clone())
                .collect();
            let Some(first) = unplaced.first() else {
                return Feasibility::Fits;
            };
            if matches!(outcome, Outcome::Inconclusive(_)) {
                return Feasibility::Inconclusive;
            }
            // A new host may be unable to attach existing disks.
            let is_portable = all().all(|machine| machine.requirements.volumes.is_empty());
            Feasibility::Short {
                why: explain(what_if, best, first),
                recommendation: is_portable.then(|| describe(what_if.recommend(best))),
                unplaced,
            }
        })
    }
}
