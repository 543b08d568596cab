//! Recommends the additional hosts that would resolve a shortfall.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use guestcluster_capacity::{Requests, Rounding, amount, resource};

use super::bound::Bound;
use super::index::{Block, FleetIndex};
use super::packing::{Assignment, Heuristic, complete, greedy, kinds};
use super::search::{Limit, SearchResult, search};
use super::solve::{moves, unplaced, unplaced_count};
use super::{Machine, Shortfall, WhatIf};

/// The hosts to add so that every displaced machine fits, and the resulting placement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recommendation<'a> {
    /// The hosts to add. Empty if only a cap blocks placement, or if a longer search found that all
    /// machines fit.
    pub hosts: Vec<NewHost<'a>>,
    /// `(machine, host)` for the machines placed on surviving hosts, sorted by machine.
    pub moves: Vec<(&'a str, &'a str)>,
    /// Machines that no new host can help, because their tenant's cap is zero.
    pub capped: Vec<&'a str>,
    /// Whether the added capacity is minimal, measured as a sum of shares of total allocatable. If
    /// false, the search hit its limit, and the hosts may be larger than necessary.
    pub least: bool,
}

/// A host to add: Ready, schedulable for VMs and untainted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewHost<'a> {
    /// The required free capacity.
    pub free: Requests,
    /// The required labels.
    pub labels: BTreeMap<&'a str, &'a str>,
    /// The machines placed on it.
    pub takes: Vec<&'a str>,
}

impl<'a> WhatIf<'a> {
    /// Recommends hosts that resolve a shortfall. A new search with the full budget minimizes the
    /// unplaced capacity, so it may pick different, and more, machines than the shortfall lists.
    ///
    /// `moves` and `takes` together place every displaced machine that is not capped. If
    /// [`least`](Recommendation::least) is true, no resource in [`NewHost::free`] can be reduced
    /// without increasing another. New hosts are filled first-fit, so their number may not be
    /// minimal.
    pub fn recommend(&self, shortfall: &Shortfall<'_>) -> Recommendation<'a> {
        let index = &self.index;
        let blocks = index.displaced(&shortfall.failed);
        let mut assignment = assignment_of(index, &blocks, shortfall);
        let best_fit = greedy(index, &blocks, Heuristic::BestFit);
        if size(index, &blocks, &best_fit) < size(index, &blocks, &assignment) {
            assignment = best_fit;
        }
        let least = improve(index, &blocks, &mut assignment, self.budget);
        let (mut hosts, mut capped) = (Vec::new(), Vec::new());
        for number in unplaced(index, &blocks, &assignment) {
            let machine = index.machine(number);
            if index.cap(machine) == Some(0) {
                capped.push(machine.name);
            } else {
                add(index, &mut hosts, number);
            }
        }
        Recommendation {
            hosts: hosts.into_iter().map(|planned| planned.host).collect(),
            moves: moves(index, &blocks, &assignment),
            capped,
            least,
        }
    }
}

fn assignment_of(
    index: &FleetIndex<'_>,
    blocks: &[Block],
    shortfall: &Shortfall<'_>,
) -> Assignment {
    let to = shortfall.moves.iter().copied().collect::<BTreeMap<_, _>>();
    let machines = blocks.iter().flat_map(|block| &block.machines);
    let assigned = |machine: &usize| {
        let to = to.get(index.machine(*machine).name)?;
        index.host_ids.get(to).copied()
    };
    machines.map(assigned).collect()
}

/// Minimizes the total size of the unplaced machines. Returns false if the search hits a limit.
fn improve(
    index: &FleetIndex<'_>,
    blocks: &[Block],
    assignment: &mut Assignment,
    mut budget: u64,
) -> bool {
    let bound = Bound::new(index, blocks);
    while unplaced_count(assignment) > 0 {
        let limit = Limit {
            count: usize::MAX,
            size: size(index, blocks, assignment),
        };
        match search(index, blocks, &bound, limit, &mut budget) {
            SearchResult::Solved(found) => {
                *assignment = complete(index, blocks, found, Heuristic::FirstFit);
            }
            SearchResult::Infeasible => return true,
            SearchResult::Aborted => return false,
        }
    }
    true
}

fn size(index: &FleetIndex<'_>, blocks: &[Block], assignment: &Assignment) -> u128 {
    let unplaced = kinds(blocks)
        .zip(assignment)
        .filter(|(_, host)| host.is_none());
    unplaced.fold(0, |sum, (kind, _)| {
        sum.saturating_add(index.kinds[kind].size)
    })
}

/// A new host with its anti-affinity groups and tenant counts.
#[derive(Default)]
struct Planned<'a> {
    host: NewHost<'a>,
    groups: BTreeSet<&'a str>,
    tenants: BTreeMap<&'a str, usize>,
}

