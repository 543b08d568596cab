//! Model checking of small control planes.
//!
//! Each test applies a change to a settled guest and explores every interleaving of reconciles and
//! machine events, with any single fault: a machine, VM or host fails, or the operator crashes,
//! loses a response, lags or is down. A failure prints the shortest trace.
//!
//! `cargo xtask test --full` adds larger clusters and two faults.

use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::RotationStep;
use guestcluster_simulator::build::{cluster, guest_infra};
use guestcluster_simulator::model::{Bounds, explore};
use guestcluster_simulator::world::{Step, Transition, World};

/// Returns a settled control plane in single-step mode.
fn settled(machines: i32, hosts: u32) -> World {
    // The CNI manifest is irrelevant here, and rendering it takes a third of the time.
    let cluster = cluster("prod").control_plane(machines).without_cni();
    let mut world = World::new(11, cluster.build());
    world.infra_mut().hosts = guest_infra(hosts).hosts;
    assert!(world.run_until_settled(600), "{}", world.log());
    world.single_step()
}

/// Like [`settled`], but adopted from Cluster API.
fn adopted(machines: i32, hosts: u32) -> World {
    let mut world = settled(machines, hosts).adopted();
    assert!(world.run_until_settled(600), "{}", world.log());
    world.single_step()
}

#[expect(clippy::disallowed_methods, reason = "prints the elapsed time")]
fn check(name: &str, mut world: World, changes: &[Transition], faults: usize) {
    let started = std::time::Instant::now();
    for change in changes {
        world.transition(change);
    }
    let bounds = Bounds {
        faults,
        lag: 3,
        states: 2_000_000,
    };
    let outcome = explore(&world, bounds);
    let seconds = started.elapsed().as_secs_f64();
    println!("{name}: {outcome}, {seconds:.1} s");
    assert!(
        outcome.violation.is_none(),
        "{name}: {}",
        outcome.violation.unwrap_or_default()
    );
}

fn scale(machines: i32) -> Transition {
    Transition::User(Step::Scale(machines))
}

fn drain(host: usize) -> Transition {
    Transition::User(Step::Drain(host))
}

const UPGRADE: Transition = Transition::User(Step::Upgrade(4));
const RENAME: Transition = Transition::User(Step::Rename(1));

fn first() -> String {
    "prod-cp-1".to_owned()
}

/// Returns a new guest just before its first machine boots.
fn creating(machines: i32) -> World {
    let cluster = cluster("prod").control_plane(machines).without_cni();
    let mut world = World::new(11, cluster.build());
    assert!(world.run_until(100, |world, _| !world.observe().vms.is_empty()));
    world.single_step()
}

#[test]
fn create_3() {
    check("creation of 3", creating(3), &[], 1);
}

#[test]
fn scale_3_to_1() {
    check("3 to 1", settled(3, 4), &[scale(1)], 1);
}

#[test]
fn scale_1_to_3() {
    check("1 to 3", settled(1, 4), &[scale(3)], 1);
}

#[test]
#[ignore = "needs time"]
fn scale_3_to_5() {
    check("3 to 5", settled(3, 6), &[scale(5)], 1);
}

#[test]
fn scale_5_to_3() {
    check("5 to 3", settled(5, 6), &[scale(3)], 1);
}

#[test]
fn upgrade_with_surge() {
    check("upgrade, surge", settled(3, 4), &[UPGRADE], 1);
}

#[test]
fn upgrade_with_standby() {
    check("upgrade, standby", settled(3, 5), &[UPGRADE], 0);
}

#[test]
#[ignore = "needs time"]
fn upgrade_with_standby_and_a_fault() {
    check("upgrade, standby, fault", settled(3, 5), &[UPGRADE], 1);
}

#[test]
fn upgrade_delete_first() {
    check("upgrade, delete-first", settled(3, 3), &[UPGRADE], 1);
}

#[test]
fn upgrade_single_machine() {
    check("upgrade of 1", settled(1, 2), &[UPGRADE], 1);
}

#[test]
fn rename_endpoint_of_single_machine() {
    check("rename of 1", settled(1, 2), &[RENAME], 1);
}

#[test]
#[ignore = "needs time"]
fn rename_endpoint() {
    check("rename", settled(3, 4), &[RENAME], 1);
}

#[test]
#[ignore = "needs time"]
fn rename_endpoint_and_upgrade() {
    check(
        "rename and upgrade of 1",
        settled(1, 2),
        &[RENAME, UPGRADE],
        1,
    );
}

#[test]
fn upgrade_and_scale_down() {
    check("upgrade and 3 to 1", settled(3, 4), &[UPGRADE, scale(1)], 1);
}

#[test]
#[ignore = "needs time"]
fn upgrade_and_scale_up() {
    check("upgrade and 1 to 3", settled(1, 4), &[UPGRADE, scale(3)], 1);
}

#[test]
fn drain_host() {
    check("drain", settled(3, 4), &[drain(0)], 1);
}

#[test]
fn drain_single_machine() {
    check("drain of 1", settled(1, 2), &[drain(0)], 1);
}

#[test]
fn drain_two_hosts() {
    check("two drains", settled(3, 5), &[drain(0), drain(1)], 1);
}

#[test]
fn frozen_member() {
    check(
        "remediation",
        settled(3, 4),
        &[Transition::Freeze(first())],
        1,
    );
}

#[test]
fn deleted_vm() {
    check(
        "deleted VM",
        settled(3, 4),
        &[Transition::VmDeleted(first())],
        1,
    );
}

