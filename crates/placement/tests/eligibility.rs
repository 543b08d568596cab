//! Machines that differ in one constraint must not share their eligible hosts.

use std::collections::BTreeMap;

use guestcluster_capacity::{Host, Requests, Usage};
use guestcluster_placement::{Fleet, Machine, Outcome, Requirements, WhatIf};

#[test]
fn only_shared_cpus_fit_without_cpu_manager() {
    let hosts = [Host {
        name: "host-1".to_owned(),
        labels: [("kubevirt.io/schedulable".to_owned(), "true".to_owned())].into(),
        ready: true,
        ..Host::default()
    }];
    let (requests, usage, caps) = (Requests::new(), Usage::default(), BTreeMap::new());
    let pinned = Requirements::default();
    let shared = Requirements {
        shared_cpu: true,
        ..Requirements::default()
    };
    let machine = |name, requirements| Machine {
        name,
        hosts: Vec::new(),
        requests: &requests,
        requirements,
        apart: None,
        tenant: None,
    };
    for name in ["a", "z"] {
        let machines = [machine(name, &shared), machine("pinned", &pinned)];
        let fleet = Fleet {
            hosts: &hosts,
            usage: &usage,
            machines: &machines,
            caps: &caps,
        };
        let outcome = WhatIf::new(&fleet).without(&[]);
        assert!(
            matches!(&outcome, Ok(Outcome::Short(short)) if short.unplaced == ["pinned"]),
            "{outcome:?}"
        );
    }
}