/// Places a machine on the first new host that accepts it.
fn add<'a>(index: &FleetIndex<'a>, hosts: &mut Vec<Planned<'a>>, number: usize) {
    let machine = index.machine(number);
    let accepts = |planned: &Planned<'a>| planned.accepts(machine, index.cap(machine));
    let at = hosts.iter().position(accepts).unwrap_or_else(|| {
        hosts.push(Planned::default());
        hosts.len() - 1
    });
    hosts[at].place(machine);
}

impl<'a> Planned<'a> {
    fn accepts(&self, machine: &Machine<'a>, cap: Option<usize>) -> bool {
        let count = machine.tenant.and_then(|tenant| self.tenants.get(tenant));
        let count = count.copied().unwrap_or_default();
        let mut selector = machine.requirements.node_selector.iter();
        machine
            .apart
            .is_none_or(|group| !self.groups.contains(group))
            && cap.is_none_or(|cap| count < cap)
            && selector.all(|(key, value)| {
                let current = self.host.labels.get(&**key);
                current.is_none_or(|current| current == value)
            })
    }

    fn place(&mut self, machine: &Machine<'a>) {
        self.host.takes.push(machine.name);
        self.groups.extend(machine.apart);
        if let Some(tenant) = machine.tenant {
            *self.tenants.entry(tenant).or_default() += 1;
        }
        for (key, value) in &machine.requirements.node_selector {
            self.host.labels.insert(key, value);
        }
        self.host.free.add(machine.requests);
    }
}

impl FleetIndex<'_> {
    pub(super) fn cap(&self, machine: &Machine<'_>) -> Option<usize> {
        self.fleet.caps.get(machine.tenant?).copied()
    }
}

impl fmt::Display for NewHost<'_> {
    /// Omits Pod slots and ephemeral storage, which any host has enough of.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let omitted = [resource::PODS, resource::EPHEMERAL_STORAGE];
        let shown = self.free.iter().filter(|(name, _)| !omitted.contains(name));
        let shown =
            shown.map(|(name, needs)| format!("{} {name}", amount(name, needs, Rounding::Up)));
        let shown = shown.collect::<Vec<_>>();
        write!(f, "with {} free", shown.join(", "))?;
        if !self.labels.is_empty() {
            let labels = self
                .labels
                .iter()
                .map(|(key, value)| format!("{key}={value}"));
            let labels = labels.collect::<Vec<_>>().join(", ");
            write!(f, " and the labels {labels}")?;
        }
        write!(f, " for {}", self.takes.join(", "))
    }
}

impl fmt::Display for Recommendation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts = self
            .hosts
            .iter()
            .map(|host| format!("one more host {host}"));
        let capped = (!self.capped.is_empty())
            .then(|| format!("a higher maxPerHost for {}", self.capped.join(", ")));
        let all = hosts.chain(capped).collect::<Vec<_>>();
        if all.is_empty() {
            return f.write_str("no additional capacity");
        }
        f.write_str(&all.join("; "))?;
        if self.least {
            return Ok(());
        }
        f.write_str(" (sufficient, but possibly not minimal)")
    }
}