#[test]
fn host_failure() {
    check(
        "lost host",
        settled(3, 4),
        &[Transition::HostFails("host-1".to_owned())],
        1,
    );
}

#[test]
fn hibernate() {
    check(
        "hibernation",
        settled(3, 4),
        &[Transition::User(Step::Hibernate(true))],
        1,
    );
}

#[test]
fn resume() {
    let mut world = settled(3, 4);
    world.step(Step::Hibernate(true));
    assert!(world.run_until(100, |world, _| world.running().is_empty()));
    check(
        "resume",
        world.single_step(),
        &[Transition::User(Step::Hibernate(false))],
        1,
    );
}

#[test]
fn revoke() {
    check(
        "revocation",
        settled(1, 2),
        &[Transition::User(Step::Revoke)],
        1,
    );
}

const ROTATE: Transition = Transition::User(Step::Rotate(Some(RotationStep::Drop)));

#[test]
fn rotate_single_machine() {
    check("rotation of 1", settled(1, 2), &[ROTATE], 1);
}

#[test]
#[ignore = "needs time"]
fn rotate() {
    check("rotation", settled(3, 4), &[ROTATE], 1);
}

#[test]
fn upgrade_with_required_spread() {
    let mut world = settled(1, 4);
    let spread =
        serde_json::json!({ "topologyKey": "topology.kubernetes.io/zone", "policy": "Required" });
    world.edit(|cluster| {
        cluster.spec.control_plane.placement.spread = serde_json::from_value(spread).ok();
    });
    assert!(world.run_until_settled(600), "{}", world.log());
    check("upgrade of 1, spread", world.single_step(), &[UPGRADE], 1);
}

fn restoring(machines: i32, hosts: u32) -> World {
    let mut world = settled(machines, hosts);
    world.take_backup();
    world.request_restore(None);
    world
}

#[test]
fn restore_single_machine() {
    check("restore of 1", restoring(1, 4), &[], 1);
}

#[test]
fn restore_with_a_machine_that_has_booted() {
    for is_cancelled in [false, true] {
        let mut world = restoring(1, 4);
        world.hold_verification(true);
        assert!(world.run_until(600, |world, _| world.running().len() == 2));
        world.hold_verification(false);
        if is_cancelled {
            world.cancel_restore();
        }
        check("restore of 1, booted", world.single_step(), &[], 1);
    }
}

#[test]
fn restore_after_quorum_loss() {
    let lost = ["prod-cp-1", "prod-cp-2"].map(|name| Transition::Freeze(name.to_owned()));
    check("restore of 3", restoring(3, 3), &lost, 1);
}

#[test]
#[ignore = "needs time"]
fn restore_after_quorum_loss_with_a_spare_host() {
    let lost = ["prod-cp-1", "prod-cp-2"].map(|name| Transition::Freeze(name.to_owned()));
    check("restore of 3, spare host", restoring(3, 4), &lost, 1);
}

#[test]
fn cancel_restore() {
    let mut world = restoring(1, 4);
    assert!(world.run_until(600, |world, _| world.restore_phase()
        == Some(RestorePhase::Joining)));
    world.cancel_restore();
    check("cancelled restore", world.single_step(), &[], 1);
}

#[test]
fn upgrade_single_adopted_machine() {
    check("upgrade of 1 adopted", adopted(1, 2), &[UPGRADE], 1);
}

#[test]
fn scale_adopted_1_to_3() {
    check("1 adopted to 3", adopted(1, 4), &[scale(3)], 1);
}

#[test]
fn drain_adopted_machine() {
    check("drain of adopted", adopted(3, 4), &[drain(0)], 1);
}

#[test]
#[ignore = "needs time"]
fn upgrade_adopted_machines() {
    check("upgrade of adopted", adopted(3, 4), &[UPGRADE], 1);
}

#[test]
#[ignore = "needs time"]
fn upgrade_5_with_surge() {
    check("upgrade of 5, surge", settled(5, 6), &[UPGRADE], 1);
}

#[test]
#[ignore = "needs time"]
fn upgrade_5_delete_first() {
    check("upgrade of 5, delete-first", settled(5, 5), &[UPGRADE], 1);
}

#[test]
#[ignore = "needs time"]
fn drain_two_hosts_of_5() {
    check("two drains of 5", settled(5, 7), &[drain(0), drain(1)], 1);
}

#[test]
#[ignore = "needs time"]
fn host_failure_of_5() {
    check(
        "lost host of 5",
        settled(5, 6),
        &[Transition::HostFails("host-1".to_owned())],
        1,
    );
}

#[test]
#[ignore = "needs time"]
fn two_faults_scale_3_to_1() {
    check("3 to 1, two faults", settled(3, 4), &[scale(1)], 2);
}

#[test]
#[ignore = "needs time"]
fn two_faults_scale_5_to_3() {
    check("5 to 3, two faults", settled(5, 6), &[scale(3)], 2);
}

#[test]
#[ignore = "needs time"]
fn two_faults_upgrade_single_machine() {
    check("upgrade of 1, two faults", settled(1, 2), &[UPGRADE], 2);
}

#[test]
#[ignore = "needs time"]
fn two_faults_drain_host() {
    check("drain, two faults", settled(3, 4), &[drain(0)], 2);
}

#[test]
#[ignore = "needs time"]
fn two_faults_drain_single_machine() {
    check("drain of 1, two faults", settled(1, 2), &[drain(0)], 2);
}

#[test]
#[ignore = "needs time"]
fn two_faults_deleted_vm() {
    let deleted = Transition::VmDeleted(first());
    check("deleted VM, two faults", settled(3, 4), &[deleted], 2);
}
