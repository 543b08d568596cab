//! Correcting the spec replaces control-plane machines whose Nodes are not ready.

use guestcluster_simulator::world::World;
use rstest::rstest;

use super::{MAX_TICKS, prod, settled, until, world};

fn set_cpu(world: &mut World, cpu: u8) {
    world.edit(|cluster| cluster.spec.control_plane.machine.cpu = cpu.into());
}

fn assert_recovers(world: &mut World) {
    assert!(
        world.run_until_settled(MAX_TICKS),
        "{:#?}",
        world.dry_run().0
    );
    assert!(world.violations().is_empty(), "{:#?}", world.violations());
}

/// Returns a new guest whose first `broken` control-plane Nodes never become ready.
fn never_ready(hosts: usize, broken: u32) -> World {
    let mut world = world(prod().build());
    world.infra_mut().hosts.truncate(hosts);
    for ordinal in 1..=broken {
        world.break_node(&format!("prod-cp-{ordinal}"));
    }
    until(&mut world, |world| {
        world.has_node("prod-cp-3") && world.is_idle()
    });
    world
}

#[rstest]
#[case::surge(4)]
#[case::delete_first(3)]
fn replaces_control_plane_that_never_became_ready(#[case] hosts: usize) {
    let mut world = never_ready(hosts, 3);
    set_cpu(&mut world, 5);
    assert_recovers(&mut world);
}

#[test]
fn keeps_members_if_replacement_is_not_ready_either() {
    let mut world = never_ready(4, 4);
    set_cpu(&mut world, 5);
    world.run_until(100, |_, _| false);
    assert!((1..=4).all(|n| world.is_voter(&format!("prod-cp-{n}"))));
}

#[test]
fn replaces_surge_machine_of_bad_spec_first() {
    let mut world = settled(prod().build());
    world.break_node("prod-cp-4");
    set_cpu(&mut world, 5);
    until(&mut world, |world| {
        world.has_node("prod-cp-4") && world.is_idle()
    });
    set_cpu(&mut world, 6);
    assert_recovers(&mut world);
}
