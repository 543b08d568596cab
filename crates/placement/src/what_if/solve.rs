//! Solves one host failure scenario and explains the result.

use super::WhatIf;
use super::bit_set::BitSet;
use super::bound::Bound;
use super::index::{Block, FleetIndex};
use super::packing::{Assignment, Heuristic, Packing, complete, greedy};
use super::search::{Limit, SearchResult, search};
use crate::{Needs, Refusal, fit};
use guestcluster_capacity::Allocation;

/// Whether all displaced machines find a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<'a> {
    /// All machines fit.
    Fits {
        /// `(machine, host)` for each displaced machine, sorted by machine.
        moves: Vec<(&'a str, &'a str)>,
    },
    /// No placement fits all machines.
    Short(Shortfall<'a>),
    /// No complete placement was found within the search limits.
    Inconclusive(Shortfall<'a>),
}

/// The best placement found, which leaves some machines without a host.
///
/// Among machines that compete for the same capacity, the choice is arbitrary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortfall<'a> {
    /// The unplaced machines, sorted. None fits alongside `moves`.
    pub unplaced: Vec<&'a str>,
    /// `(machine, host)` for the other displaced machines, sorted by machine.
    pub moves: Vec<(&'a str, &'a str)>,
    /// A proven lower bound on the number of unplaced machines.
    pub at_least: usize,
    pub(super) failed: BitSet,
}

pub(super) fn solve<'a>(index: &FleetIndex<'a>, failed: &BitSet, mut budget: u64) -> Outcome<'a> {
    let blocks = index.displaced(failed);
    let mut assignment = greedy(index, &blocks, Heuristic::FirstFit);
    let mut at_least = 0;
    if unplaced_count(&assignment) > 0 {
        let bound = Bound::new(index, &blocks);
        let left = blocks.iter().map(|b| b.machines.len()).collect::<Vec<_>>();
        at_least = bound.min_unplaced(&Packing::new(index), &left, &mut 0);
        if at_least < unplaced_count(&assignment) {
            let best_fit = greedy(index, &blocks, Heuristic::BestFit);
            if unplaced_count(&best_fit) < unplaced_count(&assignment) {
                assignment = best_fit;
            }
        }
        while at_least < unplaced_count(&assignment) {
            let limit = Limit {
                count: at_least,
                size: u128::MAX,
            };
            match search(index, &blocks, &bound, limit, &mut budget) {
                SearchResult::Solved(found) => {
                    assignment = complete(index, &blocks, found, Heuristic::FirstFit);
                }
                SearchResult::Infeasible => at_least += 1,
                SearchResult::Aborted => break,
            }
        }
    }
    let moves = moves(index, &blocks, &assignment);
    let unplaced = unplaced(index, &blocks, &assignment);
    if unplaced.is_empty() {
        return Outcome::Fits { moves };
    }
    let shortfall = Shortfall {
        unplaced: unplaced
            .into_iter()
            .map(|machine| index.machine(machine).name)
            .collect(),
        moves,
        at_least,
        failed: failed.clone(),
    };
    if at_least > 0 {
        Outcome::Short(shortfall)
    } else {
        Outcome::Inconclusive(shortfall)
    }
}

pub(super) fn unplaced_count(assignment: &Assignment) -> usize {
    assignment.iter().filter(|host| host.is_none()).count()
}

fn machines(blocks: &[Block]) -> impl Iterator<Item = usize> {
    blocks
        .iter()
        .flat_map(|block| block.machines.iter().copied())
}

/// Returns the indices of the unplaced machines, in name order.
pub(super) fn unplaced(
    index: &FleetIndex<'_>,
    blocks: &[Block],
    assignment: &Assignment,
) -> Vec<usize> {
    let pairs = machines(blocks).zip(assignment);
    let mut unplaced = pairs
        .filter(|(_, assigned)| assigned.is_none())
        .map(|(m, _)| m)
        .collect::<Vec<_>>();
    unplaced.sort_unstable_by_key(|machine| index.machine(*machine).name);
    unplaced
}

pub(super) fn moves<'a>(
    index: &FleetIndex<'a>,
    blocks: &[Block],
    assignment: &Assignment,
) -> Vec<(&'a str, &'a str)> {
    let pairs = machines(blocks)
        .zip(assignment)
        .filter_map(|(machine, assigned)| {
            Some((index.machine(machine).name, &*index.host((*assigned)?).name))
        });
    let mut moves = pairs.collect::<Vec<_>>();
    moves.sort_unstable();
    moves
}

impl WhatIf<'_> {
    /// Returns the reason that each surviving host rejects an unplaced machine, sorted by host. The
    /// reason is [`KeptFor`](Refusal::KeptFor) if another displaced machine took the capacity.
    ///
    /// Empty if the machine is unknown or no host survives.
    pub fn explain(&self, shortfall: &Shortfall<'_>, machine: &str) -> Vec<(String, Refusal)> {
        let Some(number) = self.index.find(machine) else {
            return Vec::new();
        };
        let hosts = 0..self.index.hosts.len();
        let surviving = hosts.filter(|host| !shortfall.failed.contains(*host));
        let pairs = surviving.filter_map(|host| {
            let name = &self.index.host(host).name;
            let refusal = self.index.refusal(number, host).or_else(|| {
                let mut moves = shortfall.moves.iter();
                let other = moves.find(|(_, to)| to == name)?.0;
                Some(Refusal::KeptFor(other.to_owned()))
            });
            Some((name.clone(), refusal?))
        });
        pairs.collect()
    }
}

impl FleetIndex<'_> {
    pub(super) fn empty_set(&self) -> BitSet {
        BitSet::new(self.host_ids.len())
    }

    pub(super) fn find(&self, machine: &str) -> Option<usize> {
        let found = self
            .machines
            .binary_search_by(|at| self.fleet.machines[*at].name.cmp(machine));
        found.ok()
    }

    /// Returns the reason that a host rejects a machine now. Not a hot path, so it calls [`fit()`]
    /// to report the same reasons.
    fn refusal(&self, machine: usize, host: usize) -> Option<Refusal> {
        let candidate = self.machine(machine);
        let others = (0..self.machines.len()).filter(|other| self.hosts_of[*other].contains(&host));
        let others = others.map(|other| self.machine(other)).collect::<Vec<_>>();
        let apart = others
            .iter()
            .filter(|other| candidate.apart.is_some() && other.apart == candidate.apart);
        let apart_from = apart.map(|other| Allocation {
            machine: other.name.to_owned(),
            host: self.host(host).name.clone(),
            requests: other.requests.clone(),
        });
        let needs = Needs {
            requirements: candidate.requirements,
            requests: candidate.requests,
            apart_from: &apart_from.collect::<Vec<_>>(),
        };
        let host = self.host(host);
        if let Err(refusal) = fit(host, &needs, &self.fleet.usage.free(host)) {
            return Some(refusal);
        }
        let (tenant, cap) = (candidate.tenant?, self.cap(candidate)?);
        let count = others
            .iter()
            .filter(|other| other.tenant == candidate.tenant)
            .count();
        (count >= cap).then(|| Refusal::TenantCap {
            tenant: tenant.to_owned(),
            cap,
        })
    }
}
