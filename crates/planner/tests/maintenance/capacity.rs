//! The capacity check of drains.

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_capacity::{Quantity, Usage};
use guestcluster_placement::VolumeAffinity;
use guestcluster_planner::fleet::drains::Drains;
use guestcluster_planner::model::n_plus_one::{Feasibility, Fleet, FleetMachine};
use guestcluster_simulator::build::guest_infra;

use super::eviction::{host_of, run, settled};

/// Builds a machine that fills a host. Host 0 means pending.
fn machine(name: &str, host: u8) -> FleetMachine {
    FleetMachine {
        name: name.to_owned(),
        hosts: (host > 0)
            .then(|| format!("host-{host}"))
            .into_iter()
            .collect(),
        requests: [("cpu", Quantity::units(20))].into_iter().collect(),
        ..FleetMachine::default()
    }
}

fn drains(started: &[u8], requested: &[u8]) -> Drains {
    let name = |host: &u8| format!("host-{host}");
    Drains {
        started: started.iter().map(name).collect(),
        requested: requested
            .iter()
            .map(|host| (name(host), CapacityPolicy::Enforce))
            .collect(),
        ..Drains::default()
    }
}

/// Returns whether each drain fits on three hosts, in host order.
fn fits(drains: &Drains, machines: &[FleetMachine]) -> Vec<bool> {
    let (mut hosts, mut usage) = (guest_infra(3).hosts, Usage::default());
    for host in &mut hosts {
        host.unschedulable = drains.started.contains(&host.name);
        for machine in machines.iter().filter(|m| m.hosts.contains(&host.name)) {
            usage.allocate(&host.name, &machine.requests);
        }
    }
    let fleet = Fleet {
        machines: machines.to_vec(),
        ..Fleet::default()
    };
    let results = drains.analyze(&fleet, &hosts, &usage).into_values();
    results.map(|result| result == Feasibility::Fits).collect()
}

#[test]
fn pending_machines_block_no_drain() {
    let mut typo = machine("typo", 0);
    typo.requirements.node_selector = [("typo".to_owned(), "x".to_owned())].into();
    let machines = [
        machine("a", 1),
        machine("b", 2),
        typo,
        machine("over-quota", 0),
    ];
    for host in 1..=3 {
        assert_eq!(fits(&drains(&[], &[host]), &machines), [true]);
    }
}

#[test]
fn drains_do_not_share_capacity() {
    let machines = [machine("a", 1), machine("b", 2)];
    assert_eq!(fits(&drains(&[], &[2, 1]), &machines), [false, true]);
    assert_eq!(fits(&drains(&[1], &[2]), &machines), [true, false]);
    assert_eq!(fits(&drains(&[1, 2], &[]), &machines), [true, false]);
    // The empty host is the target of the first drain.
    assert_eq!(fits(&drains(&[1], &[3]), &machines), [true, false]);
}

#[test]
fn restarting_machine_keeps_its_capacity() {
    let mut drains = drains(&[1, 2], &[]);
    drains.evicted.insert("b".to_owned());
    assert_eq!(
        fits(&drains, &[machine("a", 1), machine("b", 0)]),
        [false, true]
    );
}

#[test]
fn local_disk_blocks_only_its_own_host() {
    for mut drains in [drains(&[1], &[2]), drains(&[], &[1, 2])] {
        drains.volumes = [("a".to_owned(), vec![VolumeAffinity::default()])].into();
        assert_eq!(
            fits(&drains, &[machine("a", 1), machine("b", 2)]),
            [false, true]
        );
    }
}

#[test]
fn machine_stays_if_another_guest_gets_the_capacity() {
    let mut world = settled(1, 0);
    let host = host_of(&world, "prod-cp-1").unwrap();
    let short = Feasibility::Short {
        unplaced: vec!["tenant-a/prod-cp-1".to_owned()],
        why: String::new(),
        recommendation: None,
    };
    world.infra_mut().drains.insert(host.clone(), short);
    world.start_maintenance(&host, CapacityPolicy::Warn);
    run(&mut world);
    assert_eq!(host_of(&world, "prod-cp-1"), Some(host));
}
