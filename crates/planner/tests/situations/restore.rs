//! Restores from a backup or a surviving member.

mod encryption;
mod first_machine;
mod old_members;
mod setbacks;
mod volumes;

use guestcluster_api::restore::RestorePhase::{
    self, Cancelled, CleaningUp, Completed, Failed, Joining, Restoring, Stopping, Verifying,
};
use guestcluster_api::restore::RestoreRequest;
use guestcluster_api::spec::CapacityPolicy;
use guestcluster_planner::model::action::{Action, EtcdOperation};
use guestcluster_planner::model::observed::{AlarmKind, Etcd, EtcdAlarm, Probe};
use guestcluster_simulator::world::{Fault, ReconcileFault, Step, World};

use super::{MAX_TICKS, prod, settled, until, until_planned};

const OLD: [&str; 4] = ["prod-cp-1", "prod-cp-2", "prod-cp-3", "prod-general-1"];
const NEW: [&str; 4] = ["prod-cp-4", "prod-cp-5", "prod-cp-6", "prod-general-1"];

fn backed_up() -> World {
    let mut world = settled(prod().build());
    world.take_backup();
    world
}

fn reach(world: &mut World, phase: RestorePhase) {
    until(world, |world| world.restore_phase() == Some(phase));
}

fn restoring(phase: RestorePhase) -> World {
    let mut world = backed_up();
    world.request_restore(None);
    reach(&mut world, phase);
    world
}

fn finish(world: &mut World, phase: RestorePhase, machines: &[&str]) {
    reach(world, phase);
    let is_settled = world.run_until_settled(MAX_TICKS);
    assert!(is_settled, "{:?}\n{}", world.status(), world.log());
    assert!(world.violations().is_empty(), "{}", world.log());
    assert_eq!(world.running(), machines, "{}", world.log());
    let objects = world.object_names();
    assert_eq!(
        objects
            .iter()
            .filter(|name| name.starts_with("DataVolume prod-"))
            .count(),
        machines.len(),
        "{objects:?}"
    );
    assert!(!objects.concat().contains("snapshot"), "{objects:?}");
}

fn edit_request(world: &mut World, edit: impl FnMut(&mut RestoreRequest)) {
    world.edit(|cluster| cluster.spec.restore.iter_mut().for_each(edit));
}

fn assert_reports(world: &mut World, text: &str) {
    world.run_until(40, |_, _| false);
    let status = format!("{:?}", world.status());
    assert!(status.contains(text), "{status}");
}

#[test]
fn keeps_old_disks_until_the_restored_guest_is_ready() {
    let mut world = restoring(Stopping);
    until(&mut world, |world| {
        assert!(
            world
                .object_names()
                .contains(&"DataVolume prod-cp-1-root".to_owned())
        );
        assert_eq!(world.is_ready(), world.restore_phase() == Some(CleaningUp));
        world.is_ready()
    });
    finish(&mut world, Completed, &NEW);
    assert!(!world.has_node("prod-cp-1"));
    assert_eq!(
        world
            .log()
            .matches("Restore guest DaemonSet kube-flannel")
            .count(),
        1
    );
}

#[test]
fn reapplied_or_reverted_request_does_not_run_again() {
    let mut world = backed_up();
    world.request_restore(None);
    edit_request(&mut world, |request| request.id = 2);
    finish(&mut world, Completed, &NEW);
    let request = world.cluster().unwrap().spec.restore.clone().unwrap();
    for id in [None, Some(2), Some(1)] {
        world.edit(|cluster| {
            cluster.spec.restore = id.map(|id| RestoreRequest {
                id,
                ..request.clone()
            });
        });
        assert_eq!(world.reconcile(ReconcileFault::None).actions, []);
    }
    // As in a GuestCluster that was recreated from Git and took back the machines.
    world.edit(|cluster| cluster.status = None);
    edit_request(&mut world, |request| {
        request.cluster_uid = Some("earlier".to_owned());
    });
    finish(&mut world, Failed, &NEW);
    assert_reports(&mut world, "spec.restore.clusterUID");
}

#[test]
fn removing_the_request_cancels_only_before_the_stop() {
    for (phase, end, machines) in [(Verifying, Cancelled, OLD), (Stopping, Completed, NEW)] {
        let mut world = restoring(phase);
        world.edit(|cluster| cluster.spec.restore = None);
        finish(&mut world, end, &machines);
    }
}

#[test]
fn refused_restore_leaves_the_guest_running() {
    let mut world = backed_up();
    world.set(Fault::BackupUnreadable, true);
    for (machine, error) in [
        (None, "unreadable"),
        (Some("prod-cp-1"), "etcd has quorum"),
        (Some("prod-general-1"), "not a running control-plane"),
    ] {
        world.request_restore(machine);
        assert!(!world.run_until(20, |world, _| !world.is_ready()));
        assert_reports(&mut world, error);
        finish(&mut world, Failed, &OLD);
    }
}

#[test]
fn restores_from_the_surviving_member() {
    let mut world = settled(prod().build());
    for machine in ["prod-cp-1", "prod-cp-2"] {
        world.set_strategy(machine, "Halted");
        world.destroy_disk(machine);
    }
    assert_reports(&mut world, "kubectl guestcluster restore prod -n ");
    world.request_restore(Some("prod-cp-3"));
    finish(&mut world, Completed, &NEW);
}

