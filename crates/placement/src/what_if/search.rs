//! Branch-and-bound search for a placement.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{self, Break, Continue};

use super::bound::{Bound, Steps};
use super::index::{Block, FleetIndex};
use super::packing::{Assignment, Packing};

/// Larger problems would not finish within the budget, and could overflow the stack.
pub(super) const MAX_MACHINES: usize = 500;

/// The bounds that a solution must meet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limit {
    /// Maximum number of unplaced machines.
    pub(super) count: usize,
    /// Exclusive maximum of their total size.
    pub(super) size: u128,
}

#[derive(Debug)]
pub(super) enum SearchResult {
    Solved(Assignment),
    Infeasible,
    Aborted,
}

enum Stop {
    Found,
    Aborted,
}

#[derive(Debug)]
struct Search<'q> {
    index: &'q FleetIndex<'q>,
    blocks: &'q [Block],
    bound: &'q Bound<'q>,
    packing: Packing<'q>,
    /// For each host, the previous interchangeable host.
    twins: Vec<Option<usize>>,
    assignment: Assignment,
    /// Machines still to be assigned, per block.
    left: Vec<usize>,
    /// The size of the smallest machine from this block on.
    smallest: Vec<u128>,
    limit: Limit,
    steps: Steps,
    budget: Steps,
}

/// Searches for a placement within `limit`, deducting its work from `budget`.
///
/// Symmetric placements are tried once: identical machines take hosts in ascending order with the
/// unplaced ones last, and only the first of several identical untouched hosts is used.
pub(super) fn search<'q>(
    index: &'q FleetIndex<'q>,
    blocks: &'q [Block],
    bound: &'q Bound<'q>,
    limit: Limit,
    budget: &mut Steps,
) -> SearchResult {
    let left = blocks.iter().map(|b| b.machines.len()).collect::<Vec<_>>();
    let machines = left.iter().sum();
    if machines > MAX_MACHINES {
        return SearchResult::Aborted;
    }
    let mut smallest = vec![u128::MAX];
    for block in blocks.iter().rev() {
        let last = smallest[smallest.len() - 1];
        smallest.push(last.min(index.kinds[block.kind].size));
    }
    smallest.reverse();
    let mut search = Search {
        index,
        blocks,
        bound,
        packing: Packing::new(index),
        twins: twins(index, blocks),
        assignment: vec![None; machines],
        left,
        smallest,
        limit,
        steps: 0,
        budget: *budget,
    };
    let end = search.descend(Cursor::default());
    *budget = budget.saturating_sub(search.steps);
    match end {
        Continue(()) => SearchResult::Infeasible,
        Break(Stop::Found) => SearchResult::Solved(search.assignment),
        Break(Stop::Aborted) => SearchResult::Aborted,
    }
}

/// A node of the search tree.
#[derive(Clone, Copy, Debug, Default)]
struct Cursor {
    block: usize,
    /// Number of machines decided so far.
    machines: usize,
    /// The first host to try: that of the previous identical machine.
    from: usize,
    unplaced: usize,
    size: u128,
}

impl Search<'_> {
    /// Explores the subtree. Restores all state unless it returns `Break`.
    fn descend(&mut self, at: Cursor) -> ControlFlow<Stop> {
        let Some(block) = self.blocks.get(at.block) else {
            let better = at.unplaced <= self.limit.count && at.size < self.limit.size;
            return if better {
                Break(Stop::Found)
            } else {
                Continue(())
            };
        };
        if self.can_prune(at) {
            return Continue(());
        }
        let left = self.left[at.block];
        if left == 0 {
            let (block, from) = (at.block + 1, 0);
            return self.descend(Cursor { block, from, ..at });
        }
        self.left[at.block] -= 1;
        let mut from = at.from;
        while let Some(host) = block.hosts.next(from) {
            from = host + 1;
            self.spend(1)?;
            if self.is_later_twin(host) || !self.packing.accepts(block.kind, host) {
                continue;
            }
            self.packing.place(block.kind, host);
            self.assignment[at.machines] = Some(host);
            let machines = at.machines + 1;
            self.descend(Cursor {
                machines,
                from: host,
                ..at
            })?;
            self.packing.undo(host);
        }
        self.left[at.block] = 0;
        self.assignment[at.machines..][..left].fill(None);
        let size = self.index.kinds[block.kind]
            .size
            .saturating_mul(left as u128);
        self.descend(Cursor {
            block: at.block + 1,
            machines: at.machines + left,
            from: 0,
            unplaced: at.unplaced + left,
            size: at.size.saturating_add(size),
        })?;
        self.left[at.block] = left;
        Continue(())
    }

    /// Whether no placement in this subtree can meet the limit.
    fn can_prune(&mut self, at: Cursor) -> bool {
        let exceeds = |more: usize| {
            let least = self.smallest[at.block].saturating_mul(more as u128);
            at.unplaced + more > self.limit.count
                || at.size.saturating_add(least) >= self.limit.size
        };
        exceeds(0)
            || exceeds(
                self.bound
                    .min_unplaced(&self.packing, &self.left, &mut self.steps),
            )
    }

    fn spend(&mut self, steps: Steps) -> ControlFlow<Stop> {
        self.steps += steps;
        if self.steps > self.budget {
            return Break(Stop::Aborted);
        }
        Continue(())
    }

    fn is_later_twin(&self, host: usize) -> bool {
        let twin = self.twins[host];
        self.packing.is_untouched(host) && twin.is_some_and(|twin| self.packing.is_untouched(twin))
    }
}

/// Hosts are interchangeable if they accept the same blocks and have equal free capacity and equal
/// counts for each capped tenant.
fn twins(index: &FleetIndex<'_>, blocks: &[Block]) -> Vec<Option<usize>> {
    let mut last = BTreeMap::new();
    let hosts = 0..index.hosts.len();
    hosts
        .map(|host| {
            let allowed = blocks.iter().map(|block| block.hosts.contains(host));
            let tenants = blocks.iter().map(|block| {
                let tenant = index.kinds[block.kind].tenant;
                tenant.map(|(tenant, _)| index.tenant_count(tenant, host))
            });
            let signature = allowed.zip(tenants).collect::<Vec<_>>();
            last.insert((signature, index.free(host)), host)
        })
        .collect()
}
