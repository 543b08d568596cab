//! Machines whose PVs have node affinity.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::names;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::fleet::maintenance::{EvictionStatus, eviction_status};
use guestcluster_simulator::world::World;

use super::eviction::{host_of, run, settled};

const WORKER: &str = "prod-general-1";

/// Pins the machine's root disk to its host, and returns the host.
fn pin(world: &mut World, machine: &str) -> String {
    for host in &mut world.infra_mut().hosts {
        host.labels.insert("storage".to_owned(), host.name.clone());
    }
    let host = host_of(world, machine).unwrap();
    world.pin_volume(&names::root_disk(machine), "storage", &[&host]);
    host
}

#[test]
fn machine_stays_with_its_local_disk() {
    let mut world = settled(1, 1);
    let host = pin(&mut world, WORKER);
    world.start_maintenance(&host, CapacityPolicy::Warn);
    run(&mut world);
    assert_eq!(host_of(&world, WORKER), Some(host));
    let status = eviction_status(&world.status(), WORKER);
    assert!(
        matches!(&status, EvictionStatus::Blocked(why) if why.contains("PV node affinity")),
        "{status:?}"
    );
}

#[test]
fn colocated_machines_stay_with_their_local_disks() {
    let mut world = settled(3, 0);
    let host = pin(&mut world, "prod-cp-1");
    world.bind("prod-cp-2", &host);
    pin(&mut world, "prod-cp-2");
    run(&mut world);
    for machine in ["prod-cp-1", "prod-cp-2"] {
        assert_eq!(host_of(&world, machine).as_ref(), Some(&host));
    }
}

#[test]
fn remediation_waits_while_a_host_has_the_disk() {
    let mut world = settled(1, 1);
    let host = pin(&mut world, WORKER);
    let is_timed = |world: &World| {
        let mut observed = world.observe();
        let vmi = observed.vmis.get_mut(WORKER).unwrap();
        (vmi.host, vmi.phase) = (None, "Scheduling".to_owned());
        let (_, status) = world.dry_run_with(&observed);
        recorded(&status).any(|machine| machine.unhealthy_since.is_some())
    };
    assert!(!is_timed(&world));
    world.start_maintenance(&host, CapacityPolicy::Ignore);
    assert!(!is_timed(&world));

    world.infra_mut().hosts.retain(|other| other.name != host);
    assert!(is_timed(&world));

    // Other hosts can attach a zonal volume.
    for host in &mut world.infra_mut().hosts {
        host.labels
            .insert("storage".to_owned(), "zone-a".to_owned());
    }
    world.pin_volume(&names::root_disk(WORKER), "storage", &["zone-a"]);
    assert!(!is_timed(&world));
}