fn cancelled_member_restore(phase: RestorePhase) -> World {
    let mut world = settled(prod().build());
    for machine in ["prod-cp-1", "prod-cp-2"] {
        world.set_strategy(machine, "Halted");
    }
    assert_reports(&mut world, "QuorumLost");
    world.request_restore(Some("prod-cp-3"));
    reach(&mut world, phase);
    world.cancel_restore();
    world
}

#[test]
fn retry_reuses_the_snapshot_of_a_cancelled_member_restore() {
    for phase in [Restoring, Joining] {
        let mut world = cancelled_member_restore(phase);
        reach(&mut world, Cancelled);
        for machine in ["prod-cp-1", "prod-cp-2"] {
            world.set_strategy(machine, "Halted");
        }
        world.run_until(20, |_, _| false);
        // No new snapshot can be taken.
        world.set(Fault::BackupUnreadable, true);
        world.request_restore(Some("prod-cp-3"));
        reach(&mut world, Completed);
        assert!(!world.object_names().concat().contains("snapshot"));
    }
}

#[test]
fn saved_snapshot_is_deleted_when_quorum_returns() {
    finish(&mut cancelled_member_restore(Restoring), Cancelled, &OLD);
}

#[test]
fn new_guest_is_restored_or_not_created() {
    let mut world = backed_up().rebuilt_from_backup().unwrap();
    world.set(Fault::BackupUnreadable, true);
    world.request_restore(None);
    assert_reports(&mut world, "RestoreFailed");
    world.heal();
    world.request_restore(None);
    edit_request(&mut world, |request| {
        request.cluster_uid = Some("earlier".to_owned());
    });
    assert_reports(&mut world, "spec.restore.clusterUID");
    assert_eq!(world.running(), [""; 0]);
    world.request_restore(None);
    edit_request(&mut world, |request| request.last_ordinal = 3);
    finish(
        &mut world,
        Completed,
        &[NEW[0], NEW[1], NEW[2], "prod-general-4"],
    );
    assert!(!world.has_node("prod-general-1"));
}

#[test]
fn replaces_workers_that_the_backup_does_not_know() {
    let mut world = backed_up();
    world.step(Step::AddWorker);
    assert!(world.run_until_settled(MAX_TICKS));
    world.request_restore(None);
    finish(
        &mut world,
        Completed,
        &[&NEW[..], &["prod-general-3"]].concat(),
    );
}

#[test]
fn restore_reverts_a_minor_upgrade() {
    let mut world = backed_up();
    let spec = world.cluster().unwrap().spec.clone();
    world.edit(|cluster| {
        cluster.spec.version = "v1.37.0".to_owned();
        cluster.spec.image.registry = Some("example.com/node:v1.37.0".to_owned());
    });
    assert!(world.run_until_settled(MAX_TICKS));
    world.edit(|cluster| cluster.spec = spec.clone());
    world.request_restore(None);
    finish(
        &mut world,
        Completed,
        &["prod-cp-7", "prod-cp-8", "prod-cp-9", "prod-general-3"],
    );
    assert_eq!(world.status().version, Some(spec.version));
}

#[test]
fn restore_waits_for_fencing_but_not_for_n_plus_one() {
    // A random simulation would fence the hosts.
    let mut world = backed_up().single_step();
    world.edit(|cluster| cluster.spec.capacity_policy = CapacityPolicy::Enforce);
    world.step(Step::KillHost(0));
    world.step(Step::KillHost(1));
    world.request_restore(None);
    assert_reports(&mut world, "may still be running on unreachable host");
    assert_eq!(world.restore_phase(), Some(Stopping));
    world.heal();
    finish(&mut world, Completed, &NEW);
}

#[test]
fn resumes_after_a_long_storage_outage() {
    let mut world = restoring(Restoring);
    world.set(Fault::BackupUnreadable, true);
    world.evict_snapshot_server();
    assert!(!world.run_until(300, |world, _| world.restore_phase() != Some(Restoring)));
    assert_eq!(world.running(), ["prod-cp-4", "prod-general-1"]);
    world.heal();
    finish(&mut world, Completed, &NEW);
}

#[test]
fn cancel_returns_to_the_old_machines() {
    for phase in [Verifying, Stopping, Restoring, Joining] {
        let mut world = restoring(phase);
        world.cancel_restore();
        finish(&mut world, Cancelled, &OLD);
    }
}

#[test]
fn deletion_during_a_restore_leaves_nothing() {
    for phase in [Stopping, Joining] {
        let mut world = restoring(phase);
        world.delete_cluster();
        until(&mut world, |world| world.cluster().is_none());
        assert_eq!(world.object_names(), [""; 0]);
    }
}

#[test]
fn restores_a_guest_without_kube_proxy() {
    let mut world = restoring(Restoring);
    until_planned(&mut world, |action| action.describe().contains("Joining"));
    let mut observed = world.observe();
    observed.init_unfinished = true;
    assert!(world.dry_run_with(&observed).1.initialised);
}

#[test]
fn disarms_alarms_from_the_snapshot() {
    let mut world = restoring(Restoring);
    world.reconcile(ReconcileFault::None);
    for (member, kind) in [
        (0, AlarmKind::Corrupt),
        (9, AlarmKind::Corrupt),
        (9, AlarmKind::NoSpace),
    ] {
        let (alarm, mut observed) = (EtcdAlarm { member, kind }, world.observe());
        observed.etcd = Probe::Known(Etcd {
            leader: Some(1),
            alarms: vec![alarm],
            ..Etcd::default()
        });
        let disarm = Action::MaintainEtcd(EtcdOperation::Disarm(alarm));
        assert!(world.dry_run_with(&observed).0.actions.contains(&disarm));
    }
}
