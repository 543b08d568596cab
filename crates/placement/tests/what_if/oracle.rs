//! Generates small fleets and solves them by brute force.

use std::collections::BTreeMap;

use guestcluster_capacity::{Host, Quantity, Requests, Taint, Usage};
use guestcluster_placement::{Fleet, Machine, Refusal, Requirements, Toleration, WhatIf};
use proptest::prelude::*;

/// CPUs, GiB of memory, and devices.
pub type Size = [u64; 3];
pub const RESOURCES: [&str; 3] = ["cpu", "memory", "gpu.example/card"];
pub const ZONES: [&str; 2] = ["a", "b"];

#[derive(Clone, Debug)]
pub struct Case {
    pub hosts: Vec<TestHost>,
    pub vms: Vec<TestVm>,
    pub failed: Vec<bool>,
    /// Maximum machines per host, by tenant.
    pub caps: [Option<usize>; 2],
}

#[derive(Clone, Debug)]
pub struct TestHost {
    pub size: Size,
    /// Requests of other Pods.
    pub others: Size,
    pub zone: Option<usize>,
    pub cordoned: bool,
    pub tainted: bool,
}

#[derive(Clone, Debug)]
pub struct TestVm {
    pub size: Size,
    pub at: Vec<usize>,
    pub zone: Option<usize>,
    pub tolerates: bool,
    pub group: Option<usize>,
    pub tenant: Option<usize>,
}

fn test_hosts() -> impl Strategy<Value = TestHost> {
    (
        (5..16_u64, 5..16_u64, 0..3_u64),
        (0..2_u64, 0..2_u64),
        prop::option::of(0..2_usize),
        prop::bool::weighted(0.07),
        prop::bool::weighted(0.15),
    )
        .prop_map(|(size, others, zone, cordoned, tainted)| TestHost {
            size: size.into(),
            others: [others.0, others.1, 0],
            zone,
            cordoned,
            tainted,
        })
}

fn vms() -> impl Strategy<Value = TestVm> {
    (
        (
            1..4_u64,
            1..4_u64,
            prop_oneof![6 => Just(0_u64), 1 => Just(1)],
        ),
        prop_oneof![1 => Just(0_usize), 8 => Just(1), 3 => Just(2)],
        (0..6_usize, 1..6_usize),
        prop::option::weighted(0.15, 0..2_usize),
        any::<bool>(),
        prop::option::of(0..2_usize),
        prop::option::of(0..2_usize),
    )
        .prop_map(
            |(size, count, (at, step), zone, tolerates, group, tenant)| TestVm {
                size: size.into(),
                at: (0..count).map(|copy| (at + copy * step) % 6).collect(),
                zone,
                tolerates,
                group,
                tenant,
            },
        )
}

pub fn cases() -> impl Strategy<Value = Case> {
    let cap = || prop::option::weighted(0.3, prop_oneof![1 => Just(0_usize), 9 => 2..5_usize]);
    (
        prop_oneof![1 => prop::collection::vec(test_hosts(), 0..=3), 4 => prop::collection::vec(test_hosts(), 4..=6)],
        prop::collection::vec(vms(), 1..=12),
        prop::collection::vec(prop::bool::weighted(0.3), 6),
        [cap(), cap()],
    )
        .prop_map(|(hosts, mut vms, failed, caps)| {
            for vm in &mut vms {
                vm.at.retain(|at| *at < hosts.len());
            }
            let mut case = Case {
                hosts,
                vms,
                failed,
                caps,
            };
            while case.displaced().len() > 7 {
                case.vms.pop();
            }
            case
        })
}

impl Case {
    /// Returns the machines that have no surviving host.
    pub fn displaced(&self) -> Vec<usize> {
        let is_displaced = |vm: &TestVm| vm.at.iter().all(|at| self.failed[*at]);
        (0..self.vms.len())
            .filter(|at| is_displaced(&self.vms[*at]))
            .collect()
    }

    /// Returns the reason that a surviving host rejects `vm` after the moves in `placed`.
    pub fn refusal(&self, vm: &TestVm, at: usize, placed: &[(usize, usize)]) -> Option<Refusal> {
        let host = &self.hosts[at];
        if host.cordoned && !vm.tolerates {
            return Some(Refusal::Cordoned);
        }
        if vm.zone.is_some() && vm.zone != host.zone {
            return Some(Refusal::Label(String::new()));
        }
        if host.tainted && !vm.tolerates {
            return Some(Refusal::Taint(String::new()));
        }
        let here = || {
            let stays = self.vms.iter().filter(|other| other.at.contains(&at));
            let moved = placed.iter().filter(|(_, to)| *to == at);
            stays.chain(moved.map(|(other, _)| &self.vms[*other]))
        };
        if vm.group.is_some() && here().any(|other| other.group == vm.group) {
            return Some(Refusal::Carries(String::new()));
        }
        let full = (0..3).find(|r| {
            let used = host.others[*r] + here().map(|other| other.size[*r]).sum::<u64>();
            vm.size[*r] > 0 && used + vm.size[*r] > host.size[*r]
        });
        if let Some(resource) = full {
            let quantity = Quantity::default();
            return Some(Refusal::Full {
                resource: RESOURCES[resource].to_owned(),
                free: quantity,
                needs: quantity,
            });
        }
        let cap = self.caps[vm.tenant?]?;
        let count = here().filter(|other| other.tenant == vm.tenant).count();
        (count >= cap).then(|| Refusal::TenantCap {
            tenant: String::new(),
            cap,
        })
    }

