//! A restore of the namespace, which gives every object a new creation time.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::spec::DiskPolicy;
use guestcluster_planner::model::action::Action;
use guestcluster_simulator::world::{Step, World};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;
use serde_json::{from_value, json};

use super::{MAX_TICKS, cluster, settled, until, until_planned, world};

const DAY: SignedDuration = SignedDuration::from_hours(24);

fn settle(world: &mut World) {
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
}

#[rstest]
fn an_unfinished_rollout_after_goes_on(#[values(false, true)] is_of_earlier_release: bool) {
    let mut world = settled(cluster("g").control_plane(1).build());
    world.skip(DAY);
    let after = Time(world.now());
    if is_of_earlier_release {
        let name = guestcluster_api::names::user_data_secret("g-cp-1");
        world.secret_mut(&name).unwrap().created_at = None;
        settle(&mut world);
    }
    world.edit(|cluster| cluster.spec.rollout_after = Some(after));
    world.restore_namespace();
    settle(&mut world);
    assert_eq!(world.running(), ["g-cp-2"]);
    world.restore_namespace();
    settle(&mut world);
    assert_eq!(world.running(), ["g-cp-2"]);
}

#[test]
fn resume_by_does_not_move() {
    let mut world = settled(cluster("g").control_plane(1).build());
    world.skip(DAY * 30);
    world.step(Step::Hibernate(true));
    until(&mut world, |world| world.running().is_empty());
    let before = world.dry_run().1.resume_by.unwrap();
    world.skip(DAY * 30);
    world.restore_namespace();
    assert_eq!(world.dry_run().1.resume_by, Some(before));
}

/// Returns a new guest, and the volume and snapshot that an earlier one has left.
fn successor(policy: DiskPolicy) -> World {
    let mut guest = cluster("g").control_plane(1).build();
    guest.spec.volumes = from_value(json!({ "enabled": true })).unwrap();
    guest.spec.deletion.disks = policy;
    let mut world = world(guest);
    world.set_csi_volume("earlier", None);
    world.snapshot_volumes(false);
    world.skip(DAY);
    settle(&mut world);
    world.set_csi_volume("own", None);
    world
}

fn delete(world: &mut World) {
    world.delete_cluster();
    until_planned(world, |action| *action == Action::RemoveFinalizer);
}

#[test]
fn deletion_spares_what_an_earlier_guest_retained() {
    let mut world = successor(DiskPolicy::Delete);
    world.restore_namespace();
    settle(&mut world);
    delete(&mut world);
    let csi = world.observe().csi;
    assert_eq!(csi.data_volumes.keys().collect::<Vec<_>>(), ["earlier"]);
    assert_eq!(csi.snapshots.unwrap().len(), 1);
}

/// A later guest without `spec.volumes` sees them only when it is deleted.
#[test]
fn retaining_marks_the_volumes() {
    let mut world = successor(DiskPolicy::Retain);
    assert!(!world.observe().csi.data_volumes["own"].meta.retained);
    delete(&mut world);
    assert!(world.observe().csi.data_volumes["own"].meta.retained);
}
