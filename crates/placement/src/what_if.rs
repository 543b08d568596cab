//! The solver behind N+1 analysis: checks whether all machines still fit after hosts fail.

mod bit_set;
mod bound;
mod index;
mod packing;
mod recommend;
mod search;
mod solve;

use std::collections::BTreeMap;

use guestcluster_capacity::{Host, Requests, Usage};

pub use recommend::{NewHost, Recommendation};
pub use solve::{Outcome, Shortfall};

use crate::Requirements;
use index::FleetIndex;

/// A machine that needs a host.
#[derive(Clone, Debug)]
pub struct Machine<'a> {
    /// A unique name.
    pub name: &'a str,
    /// The hosts of its launcher Pods: two while migrating, none while pending.
    pub hosts: Vec<&'a str>,
    /// The launcher Pod's requests.
    pub requests: &'a Requests,
    /// Scheduling constraints.
    pub requirements: &'a Requirements,
    /// Anti-affinity group: no two machines of a group share a host.
    pub apart: Option<&'a str>,
    /// The tenant, for [`caps`](Fleet::caps).
    pub tenant: Option<&'a str>,
}

/// All machines and all hosts.
#[derive(Clone, Copy, Debug)]
pub struct Fleet<'a> {
    /// All hosts, in any order, with unique names.
    pub hosts: &'a [Host],
    /// Requests of all Pods, including the machines'.
    pub usage: &'a Usage,
    /// Machines that need a host, in any order.
    pub machines: &'a [Machine<'a>],
    /// Maximum machines per host, by tenant. A migrating machine counts on both hosts. Unlisted
    /// tenants are unlimited.
    pub caps: &'a BTreeMap<String, usize>,
}

/// A host that is neither in the fleet nor named by one of its machines.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no host {0}")]
pub struct NoSuchHost(pub String);

/// A fleet indexed for repeated queries: would every machine still fit if these hosts failed?
///
/// Only displaced machines move: those whose hosts all failed, and those already pending. A
/// migrating machine with one surviving host stays there and keeps its allocation.
///
/// # Guarantees
/// - [`Fits`](Outcome::Fits) is exact and carries a feasible placement.
/// - [`Short`](Outcome::Short) is exact: no complete placement exists. The number of unplaced
///   machines is minimal if it equals [`at_least`](Shortfall::at_least).
/// - Results do not depend on the order of hosts or machines.
///
/// # Algorithm
/// Machines are placed most constrained first (fewest hosts, then largest) by first-fit, then by
/// best-fit. Lower bounds on size, anti-affinity and resource totals try to prove a shortfall.
/// Remaining cases go to a branch-and-bound search, whose budget counts host checks rather than
/// time. If the budget runs out, or more than 500 machines are displaced, they are
/// [`NotKnown`](Outcome::NotKnown).
///
/// # Caveats
/// - The scheduler places one Pod at a time and may miss a feasible placement.
/// - Other Pods from the failed hosts also need capacity, and are not considered.
/// - Machines on a NotReady or unknown host count as placed unless that host is listed as failed.
#[derive(Clone, Debug)]
pub struct WhatIf<'a> {
    index: FleetIndex<'a>,
    budget: u64,
}

/// Takes a few milliseconds. Most queries need far less.
const DEFAULT_BUDGET: u64 = 100_000;

impl<'a> WhatIf<'a> {
    /// Indexes the fleet.
    pub fn new(fleet: &Fleet<'a>) -> Self {
        Self {
            index: FleetIndex::new(*fleet),
            budget: DEFAULT_BUDGET,
        }
    }

    /// Sets the search budget, in host checks per query. The default is 100,000.
    #[must_use]
    pub fn with_effort(self, budget: u64) -> Self {
        Self { budget, ..self }
    }

    /// Simulates the loss of `hosts`. With no hosts, checks whether the pending machines fit.
    pub fn without(&self, hosts: &[&str]) -> Result<Outcome<'a>, NoSuchHost> {
        let failed = self.index.host_set(hosts)?;
        Ok(solve::solve(&self.index, &failed, self.budget))
    }

    /// Simulates the loss of each host in turn, in name order.
    pub fn each_host(&self) -> impl Iterator<Item = (&'a str, Outcome<'a>)> {
        (0..self.index.hosts.len()).map(|host| {
            let mut failed = self.index.empty_set();
            failed.insert(host);
            let outcome = solve::solve(&self.index, &failed, self.budget);
            (&*self.index.host(host).name, outcome)
        })
    }

    /// Simulates the loss of each zone, as given by `label` (such as
    /// `topology.kubernetes.io/zone`). Hosts without the label belong to no zone.
    pub fn each_zone(&self, label: &str) -> impl Iterator<Item = (&'a str, Outcome<'a>)> {
        let mut zones = BTreeMap::new();
        for host in 0..self.index.hosts.len() {
            if let Some(zone) = self.index.host(host).labels.get(label) {
                let failed = zones
                    .entry(&**zone)
                    .or_insert_with(|| self.index.empty_set());
                failed.insert(host);
            }
        }
        let outcome = |failed| solve::solve(&self.index, &failed, self.budget);
        zones
            .into_iter()
            .map(move |(zone, failed)| (zone, outcome(failed)))
    }
}

#[cfg(test)]
mod tests;
