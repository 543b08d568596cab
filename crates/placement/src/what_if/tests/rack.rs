//! Test fixtures for the solver.

use std::collections::BTreeMap;

use guestcluster_capacity::{Host, Launcher, Quantity, Requests, Usage};

use crate::what_if::{Fleet, Machine, Outcome, WhatIf};
use crate::{Requirements, reasons};

/// Hosts named `host-1`, `host-2`, … and their machines.
#[derive(Default)]
pub(super) struct Rack {
    pub(super) hosts: Vec<Host>,
    pub(super) vms: Vec<TestVm>,
    pub(super) caps: BTreeMap<String, usize>,
}

#[derive(Clone, Default)]
pub(super) struct TestVm {
    pub(super) name: &'static str,
    pub(super) hosts: Vec<&'static str>,
    pub(super) requests: Requests,
    pub(super) requirements: Requirements,
    pub(super) apart: Option<&'static str>,
    pub(super) tenant: Option<&'static str>,
}

pub(super) fn vm(name: &'static str, hosts: &[&'static str], cpus: u64) -> TestVm {
    TestVm {
        name,
        hosts: hosts.to_vec(),
        requests: Launcher::new(cpus, Quantity::units(cpus << 31)).requests(),
        ..TestVm::default()
    }
}

impl TestVm {
    pub(super) fn apart(self, group: &'static str) -> Self {
        let apart = Some(group);
        Self { apart, ..self }
    }

    pub(super) fn tenant(self, tenant: &'static str) -> Self {
        let tenant = Some(tenant);
        Self { tenant, ..self }
    }

    pub(super) fn requesting(mut self, resource: &str, amount: u64) -> Self {
        self.requests = self.requests.with(resource, Quantity::units(amount));
        self
    }

    pub(super) fn only_on(mut self, key: &str, value: &str) -> Self {
        let selector = &mut self.requirements.node_selector;
        selector.insert(key.to_owned(), value.to_owned());
        self
    }
}

/// Builds hosts with these CPU counts.
pub(super) fn rack(cpus: &[u64]) -> Rack {
    let label = |key: &str| (key.to_owned(), "true".to_owned());
    let amount = |name: &str, units| (name.to_owned(), Quantity::units(units));
    let host = |(number, cpus): (usize, &u64)| Host {
        name: format!("host-{number}"),
        labels: [
            label("kubevirt.io/schedulable"),
            label("kubevirt.io/cpumanager"),
        ]
        .into(),
        ready: true,
        allocatable: [
            amount("cpu", *cpus),
            amount("memory", 256 << 30),
            amount("ephemeral-storage", 100 << 30),
            amount("pods", 110),
        ]
        .into(),
        ..Host::default()
    };
    Rack {
        hosts: (1..).zip(cpus).map(host).collect(),
        ..Rack::default()
    }
}

impl Rack {
    pub(super) fn with(mut self, vm: TestVm) -> Self {
        self.vms.push(vm);
        self
    }

    pub(super) fn host(mut self, number: usize, edit: impl FnOnce(&mut Host)) -> Self {
        edit(&mut self.hosts[number - 1]);
        self
    }

    pub(super) fn label(self, number: usize, key: &str, value: &str) -> Self {
        self.host(number, |host| {
            host.labels.insert(key.to_owned(), value.to_owned());
        })
    }

    pub(super) fn offering(self, number: usize, resource: &str, amount: u64) -> Self {
        self.host(number, |host| {
            let amount = Quantity::units(amount);
            host.allocatable.insert(resource.to_owned(), amount);
        })
    }

    pub(super) fn query<T>(&self, query: impl FnOnce(&WhatIf<'_>) -> T) -> T {
        let mut usage = Usage::default();
        let mut machines = Vec::new();
        for vm in &self.vms {
            for host in &vm.hosts {
                usage.allocate(host, &vm.requests);
            }
            machines.push(Machine {
                name: vm.name,
                hosts: vm.hosts.clone(),
                requests: &vm.requests,
                requirements: &vm.requirements,
                apart: vm.apart,
                tenant: vm.tenant,
            });
        }
        query(&WhatIf::new(&Fleet {
            hosts: &self.hosts,
            usage: &usage,
            machines: &machines,
            caps: &self.caps,
        }))
    }

    /// Describes the outcome of losing `hosts`.
    pub(super) fn without(&self, hosts: &[&str]) -> String {
        self.query(|what_if| match what_if.without(hosts) {
            Ok(outcome) => describe(what_if, &outcome),
            Err(no_host) => no_host.to_string(),
        })
    }
}

/// Formats an outcome with its reasons and recommendation.
pub(super) fn describe(what_if: &WhatIf<'_>, outcome: &Outcome<'_>) -> String {
    let short = match outcome {
        Outcome::Fits { moves } => {
            let moves = moves
                .iter()
                .map(|(machine, to)| format!("{machine} to {to}"));
            return format!("fits: {}", moves.collect::<Vec<_>>().join(", "));
        }
        Outcome::Short(short) => short,
        Outcome::Inconclusive(_) => return "not known".to_owned(),
    };
    let unplaced = short.unplaced.iter().map(|machine| {
        let reason = reasons(&what_if.explain(short, machine));
        format!("{machine}: {reason}")
    });
    let unplaced = unplaced.collect::<Vec<_>>().join(" | ");
    format!("{unplaced} => {}", what_if.recommend(short))
}
