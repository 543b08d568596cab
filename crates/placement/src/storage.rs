//! Detects etcd disks that share a storage host or zone.
//!
//! A PV's location is inferred from the hosts that match its node affinity, which works with any
//! driver's topology keys. A PV that is accessible from only one host or zone is lost with it. A PV
//! without node affinity has an unknown location.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_capacity::Host;

/// A PV's node affinity. Terms are ORed, and the requirements within a term are ANDed.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct VolumeAffinity {
    /// Node selector terms. An empty term matches no host.
    pub terms: Vec<Vec<SelectorRequirement>>,
}

/// A node selector requirement.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SelectorRequirement {
    /// The field or label to match.
    pub of: SelectorKey,
    /// The operator and its values.
    pub operator: SelectorOperator,
}

/// The Node field or label that a requirement matches.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SelectorKey {
    /// The Node's name.
    Name,
    /// The label with this key.
    Label(String),
}

/// A node selector operator.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SelectorOperator {
    /// The value is one of these.
    In(Vec<String>),
    /// The key is absent, or its value is none of these.
    NotIn(Vec<String>),
    /// The key is present.
    Exists,
    /// The key is absent.
    DoesNotExist,
    /// `Gt`: the value is a greater integer.
    Above(i64),
    /// `Lt`: the value is a smaller integer.
    Below(i64),
}

impl SelectorRequirement {
    fn matches(&self, name: &String, labels: &BTreeMap<String, String>) -> bool {
        let value = match &self.of {
            SelectorKey::Name => Some(name),
            SelectorKey::Label(key) => labels.get(key),
        };
        let number = || value.and_then(|value| value.parse::<i64>().ok());
        match &self.operator {
            SelectorOperator::In(values) => value.is_some_and(|value| values.contains(value)),
            SelectorOperator::NotIn(values) => value.is_none_or(|value| !values.contains(value)),
            SelectorOperator::Exists => value.is_some(),
            SelectorOperator::DoesNotExist => value.is_none(),
            SelectorOperator::Above(limit) => number().is_some_and(|number| number > *limit),
            SelectorOperator::Below(limit) => number().is_some_and(|number| number < *limit),
        }
    }
}

impl VolumeAffinity {
    /// Returns whether the volume is accessible from `host`.
    pub fn matches(&self, host: &Host) -> bool {
        self.matches_node(&host.name, &host.labels)
    }

    /// Returns whether it is accessible from the Node with this name and these labels.
    pub fn matches_node(&self, name: &String, labels: &BTreeMap<String, String>) -> bool {
        let matches = |term: &Vec<SelectorRequirement>| {
            !term.is_empty() && term.iter().all(|d| d.matches(name, labels))
        };
        self.terms.iter().any(matches)
    }
}

/// The data disk of an etcd member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EtcdDisk<'a> {
    /// PVC name.
    pub claim: &'a str,
    /// PV name.
    pub volume: &'a str,
    /// The PV's node affinity, if any.
    pub affinity: Option<&'a VolumeAffinity>,
}

/// A failure domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Domain<'a> {
    /// A host.
    Host(&'a str),
    /// A zone.
    Zone(&'a str),
}

/// Disks that share a failure domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedDomain<'a> {
    /// The shared domain.
    pub domain: Domain<'a>,
    /// The disks, in input order.
    pub disks: Vec<EtcdDisk<'a>>,
}

/// How etcd's disks are spread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Spread<'a> {
    /// The disks are spread as far as hosts and zones allow.
    Apart,
    /// Some disks share a failure domain.
    Shared(Vec<SharedDomain<'a>>),
    /// No sharing was found, but some locations are unknown.
    Unknown,
}

/// Returns how the disks of an etcd cluster with `members` members are spread. Reports:
/// - a host, if two or more disks are accessible only from it;
/// - otherwise a zone, if losing it breaks quorum and it holds more disks than an even spread over
///   the eligible `zones` would. A 2+1 split over two zones is unavoidable and not reported.
///
/// `hosts` are all Nodes, Ready or not, with their zone in the `zone_key` label. A disk that
/// matches no host has no known location; one that matches an unlabelled host has no zone.
pub fn disk_spread<'a>(
    disks: &[EtcdDisk<'a>],
    members: usize,
    zones: &BTreeSet<&str>,
    hosts: &'a [Host],
    zone_key: &str,
) -> Spread<'a> {
    let mut on_host = BTreeMap::<Domain<'a>, Vec<EtcdDisk<'a>>>::new();
    let mut in_zone = on_host.clone();
    let mut all_known = true;
    for disk in disks {
        let affinity = disk.affinity;
        let matching: Vec<&Host> = match affinity {
            Some(affinity) => hosts.iter().filter(|host| affinity.matches(host)).collect(),
            None => Vec::new(),
        };
        all_known &= !matching.is_empty();
        if let [host] = matching.as_slice() {
            on_host
                .entry(Domain::Host(&host.name))
                .or_default()
                .push(*disk);
        }
        let disk_zones: BTreeSet<_> = matching
            .iter()
            .map(|host| host.labels.get(zone_key))
            .collect();
        if let (1, Some(Some(zone))) = (disk_zones.len(), disk_zones.first()) {
            in_zone.entry(Domain::Zone(zone)).or_default().push(*disk);
        }
    }
    on_host.retain(|_, disks| disks.len() > 1);
    let even_share = members.div_ceil(zones.len().max(1));
    in_zone.retain(|_, disks| disks.len() > even_share && !keeps_quorum(members, disks.len()));
    let found = if on_host.is_empty() { in_zone } else { on_host };
    match (found.is_empty(), all_known) {
        (true, true) => Spread::Apart,
        (true, false) => Spread::Unknown,
        (false, _) => Spread::Shared(largest_first(found)),
    }
}

fn keeps_quorum(members: usize, lost: usize) -> bool {
    members.saturating_sub(lost) > members / 2
}

/// Sorts the domains by disk count, largest first.
fn largest_first<'a>(found: BTreeMap<Domain<'a>, Vec<EtcdDisk<'a>>>) -> Vec<SharedDomain<'a>> {
    let found = found.into_iter();
    let mut found: Vec<_> = found
        .map(|(domain, disks)| SharedDomain { domain, disks })
        .collect();
    found.sort_by_key(|shared| std::cmp::Reverse(shared.disks.len()));
    found
}

#[cfg(test)]
mod tests;
