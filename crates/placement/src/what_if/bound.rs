//! Lower bounds on the number of unplaced machines.

use std::collections::BTreeMap;

use guestcluster_capacity::Quantity;

use super::index::{Block, FleetIndex, fits};
use super::packing::Packing;
use super::search::MAX_MACHINES;

/// Subproblems for the lower bound, computed once per query.
///
/// Each bound is a relaxation, so it never overestimates: it shrinks all machines to the smallest
/// one, or considers a single resource.
#[derive(Debug)]
pub(super) struct Bound<'q> {
    index: &'q FleetIndex<'q>,
    blocks: &'q [Block],
    subproblems: Vec<Subproblem>,
}

/// The blocks whose feasible hosts are a subset of those of block `base`.
#[derive(Debug)]
struct Subproblem {
    base: usize,
    all: Vec<usize>,
    /// Blocks that request at least as much of every resource.
    larger: Vec<usize>,
    /// Those of `larger` in the same anti-affinity group.
    group: Vec<usize>,
}

impl Subproblem {
    fn new(index: &FleetIndex<'_>, blocks: &[Block], base: usize) -> Self {
        let mut sub = Self {
            base,
            all: Vec::new(),
            larger: Vec::new(),
            group: Vec::new(),
        };
        let hosts = &blocks[base].hosts;
        let own = &index.kinds[blocks[base].kind];
        for (at, block) in blocks.iter().enumerate() {
            let kind = &index.kinds[block.kind];
            // The empty set is a subset of every set, and would be counted repeatedly.
            let infeasible = block.hosts.is_empty() && at != base;
            if infeasible || !block.hosts.is_subset(hosts) {
                continue;
            }
            sub.all.push(at);
            if fits(&own.requests, &kind.requests) {
                sub.larger.push(at);
                if own.group.is_some() && own.group == kind.group {
                    sub.group.push(at);
                }
            }
        }
        sub
    }
}

/// Limits the subproblems when many machines are displaced.
const MAX_SUBPROBLEMS: usize = 64;

/// Host checks, the unit of the search budget.
pub(super) type Steps = u64;

impl<'q> Bound<'q> {
    /// With many machines, uses only the block with the most hosts for each size, because every
    /// subproblem can include all blocks.
    pub(super) fn new(index: &'q FleetIndex<'q>, blocks: &'q [Block]) -> Self {
        let machines = blocks
            .iter()
            .map(|block| block.machines.len())
            .sum::<usize>();
        let mut bases = (0..blocks.len()).collect::<Vec<_>>();
        if machines > MAX_MACHINES {
            // Blocks are sorted by host count, so the last of each size has the most.
            let sizes = bases
                .iter()
                .map(|at| (&index.kinds[blocks[*at].kind].requests, *at));
            bases = sizes.collect::<BTreeMap<_, _>>().into_values().collect();
            bases.sort_unstable_by(|a, b| b.cmp(a));
            bases.truncate(MAX_SUBPROBLEMS);
        }
        let subproblems = bases
            .into_iter()
            .map(|base| Subproblem::new(index, blocks, base));
        Self {
            index,
            blocks,
            subproblems: subproblems.collect(),
        }
    }

    /// Returns a lower bound on unplaced machines. `left` counts the machines to place, per block.
    pub(super) fn min_unplaced(
        &self,
        packing: &Packing<'_>,
        left: &[usize],
        steps: &mut Steps,
    ) -> usize {
        let mut short = Vec::new();
        for sub in &self.subproblems {
            let shortage = self.shortage(sub, packing, left, steps);
            let block = &self.blocks[sub.base];
            if shortage > 0 {
                short.push((shortage, block));
            }
        }
        // Subproblems with disjoint hosts share no machines, so their shortages add up.
        short.sort_by_key(|(shortage, _)| std::cmp::Reverse(*shortage));
        let Some(mut hosts) = short.first().map(|(_, block)| block.hosts.clone()) else {
            return 0;
        };
        let mut min_unplaced = short[0].0;
        for (shortage, block) in &short[1..] {
            if !block.hosts.intersects(&hosts) {
                min_unplaced += shortage;
                hosts.union_with(&block.hosts);
            }
        }
        min_unplaced
    }

    fn shortage(
        &self,
        sub: &Subproblem,
        packing: &Packing<'_>,
        left: &[usize],
        steps: &mut Steps,
    ) -> usize {
        let count = |blocks: &[usize]| blocks.iter().map(|at| left[*at]).sum::<usize>();
        let (all, larger, group) = (count(&sub.all), count(&sub.larger), count(&sub.group));
        if all == 0 {
            return 0;
        }
        let block = &self.blocks[sub.base];
        let kind = block.kind;
        let requests = &self.index.kinds[kind].requests;
        let mut demand = self.sums(&sub.all, left);
        let (mut copies, mut feasible) = (0_usize, 0);
        for host in block.hosts.iter() {
            *steps += 1;
            let free = packing.free(host);
            copies = copies.saturating_add(max_copies(requests, free).min(larger));
            feasible += usize::from(packing.accepts(kind, host));
            for ((sum, _), free) in demand.iter_mut().zip(free) {
                *sum -= (*free).max(Quantity::default());
            }
            let enough = copies >= larger && feasible >= group;
            if enough && demand.iter().all(|(sum, _)| *sum <= Quantity::default()) {
                return 0;
            }
        }
        let missing = demand
            .iter()
            .map(|(sum, largest)| min_to_drop(*sum, *largest));
        let missing = missing.max().unwrap_or_default();
        let short = larger.saturating_sub(copies);
        short.max(group.saturating_sub(feasible)).max(missing)
    }

    /// Returns the total and the largest request of these blocks, per resource.
    fn sums(&self, blocks: &[usize], left: &[usize]) -> Vec<(Quantity, Quantity)> {
        let kinds = self.index.kinds.first();
        let width = kinds.map_or(0, |kind| kind.requests.len());
        let mut sums = vec![<(Quantity, Quantity)>::default(); width];
        for at in blocks.iter().filter(|at| left[**at] > 0) {
            let kind = &self.index.kinds[self.blocks[*at].kind];
            for ((sum, largest), request) in sums.iter_mut().zip(&kind.requests) {
                *sum += *request * left[*at] as u64;
                *largest = (*largest).max(*request);
            }
        }
        sums
    }
}

/// Returns the minimum number of machines to drop to remove `excess`.
fn min_to_drop(excess: Quantity, largest: Quantity) -> usize {
    let (excess, largest) = (excess.milli(), largest.milli());
    if excess <= 0 || largest <= 0 {
        return 0;
    }
    let machines = (excess - 1) / largest + 1;
    usize::try_from(machines).unwrap_or(usize::MAX)
}

fn max_copies(requests: &[Quantity], free: &[Quantity]) -> usize {
    // Most hosts are full, and comparing is much faster than dividing.
    if !fits(requests, free) {
        return 0;
    }
    let requested = requests
        .iter()
        .zip(free)
        .filter(|(request, _)| request.milli() > 0);
    let times = requested.map(|(request, free)| free.milli().max(0) / request.milli());
    let least = times.min().unwrap_or(i128::MAX);
    usize::try_from(least).unwrap_or(usize::MAX)
}
