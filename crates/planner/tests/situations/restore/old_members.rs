//! A user starts a machine of the control plane that a restore has halted.

use guestcluster_api::restore::RestorePhase::{self, Cancelled, Completed, Joining, Restoring};
use guestcluster_simulator::world::{Step, World};
use rstest::rstest;

use super::{finish, reach};
use crate::situations::{prod, settled};

const OLD: &str = "prod-cp-1";
const RESTORED: [&str; 2] = ["prod-cp-2", "prod-general-1"];

fn restoring(phase: RestorePhase, strategy: &str) -> World {
    let mut world = settled(prod().control_plane(1).build());
    world.take_backup();
    world.set_strategy(OLD, strategy);
    world.request_restore(None);
    reach(&mut world, phase);
    world
}

#[rstest]
fn an_old_member_stays_off_without_the_operator(
    #[values(Restoring, Joining)] phase: RestorePhase,
    #[values("Always", "Halted")] before: &str,
) {
    let mut world = restoring(phase, before);
    world.step(Step::Start(0));
    world.advance(30);
    assert_eq!(world.violations(), [""; 0]);
    assert!(!world.running().contains(&OLD.to_owned()));
    finish(&mut world, Completed, &RESTORED);
}

#[test]
fn the_new_control_plane_waits_for_a_member_that_was_started_anyway() {
    let mut world = restoring(Restoring, "Always");
    world.set_strategy(OLD, "Always");
    world.advance(30);
    for _ in 0..3 {
        world.reconcile_if_due();
    }
    let status = format!("{:?}", world.status().conditions);
    assert!(status.contains("waiting for prod-cp-1 to stop"), "{status}");
    finish(&mut world, Completed, &RESTORED);
}

#[test]
fn a_cancelled_restore_returns_its_machines_to_the_user() {
    let mut world = restoring(Restoring, "Always");
    world.cancel_restore();
    finish(&mut world, Cancelled, &[OLD, "prod-general-1"]);
    assert!(!world.observe().vms[OLD].halted_by_restore);
}
