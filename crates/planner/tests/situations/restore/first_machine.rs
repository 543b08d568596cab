//! The machine that boots while the backup is verified.

use guestcluster_api::restore::RestorePhase::{Cancelled, Completed, Failed, Stopping, Verifying};
use guestcluster_planner::model::action::{Action, RestoreAction};
use guestcluster_simulator::build::guest_infra;
use guestcluster_simulator::world::{Fault, Transition, World};

use super::super::{prod, until, until_planned};
use super::{NEW, OLD, backed_up, finish, reach};

const FIRST: &str = "prod-cp-4";
/// The new machines if the first one was discarded.
const LATER: [&str; 4] = ["prod-cp-5", "prod-cp-6", "prod-cp-7", "prod-general-1"];

fn runs_first_machine(world: &World) -> bool {
    world.running().iter().any(|name| name == FIRST)
}

fn verifying(mut world: World) -> World {
    world.hold_verification(true);
    world.request_restore(None);
    world.run_until(60, |_, _| false);
    assert_eq!(world.restore_phase(), Some(Verifying));
    world
}

fn booted() -> World {
    let world = verifying(backed_up());
    assert!(runs_first_machine(&world), "{}", world.log());
    world
}

#[test]
fn waits_beside_the_old_control_plane_and_then_takes_over() {
    let mut world = booted();
    let status = world.status();
    assert!(world.is_ready() && status.control_plane.machines.len() == 3);
    assert_eq!(status.restore.unwrap().first_machine.unwrap(), FIRST);
    world.hold_verification(false);
    finish(&mut world, Completed, &NEW);
}

#[test]
fn needs_a_spare_host() {
    let mut world = World::new(1, prod().build());
    world.infra_mut().hosts = guest_infra(3).hosts;
    assert!(world.run_until_settled(600));
    world.take_backup();
    let mut world = verifying(world);
    assert_eq!(world.running(), OLD);
    world.hold_verification(false);
    finish(&mut world, Completed, &NEW);
}

#[test]
fn is_deleted_if_the_backup_is_bad() {
    let mut world = booted();
    world.set(Fault::BackupUnreadable, true);
    world.evict_snapshot_server();
    world.hold_verification(false);
    assert!(!world.run_until(30, |world, _| !world.is_ready()));
    finish(&mut world, Failed, &OLD);
    assert_eq!(world.status().restore.unwrap().discarded_machines, [""; 0]);
}

#[test]
fn is_deleted_by_a_cancel() {
    for phase in [Verifying, Stopping] {
        let mut world = booted();
        world.hold_verification(phase == Verifying);
        reach(&mut world, phase);
        world.cancel_restore();
        finish(&mut world, Cancelled, &OLD);
    }
}

#[test]
fn next_request_need_not_wait_for_its_deletion() {
    let mut world = booted();
    world.cancel_restore();
    reach(&mut world, Cancelled);
    world.request_restore(None);
    world.hold_verification(false);
    finish(&mut world, Completed, &LATER);
}

#[test]
fn is_discarded_if_it_cannot_take_over() {
    let troubles: [fn(&mut World); 3] = [
        |world| world.delete_service("prod-restore-1-snapshot"),
        |world| world.transition(&Transition::Freeze(FIRST.to_owned())),
        |world| world.edit(|cluster| cluster.spec.control_plane.machine.cpu += 1),
    ];
    for problem in troubles {
        let mut world = booted();
        problem(&mut world);
        until(&mut world, |world| {
            let restore = world.status().restore.unwrap();
            restore.discarded_machines == [FIRST]
        });
        world.hold_verification(false);
        reach(&mut world, Completed);
        assert!(world.run_until_settled(2000), "{}", world.log());
        assert!(world.violations().is_empty(), "{}", world.log());
        assert!(!world.object_names().concat().contains(FIRST));
    }
}

#[test]
fn is_replaced_if_it_restarts_too_late_to_be_discarded() {
    let mut world = booted();
    world.hold_verification(false);
    reach(&mut world, Stopping);
    world.transition(&Transition::PowerCut(FIRST.to_owned()));
    reach(&mut world, Completed);
    assert!(world.run_until_settled(2000), "{}", world.log());
    assert!(world.violations().is_empty(), "{}", world.log());
    assert!(world.log().contains("prod-cp-4 powers on at stage Started"));
    assert!(!world.object_names().concat().contains(FIRST));
}

#[test]
fn is_replaced_at_once_if_it_loses_its_server_after_the_verification() {
    let mut world = booted();
    world.hold_verification(false);
    reach(&mut world, Stopping);
    world.delete_service("prod-restore-1-snapshot");
    let is_done = world.run_until(300, |world, _| world.restore_phase() == Some(Completed));
    assert!(is_done && world.run_until_settled(2000), "{}", world.log());
    assert!(world.violations().is_empty(), "{}", world.log());
    assert!(!world.object_names().concat().contains(FIRST));
}

#[test]
fn is_kept_if_it_no_longer_needs_its_lost_server() {
    let mut world = booted();
    world.hold_verification(false);
    until(&mut world, |world| {
        world.log().contains("prod-cp-4 reaches Voter")
    });
    world.delete_service("prod-restore-1-snapshot");
    finish(&mut world, Completed, &NEW);
}

#[test]
fn leaves_a_forced_host_while_the_guest_is_paused() {
    let mut world = booted();
    world.edit(|cluster| cluster.spec.paused = true);
    let host = world.observe().vmis[FIRST].host.clone().unwrap();
    world.infra_mut().forced.insert(host);
    until_planned(
        &mut world,
        |action| matches!(action, Action::Delete { object, .. } if object.name == FIRST),
    );
}

#[test]
fn is_deleted_after_a_take_back() {
    let mut world = booted();
    world.orphan_and_take_back();
    world.hold_verification(false);
    // The request names the UID of the earlier GuestCluster.
    finish(&mut world, Failed, &OLD);
}

#[test]
fn its_name_must_be_new_to_the_backup() {
    let mut world = booted();
    world.evict_snapshot_server();
    until_planned(&mut world, |action| {
        let Action::Restore(RestoreAction::StartServer(task)) = action else {
            return false;
        };
        assert_eq!(task.last_ordinals["cp"], 3);
        true
    });
}

#[test]
fn other_disks_fill_while_the_old_members_stop() {
    let mut world = booted();
    world.hold_verification(false);
    reach(&mut world, Stopping);
    for _ in 0..3 {
        world.reconcile(guestcluster_simulator::world::ReconcileFault::None);
    }
    assert_eq!(world.restore_phase(), Some(Stopping));
    assert!(world.object_names().concat().contains("prod-cp-6-root"));
    finish(&mut world.clone(), Completed, &NEW);
    world.cancel_restore();
    finish(&mut world, Cancelled, &OLD);
    assert!(!world.object_names().concat().contains("prod-cp-6"));
}
