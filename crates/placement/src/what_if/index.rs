//! A numeric index of the fleet, built once and shared by all queries.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use guestcluster_capacity::Quantity;

use super::bit_set::BitSet;
use super::{Fleet, Machine, NoSuchHost};
use crate::Requirements;
use crate::eligible::unsuitable;

/// Hosts and machines, numbered in name order.
#[derive(Clone, Debug)]
pub(super) struct FleetIndex<'a> {
    pub(super) fleet: Fleet<'a>,
    /// Indices into the fleet's hosts.
    pub(super) hosts: Vec<usize>,
    /// Host numbers by name. Hosts that only machines refer to come last: they can fail, but accept
    /// no machines.
    pub(super) host_ids: BTreeMap<&'a str, usize>,
    /// Indices into the fleet's machines.
    pub(super) machines: Vec<usize>,
    pub(super) kind_of: Vec<usize>,
    pub(super) kinds: Vec<Kind<'a>>,
    pub(super) hosts_of: Vec<Vec<usize>>,
    machines_on: Vec<Vec<usize>>,
    /// Machines without a host.
    pending: Vec<usize>,
    /// The number of requested resources, which is the row length of `free`.
    width: usize,
    free: Vec<Quantity>,
    /// Machine counts by `(tenant, host)`, for capped tenants.
    tenant_count: BTreeMap<(usize, usize), usize>,
}

/// A class of machines with identical requests and constraints.
#[derive(Clone, Debug)]
pub(super) struct Kind<'a> {
    /// Amounts by resource index.
    pub(super) requests: Vec<Quantity>,
    /// The sum of its shares of total allocatable, for comparing machines.
    pub(super) size: u128,
    /// The resource with the largest share.
    pub(super) dominant: usize,
    pub(super) group: Option<usize>,
    /// `(tenant, cap)`, if the tenant has a cap.
    pub(super) tenant: Option<(usize, usize)>,
    /// The currently feasible hosts.
    pub(super) hosts: BitSet,
    requirements: &'a Requirements,
}

/// The displaced machines of one kind.
#[derive(Debug)]
pub(super) struct Block {
    pub(super) kind: usize,
    /// Surviving hosts that are feasible before any machine moves.
    pub(super) hosts: BitSet,
    pub(super) machines: Vec<usize>,
}

/// Numbers the distinct names in sorted order.
fn numbered<'a>(names: impl Iterator<Item = &'a str>) -> BTreeMap<&'a str, usize> {
    let names = names.collect::<BTreeSet<_>>();
    names.into_iter().zip(0..).collect()
}

impl<'a> FleetIndex<'a> {
    pub(super) fn new(fleet: Fleet<'a>) -> Self {
        let mut hosts = (0..fleet.hosts.len()).collect::<Vec<_>>();
        hosts.sort_by_key(|at| &fleet.hosts[*at].name);
        let mut machines = (0..fleet.machines.len()).collect::<Vec<_>>();
        machines.sort_by_key(|at| fleet.machines[*at].name);
        let mut index = Self {
            fleet,
            hosts,
            host_ids: BTreeMap::new(),
            machines,
            kind_of: Vec::new(),
            kinds: Vec::new(),
            hosts_of: Vec::new(),
            machines_on: Vec::new(),
            pending: Vec::new(),
            width: 0,
            free: Vec::new(),
            tenant_count: BTreeMap::new(),
        };
        index.index_hosts();
        index.index_kinds();
        index
    }