    /// Returns the minimum number of `left` that stay unplaced, capped at `best`.
    fn fewest(&self, left: &[usize], placed: &mut Vec<(usize, usize)>, best: usize) -> usize {
        let Some((vm, left)) = left.split_first() else {
            return 0;
        };
        let mut best = best;
        for at in 0..self.hosts.len() {
            let this = &self.vms[*vm];
            if !self.failed[at] && self.refusal(this, at, placed).is_none() {
                placed.push((*vm, at));
                best = best.min(self.fewest(left, placed, best));
                placed.pop();
            }
            if best == 0 {
                return 0;
            }
        }
        best.min(1 + self.fewest(left, placed, best - 1))
    }

    /// Returns the minimum number of unplaced machines.
    pub fn oracle(&self) -> usize {
        let displaced = self.displaced();
        self.fewest(&displaced, &mut Vec::new(), displaced.len())
    }
}

fn requests(size: Size) -> Requests {
    let units = [1, 1 << 30, 1];
    let amounts = (0..3).map(|r| (RESOURCES[r], Quantity::units(size[r] * units[r])));
    amounts.collect()
}

/// Converts requests back to a [`Size`].
pub fn sizes(requests: &Requests) -> Size {
    let units = [1, 1 << 30, 1];
    let whole = |r: usize| u64::try_from(requests.of(RESOURCES[r]).ceil()).unwrap_or_default();
    [0, 1, 2].map(|r| whole(r) / units[r])
}

fn host(at: usize, spec: &TestHost) -> Host {
    let label = |key: &str, value: &str| (key.to_owned(), value.to_owned());
    let zone = spec.zone.map(|zone| label("zone", ZONES[zone]));
    let labels = [
        label("kubevirt.io/schedulable", "true"),
        label("kubevirt.io/cpumanager", "true"),
    ];
    let allocatable = requests(spec.size);
    let taint = Taint {
        key: "only".into(),
        value: String::new(),
        effect: "NoSchedule".into(),
    };
    Host {
        name: format!("host-{at}"),
        labels: labels.into_iter().chain(zone).collect(),
        taints: spec.tainted.then_some(taint).into_iter().collect(),
        ready: true,
        ready_since: None,
        unschedulable: spec.cordoned,
        allocatable: allocatable.iter().map(|(n, q)| (n.to_owned(), q)).collect(),
    }
}

fn requirements(vm: &TestVm) -> Requirements {
    let toleration = Toleration {
        exists: true,
        ..Toleration::default()
    };
    let zone = vm
        .zone
        .map(|zone| ("zone".to_owned(), ZONES[zone].to_owned()));
    Requirements {
        node_selector: zone.into_iter().collect(),
        tolerations: vm.tolerates.then_some(toleration).into_iter().collect(),
        ..Requirements::default()
    }
}

/// Calls `query` with the solver and the failed hosts, optionally reversing the input order.
pub fn with_solver<T>(
    case: &Case,
    reversed: bool,
    query: impl FnOnce(&WhatIf<'_>, &[&str]) -> T,
) -> T {
    let names = ["0", "1", "2", "3", "4", "5"].map(|at| format!("host-{at}"));
    let mut hosts = (0..)
        .zip(&case.hosts)
        .map(|(at, h)| host(at, h))
        .collect::<Vec<_>>();
    let mut usage = Usage::default();
    for (at, spec) in case.hosts.iter().enumerate() {
        usage.allocate(&names[at], &requests(spec.others));
    }
    let vms = case.vms.iter().enumerate().map(|(number, vm)| {
        (
            format!("machine-{number:02}"),
            requests(vm.size),
            requirements(vm),
            vm,
        )
    });
    let vms = vms.collect::<Vec<_>>();
    let mut machines = Vec::new();
    for (name, requests, requirements, vm) in &vms {
        for at in &vm.at {
            usage.allocate(&names[*at], requests);
        }
        machines.push(Machine {
            name,
            hosts: vm.at.iter().map(|at| &*names[*at]).collect(),
            requests,
            requirements,
            apart: vm.group.map(|group| ["group-0", "group-1"][group]),
            tenant: vm.tenant.map(|tenant| ["tenant-0", "tenant-1"][tenant]),
        });
    }
    if reversed {
        hosts.reverse();
        machines.reverse();
    }
    let caps = case.caps.iter().zip(["tenant-0", "tenant-1"]);
    let caps = caps.filter_map(|(cap, name)| Some((name.to_owned(), (*cap)?)));
    let caps = caps.collect::<BTreeMap<_, _>>();
    let fleet = Fleet {
        hosts: &hosts,
        usage: &usage,
        machines: &machines,
        caps: &caps,
    };
    let failed = (0..case.hosts.len()).filter(|at| case.failed[*at]);
    let failed = failed.map(|at| &*names[at]).collect::<Vec<_>>();
    query(&WhatIf::new(&fleet).with_effort(10_000_000), &failed)
}

/// Parses a name's numeric suffix.
pub fn number(name: &str) -> usize {
    let number = name
        .rsplit_once('-')
        .and_then(|(_, number)| number.parse().ok());
    number.unwrap_or(usize::MAX)
}
