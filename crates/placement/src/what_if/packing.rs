//! Tracks a partial placement, and implements first-fit and best-fit.

use std::iter::repeat_n;

use guestcluster_capacity::Quantity;

use super::index::{Block, FleetIndex, fits};

/// The host of each displaced machine, in block order.
pub(super) type Assignment = Vec<Option<usize>>;

/// Returns the kind of each machine, in [`Assignment`] order.
pub(super) fn kinds(blocks: &[Block]) -> impl Iterator<Item = usize> {
    blocks
        .iter()
        .flat_map(|b| repeat_n(b.kind, b.machines.len()))
}

/// A partial placement. Host state is copied on first write, because most queries touch few hosts.
#[derive(Debug)]
pub(super) struct Packing<'w> {
    index: &'w FleetIndex<'w>,
    /// Per host, the index into `loads` plus one, or zero if it has none.
    slots: Vec<usize>,
    loads: Vec<Load>,
}

#[derive(Debug)]
struct Load {
    free: Vec<Quantity>,
    /// The kinds placed on this host.
    moved: Vec<usize>,
}

impl<'w> Packing<'w> {
    pub(super) fn new(index: &'w FleetIndex<'w>) -> Self {
        Self {
            index,
            slots: vec![0; index.hosts.len()],
            loads: Vec::new(),
        }
    }

    fn load(&self, host: usize) -> Option<&Load> {
        self.loads.get(self.slots[host].checked_sub(1)?)
    }

    pub(super) fn is_untouched(&self, host: usize) -> bool {
        self.load(host).is_none_or(|load| load.moved.is_empty())
    }

    pub(super) fn free(&self, host: usize) -> &[Quantity] {
        let load = self.load(host);
        load.map_or_else(|| self.index.free(host), |load| &load.free)
    }

    /// Whether an initially feasible host still accepts a machine of this kind.
    pub(super) fn accepts(&self, kind: usize, host: usize) -> bool {
        let Some(load) = self.load(host) else {
            return true;
        };
        let kind = &self.index.kinds[kind];
        let moved = || load.moved.iter().map(|other| &self.index.kinds[*other]);
        fits(&kind.requests, &load.free)
            && (kind.group.is_none() || moved().all(|other| other.group != kind.group))
            && kind.tenant.is_none_or(|(tenant, cap)| {
                let new = moved().filter(|other| other.tenant == kind.tenant).count();
                self.index.tenant_count(tenant, host) + new < cap
            })
    }

    pub(super) fn place(&mut self, kind: usize, host: usize) {
        if self.slots[host] == 0 {
            self.loads.push(Load {
                free: self.index.free(host).to_vec(),
                moved: Vec::new(),
            });
            self.slots[host] = self.loads.len();
        }
        let load = &mut self.loads[self.slots[host] - 1];
        load.moved.push(kind);
        for (free, request) in load.free.iter_mut().zip(&self.index.kinds[kind].requests) {
            *free -= *request;
        }
    }

    /// Undoes the last [`place`](Self::place) on that host.
    pub(super) fn undo(&mut self, host: usize) {
        let Some(load) = self.slots[host].checked_sub(1) else {
            return;
        };
        let load = &mut self.loads[load];
        if let Some(kind) = load.moved.pop() {
            for (free, request) in load.free.iter_mut().zip(&self.index.kinds[kind].requests) {
                *free += *request;
            }
        }
    }
}

/// How to choose among feasible hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heuristic {
    /// The first by name, which avoids checking the rest.
    FirstFit,
    /// The one with the least free capacity, which keeps the others for larger machines.
    BestFit,
}

/// Places machines block by block without backtracking. No unplaced machine fits afterwards.
pub(super) fn greedy<'w>(
    index: &'w FleetIndex<'w>,
    blocks: &[Block],
    heuristic: Heuristic,
) -> Assignment {
    let none = vec![None; blocks.iter().map(|block| block.machines.len()).sum()];
    complete(index, blocks, none, heuristic)
}

/// Like [`greedy`], but extends a partial assignment.
pub(super) fn complete<'w>(
    index: &'w FleetIndex<'w>,
    blocks: &[Block],
    mut assignment: Assignment,
    heuristic: Heuristic,
) -> Assignment {
    let mut packing = Packing::new(index);
    for (kind, assigned) in kinds(blocks).zip(&assignment) {
        if let Some(host) = assigned {
            packing.place(kind, *host);
        }
    }
    let mut remaining = assignment.as_mut_slice();
    for block in blocks {
        // Hosts only fill up, so a host that rejects one machine rejects the rest of its block.
        let mut from = 0;
        let (current, others) = remaining.split_at_mut(block.machines.len());
        remaining = others;
        for assigned in current {
            if assigned.is_some() {
                continue;
            }
            let host = match heuristic {
                Heuristic::FirstFit => first_fit(&packing, block, from),
                Heuristic::BestFit => best_fit(&packing, block),
            };
            let Some(host) = host else {
                break;
            };
            packing.place(block.kind, host);
            (*assigned, from) = (Some(host), host);
        }
    }
    assignment
}

fn first_fit(packing: &Packing<'_>, block: &Block, mut from: usize) -> Option<usize> {
    loop {
        let host = block.hosts.next(from)?;
        if packing.accepts(block.kind, host) {
            return Some(host);
        }
        from = host + 1;
    }
}

/// Compares hosts by the machine's dominant resource.
fn best_fit(packing: &Packing<'_>, block: &Block) -> Option<usize> {
    let dominant = packing.index.kinds[block.kind].dominant;
    let feasible = block
        .hosts
        .iter()
        .filter(|host| packing.accepts(block.kind, *host));
    feasible.min_by_key(|host| (packing.free(*host).get(dominant), *host))
}