    pub(super) fn machine(&self, machine: usize) -> &Machine<'a> {
        &self.fleet.machines[self.machines[machine]]
    }

    pub(super) fn host(&self, host: usize) -> &'a guestcluster_capacity::Host {
        &self.fleet.hosts[self.hosts[host]]
    }

    /// Returns a host's free capacity by resource index.
    pub(super) fn free(&self, host: usize) -> &[Quantity] {
        &self.free[host * self.width..][..self.width]
    }

    /// Returns the number of a capped tenant's machines on a host.
    pub(super) fn tenant_count(&self, tenant: usize, host: usize) -> usize {
        let count = self.tenant_count.get(&(tenant, host));
        count.copied().unwrap_or_default()
    }

    fn index_hosts(&mut self) {
        let hosts = self.hosts.iter().map(|at| &*self.fleet.hosts[*at].name);
        self.host_ids = hosts.zip(0..).collect();
        let referenced = self.fleet.machines.iter().flat_map(|m| &m.hosts).copied();
        let unknown = numbered(referenced.filter(|host_id| !self.host_ids.contains_key(host_id)));
        let hosts = self.hosts.len();
        self.host_ids.extend(
            unknown
                .into_iter()
                .map(|(host_id, at)| (host_id, hosts + at)),
        );
        self.machines_on = vec![Vec::new(); self.host_ids.len()];
        for machine in 0..self.machines.len() {
            let hosts = self.machine(machine).hosts.iter();
            let mut host_ids = hosts.map(|host| self.host_ids[host]).collect::<Vec<_>>();
            host_ids.sort_unstable();
            host_ids.dedup();
            for host_id in &host_ids {
                self.machines_on[*host_id].push(machine);
            }
            if host_ids.is_empty() {
                self.pending.push(machine);
            }
            self.hosts_of.push(host_ids);
        }
    }

    /// Numbers kinds in machine name order, so that the input order does not matter.
    fn index_kinds(&mut self) {
        let machines = self.fleet.machines;
        let requested = machines.iter().flat_map(|machine| machine.requests.iter());
        let positive = requested.filter(|(_, amount)| *amount > Quantity::default());
        let resources = numbered(positive.map(|(name, _)| name));
        let groups = numbered(machines.iter().filter_map(|machine| machine.apart));
        let tenants = numbered(self.fleet.caps.keys().map(String::as_str));
        self.index_free(&resources);
        let mut known = BTreeMap::new();
        for machine in 0..self.machines.len() {
            let spec = self.machine(machine).clone();
            let mut requests = vec![Quantity::default(); resources.len()];
            for (name, amount) in spec.requests.iter() {
                if let Some(at) = resources.get(name) {
                    requests[*at] = amount.max(Quantity::default());
                }
            }
            let group = spec.apart.map(|group| groups[group]);
            let cap = |name| Some((*tenants.get(name)?, *self.fleet.caps.get(name)?));
            let tenant = spec.tenant.and_then(cap);
            let next = self.kinds.len();
            let key = (group, tenant, requests, spec.requirements);
            let kind = *known.entry(key.clone()).or_insert(next);
            if kind == next {
                let (group, tenant, requests, requirements) = key;
                self.kinds.push(Kind {
                    requests,
                    size: 0,
                    dominant: 0,
                    group,
                    tenant,
                    hosts: BitSet::new(self.hosts.len()),
                    requirements,
                });
            }
            self.kind_of.push(kind);
        }
        self.index_sizes(&resources);
        self.index_feasible_hosts(groups.len());
    }

    /// Clamps free capacity to allocatable, in case the usage is negative.
    fn index_free(&mut self, resources: &BTreeMap<&str, usize>) {
        self.width = resources.len();
        for host in 0..self.hosts.len() {
            let host = self.host(host);
            let free = self.fleet.usage.free(host);
            self.free.extend(resources.keys().map(|name| {
                let all = host.allocatable.get(*name).copied().unwrap_or_default();
                free.of(name).min(all)
            }));
        }
    }

    fn index_sizes(&mut self, resources: &BTreeMap<&str, usize>) {
        // Precise enough to distinguish any two amounts in a realistic cluster.
        const SCALE: u128 = 1 << 64;
        let offered = |name: &&str| {
            let all = self
                .fleet
                .hosts
                .iter()
                .filter_map(|h| h.allocatable.get(*name));
            let sum = all.fold(Quantity::default(), |sum, amount| sum + *amount);
            sum.milli().unsigned_abs().max(1)
        };
        let offered = resources.keys().map(offered).collect::<Vec<_>>();
        for kind in &mut self.kinds {
            let shares = kind
                .requests
                .iter()
                .zip(&offered)
                .map(|(amount, all)| amount.milli().unsigned_abs().saturating_mul(SCALE) / all);
            let shares = shares.collect::<Vec<_>>();
            let dominant = (0..shares.len()).max_by_key(|at| shares[*at]);
            kind.dominant = dominant.unwrap_or_default();
            kind.size = shares.into_iter().fold(0, u128::saturating_add);
        }
    }

    /// Computes each kind's feasible hosts from eligibility, capacity, anti-affinity and caps.
    fn index_feasible_hosts(&mut self, groups: usize) {
        let mut group_hosts = vec![BTreeSet::new(); groups];
        for machine in 0..self.machines.len() {
            let kind = &self.kinds[self.kind_of[machine]];
            for host_id in self.hosts_of[machine]
                .iter()
                .filter(|at| **at < self.hosts.len())
            {
                if let Some(group) = kind.group {
                    group_hosts[group].insert(*host_id);
                }
                if let Some((tenant, _)) = kind.tenant {
                    *self.tenant_count.entry((tenant, *host_id)).or_default() += 1;
                }
            }
        }
        let (mut eligible, mut fitting) = (BTreeMap::new(), BTreeMap::new());
        let (mut full, mut found) = (BTreeMap::new(), Vec::new());
        for kind in &self.kinds {
            let needs = kind.requirements;
            // Many sizes share a selector, so cache the label and taint checks.
            let key = (
                &needs.node_selector,
                &needs.tolerations,
                needs.shared_cpu,
                &needs.volumes,
            );
            let eligible = eligible.entry(key).or_insert_with(|| {
                self.hosts_where(|host| unsuitable(self.host(host), needs).is_none())
            });
            let fitting = fitting.entry((key, &kind.requests)).or_insert_with(|| {
                self.hosts_where(|host| {
                    eligible.contains(host) && fits(&kind.requests, self.free(host))
                })
            });
            let mut hosts = fitting.clone();
            for host in kind.group.iter().flat_map(|group| &group_hosts[*group]) {
                hosts.remove(*host);
            }
            if let Some((tenant, cap)) = kind.tenant {
                let full = full
                    .entry(tenant)
                    .or_insert_with(|| self.hosts_at_cap(tenant, cap));
                hosts.remove_all(full);
            }
            found.push(hosts);
        }
        for (kind, hosts) in self.kinds.iter_mut().zip(found) {
            kind.hosts = hosts;
        }
    }

    /// Returns the hosts on which the tenant has reached its cap.
    fn hosts_at_cap(&self, tenant: usize, cap: usize) -> BitSet {
        if cap == 0 {
            return self.hosts_where(|_| true);
        }
        let mut full = BitSet::new(self.hosts.len());
        let on = self.tenant_count.range((tenant, 0)..(tenant + 1, 0));
        for ((_, host), _) in on.filter(|(_, count)| **count >= cap) {
            full.insert(*host);
        }
        full
    }

    fn hosts_where(&self, predicate: impl Fn(usize) -> bool) -> BitSet {
        let mut hosts = BitSet::new(self.hosts.len());
        for host in (0..self.hosts.len()).filter(|host| predicate(*host)) {
            hosts.insert(host);
        }
        hosts
    }

    pub(super) fn host_set(&self, names: &[&str]) -> Result<BitSet, NoSuchHost> {
        let mut failed = BitSet::new(self.host_ids.len());
        for name in names {
            let host_id = self.host_ids.get(name);
            failed.insert(*host_id.ok_or_else(|| NoSuchHost((*name).to_owned()))?);
        }
        Ok(failed)
    }

    /// Returns the displaced machines, most constrained first: fewest hosts, then largest.
    pub(super) fn displaced(&self, failed: &BitSet) -> Vec<Block> {
        let is_displaced = |machine: &usize| {
            self.hosts_of[*machine]
                .iter()
                .all(|at| failed.contains(*at))
        };
        let machines = failed
            .iter()
            .flat_map(|host_id| &self.machines_on[host_id])
            .copied();
        let mut machines = machines.filter(is_displaced).collect::<Vec<_>>();
        machines.extend(&self.pending);
        machines.sort_unstable_by_key(|machine| (self.kind_of[*machine], *machine));
        machines.dedup();
        let same = |a: &usize, b: &usize| self.kind_of[*a] == self.kind_of[*b];
        let blocks = machines.chunk_by(same).map(|machines| {
            let kind = self.kind_of[machines[0]];
            let mut hosts = self.kinds[kind].hosts.clone();
            for host in failed
                .iter()
                .take_while(|host_id| *host_id < self.hosts.len())
            {
                hosts.remove(host);
            }
            Block {
                kind,
                hosts,
                machines: machines.to_vec(),
            }
        });
        let mut blocks = blocks.collect::<Vec<_>>();
        blocks.sort_by_cached_key(|block| {
            let size = Reverse(self.kinds[block.kind].size);
            (block.hosts.count(), size, block.kind)
        });
        blocks
    }
}

/// Whether `requests` fit into `free`. Unrequested resources are ignored, even if overcommitted.
pub(super) fn fits(requests: &[Quantity], free: &[Quantity]) -> bool {
    let zero = Quantity::default();
    let mut pairs = requests.iter().zip(free);
    pairs.all(|(request, free)| *request <= zero || request <= free)
}
