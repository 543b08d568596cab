//! Restores that also replace the data of volumes.

#![cfg(test)]

use guestcluster_api::spec::{DiskPolicy, Volumes};
use guestcluster_planner::model::volumes::ReclaimPolicy;
use rstest::rstest;
use serde_json::{from_value, json};

use super::*;

const VOLUMES: [&str; 3] = ["prod-pv-1", "prod-pv-2", "prod-pv-3"];
const CURRENT: [Option<&str>; 3] = [Some("later"), None, Some("later")];

/// Since the backup, the first volume has changed, the second was deleted and the third created.
fn requested() -> World {
    let volumes = Volumes {
        enabled: true,
        ..Volumes::default()
    };
    let mut world = settled(prod().with(|spec| spec.volumes = Some(volumes)).build());
    world.write_volume(VOLUMES[0], "first");
    world.write_volume(VOLUMES[1], "second");
    world.take_backup();
    world.snapshot_volumes(true);
    world.write_volume(VOLUMES[0], "later");
    world.delete_volume(VOLUMES[1]);
    world.write_volume(VOLUMES[2], "later");
    world.request_restore(None);
    edit_request(&mut world, |request| request.volumes = true);
    world
}

fn data(world: &World) -> [Option<&str>; 3] {
    VOLUMES.map(|volume| world.read_volume(volume))
}

#[rstest]
fn puts_the_snapshots_into_the_volumes(
    #[values(
        ReconcileFault::None,
        ReconcileFault::Crash(1),
        ReconcileFault::LostResponse(0),
        ReconcileFault::StaleCache
    )]
    fault: ReconcileFault,
) {
    let mut world = requested();
    reach(&mut world, Stopping);
    for _ in 0..MAX_TICKS {
        if world.restore_phase() == Some(Stopping) {
            world.reconcile(fault);
            world.run_until(1, |_, _| false);
        }
    }
    finish(&mut world, Completed, &NEW);
    assert_eq!(data(&world), [Some("first"), Some("second"), Some("later")]);
    assert!(world.observe().csi.copies.is_empty());
}

#[rstest]
fn stops_a_worker_that_is_started_during_the_switch(#[values(false, true)] cancels: bool) {
    let mut world = requested();
    world.set_strategy("prod-general-1", "Halted");
    reach(&mut world, Stopping);
    if cancels {
        reach(&mut world, Restoring);
        world.cancel_restore();
        reach(&mut world, RestorePhase::Cancelling);
    }
    world.set_strategy("prod-general-1", "Always");
    world.advance(10);
    if cancels {
        finish(&mut world, Cancelled, &OLD);
    } else {
        finish(&mut world, Completed, &NEW);
    }
    let expected = if cancels { "later" } else { "first" };
    assert_eq!(data(&world)[0], Some(expected));
}

#[test]
fn cancelling_at_any_time_brings_the_current_data_back() {
    let (mut running, mut phases) = (requested(), Vec::new());
    reach(&mut running, Verifying);
    while let Some(phase) = running
        .restore_phase()
        .filter(|phase| phase.is_cancellable())
    {
        let mut world = running.clone();
        world.cancel_restore();
        finish(&mut world, Cancelled, &OLD);
        assert_eq!(data(&world)[0], CURRENT[0], "{}", world.log());
        assert_eq!(data(&world)[2], CURRENT[2]);
        assert!(world.observe().csi.copies.is_empty());
        phases.push(phase);
        assert!(phases.len() < 200, "the restore does not end");
        running.run_until(1, |_, _| false);
    }
    phases.dedup();
    assert_eq!(phases, [Verifying, Stopping, Restoring, Joining]);
}

#[rstest]
fn a_restore_of_an_earlier_release_loses_no_unfinished_clone(#[values(false, true)] cancels: bool) {
    let mut running = requested();
    reach(&mut running, Verifying);
    while matches!(running.restore_phase(), Some(Verifying | Stopping)) {
        let mut world = running.clone();
        world.leave_clones_to_the_storage();
        let expected = if cancels {
            reach(&mut world, Restoring);
            world.cancel_restore();
            finish(&mut world, Cancelled, &OLD);
            "later"
        } else {
            finish(&mut world, Completed, &NEW);
            "first"
        };
        assert_eq!(data(&world)[0], Some(expected), "{}", world.log());
        assert_eq!(data(&world)[1], Some("second"), "{}", world.log());
        running.run_until(1, |_, _| false);
    }
}

#[rstest]
#[case(1, "only 1 of its 2 volume snapshots")]
#[case(2, "no volume snapshots")]
fn refuses_a_backup_that_lacks_snapshots(#[case] deleted: usize, #[case] message: &str) {
    let mut world = requested();
    for volume in &VOLUMES[..deleted] {
        world.delete_volume(&format!("snap.{volume}"));
    }
    finish(&mut world, Failed, &OLD);
    assert_reports(&mut world, message);
    assert_eq!(data(&world), CURRENT);
}

#[test]
fn leaves_the_volumes_alone_unless_asked() {
    let mut world = requested();
    edit_request(&mut world, |request| request.volumes = false);
    finish(&mut world, Completed, &NEW);
    assert_eq!(data(&world), CURRENT);
}

#[rstest]
#[case(DiskPolicy::Delete, 0)]
#[case(DiskPolicy::Retain, 3)]
fn deletion_midway_treats_copies_like_volumes(#[case] policy: DiskPolicy, #[case] left: usize) {
    let mut world = requested();
    world.edit(|cluster| cluster.spec.deletion.disks = policy);
    reach(&mut world, Restoring);
    world.delete_cluster();
    until(&mut world, |world| world.cluster().is_none());
    let copies = world
        .object_names()
        .into_iter()
        .filter(|name| name.contains(".prod-pv-"));
    assert_eq!(copies.count(), left);
}

/// Some storage deletes a volume's snapshots with it.
#[test]
fn needs_no_snapshot_once_the_guest_stops() {
    let mut world = requested();
    reach(&mut world, Stopping);
    world.delete_volume("snap.prod-pv-1");
    finish(&mut world, Completed, &NEW);
    assert_eq!(data(&world)[0], Some("first"));
}

/// The machines alone need four more PVCs, and the volumes' current data two.
#[rstest]
#[case("9", Verifying)]
#[case("10", Completed)]
fn quota_must_hold_machines_and_copies_together(#[case] hard: &str, #[case] phase: RestorePhase) {
    let (mut world, key) = (requested(), "persistentvolumeclaims");
    let quota = json!({ "spec": { "hard": { key: hard } }, "status": { "used": { key: "4" } } });
    world.infra_mut().quotas = [("tenant".to_owned(), from_value(quota).unwrap())].into();
    if phase == Verifying {
        assert_reports(
            &mut world,
            "by 1, because the volumes' current data is kept",
        );
        assert_eq!(data(&world), CURRENT);
    }
    reach(&mut world, phase);
}

#[test]
fn deletion_during_the_switch_retains_the_current_data() {
    let mut running = requested();
    running.edit(|cluster| cluster.spec.deletion.disks = DiskPolicy::Retain);
    reach(&mut running, Stopping);
    while running.restore_phase() == Some(Stopping) {
        let mut world = running.clone();
        world.delete_cluster();
        until(&mut world, |world| world.cluster().is_none());
        assert_eq!(data(&world)[0], CURRENT[0], "{}", world.log());
        running.run_until(1, |_, _| false);
    }
}

#[test]
fn a_pause_holds_the_switch_at_any_step() {
    let mut world = requested();
    reach(&mut world, Stopping);
    while world.restore_phase() == Some(Stopping) {
        world.edit(|cluster| cluster.spec.paused = true);
        assert_eq!(world.reconcile(ReconcileFault::None).actions, []);
        world.edit(|cluster| cluster.spec.paused = false);
        world.run_until(1, |_, _| false);
    }
    finish(&mut world, Completed, &NEW);
    assert_eq!(data(&world)[0], Some("first"));
}

/// The first volume is retained. For part of the switch, only its copy has the data.
#[rstest]
#[case::by_its_policy(|world: &mut World| world.set_reclaim_policy(VOLUMES[0], Some(ReclaimPolicy::Retain)))]
#[case::by_an_earlier_guest(|world: &mut World| world.mark_retained(VOLUMES[0]))]
fn deletion_at_any_time_keeps_retained_volumes(#[case] retain: fn(&mut World)) {
    let mut running = requested();
    retain(&mut running);
    reach(&mut running, Stopping);
    running.set(guestcluster_simulator::world::Fault::GuestUnreachable, true);
    for _ in 0..MAX_TICKS {
        let is_switched = running.restore_phase() != Some(Stopping);
        let mut world = running.clone();
        world.delete_cluster();
        until(&mut world, |world| world.cluster().is_none());
        let kept = if is_switched { "first" } else { "later" };
        assert_eq!(data(&world), [Some(kept), None, None], "{}", world.log());
        assert!(world.observe().csi.copies.is_empty());
        if is_switched {
            return;
        }
        running.run_until(1, |_, _| false);
    }
    panic!("the switch does not end");
}

#[test]
fn deletion_that_waits_for_a_retained_volume_says_how_to_give_it_up() {
    let mut world = requested();
    world.set_reclaim_policy(VOLUMES[0], Some(ReclaimPolicy::Retain));
    until(&mut world, |world| data(world)[0] == Some("first"));
    world.delete_cluster();
    until(&mut world, |world| {
        let mut blockers = world.dry_run().0.blockers.into_iter();
        blockers.any(|blocker| blocker.message.contains("To give one up, annotate"))
    });
    until(&mut world, |world| world.cluster().is_none());
    assert_eq!(data(&world)[0], Some("later"));
}
