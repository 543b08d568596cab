//! Deleting a guest follows the reclaim policies of its volumes and snapshots.

use guestcluster_planner::model::volumes::ReclaimPolicy::{self, Delete, Retain};
use guestcluster_simulator::world::{Fault, Step};

use super::*;

const OTHER: &str = "prod-pv-2";

fn with_two_volumes() -> World {
    let mut world = with_attached_volume();
    world.set_csi_volume(OTHER, None);
    world
}

/// Deletes the guest, and returns the volumes that are left.
fn delete(world: &mut World) -> Vec<String> {
    world.delete_cluster();
    until(world, |world| world.cluster().is_none());
    assert_eq!(world.violations(), [""; 0]);
    let volumes = world.observe().csi.data_volumes;
    assert!(volumes.values().all(|volume| volume.meta.retained));
    volumes.into_keys().collect()
}

fn set_and_record(world: &mut World, policy: Option<ReclaimPolicy>) {
    world.set_reclaim_policy(VOLUME, policy);
    settle(world);
}

fn settle(world: &mut World) {
    assert!(world.run_until_settled(MAX_TICKS));
}

fn disconnect(world: &mut World) {
    world.set(Fault::GuestUnreachable, true);
}

fn hibernate(world: &mut World) {
    world.step(Step::Hibernate(true));
    until(world, |world| world.running().is_empty());
}

#[rstest]
#[case::at_once(|_: &mut World| ())]
#[case::hibernated(hibernate)]
#[case::unreachable(|world: &mut World| {
    settle(world);
    disconnect(world);
})]
#[case::taken_back(|world: &mut World| {
    settle(world);
    disconnect(world);
    world.orphan_and_take_back();
})]
#[case::restored_by_velero(|world: &mut World| {
    settle(world);
    disconnect(world);
    world.restore_namespace();
})]
#[case::without_its_pv(|world: &mut World| {
    settle(world);
    set_and_record(world, None);
})]
fn keeps_a_volume_whose_policy_is_retain(#[case] before_deletion: fn(&mut World)) {
    let mut world = with_two_volumes();
    world.set_reclaim_policy(VOLUME, Some(Retain));
    before_deletion(&mut world);
    assert_eq!(delete(&mut world), [VOLUME]);
}

#[test]
fn policy_can_be_changed_back() {
    let mut world = with_two_volumes();
    set_and_record(&mut world, Some(Retain));
    assert_eq!(world.observe().csi.recorded_policies[VOLUME], Retain);
    set_and_record(&mut world, Some(Delete));
    assert!(world.is_idle());
    disconnect(&mut world);
    assert_eq!(delete(&mut world), [""; 0]);
}

#[rstest]
#[case::never_read(Some(Delete), true, &[VOLUME])]
#[case::read_at_deletion(Some(Delete), false, &[])]
#[case::without_a_pv(None, false, &[])]
fn unknown_policy_keeps_the_volume(
    #[case] policy: Option<ReclaimPolicy>,
    #[case] is_unreachable: bool,
    #[case] left: &[&str],
) {
    let mut world = with_two_volumes();
    world.set_reclaim_policy(VOLUME, policy);
    world.forget_reclaim_policy(VOLUME);
    world.set(Fault::GuestUnreachable, is_unreachable);
    assert_eq!(delete(&mut world), left);
}

#[test]
fn new_volume_waits_for_its_pv() {
    let mut world = with_two_volumes();
    world.forget_reclaim_policy(VOLUME);
    set_and_record(&mut world, None);
    disconnect(&mut world);
    assert_eq!(delete(&mut world), [VOLUME]);
}

#[test]
fn machines_run_until_the_policies_are_recorded() {
    let mut world = with_two_volumes();
    world.set_reclaim_policy(VOLUME, Some(Retain));
    world.delete_cluster();
    let planned = actions(&world, &world.observe());
    assert!(planned.contains(&format!("Annotate DataVolume {VOLUME}")));
    assert!(!planned.concat().contains("VirtualMachine"), "{planned:?}");
}

#[test]
fn keeps_a_snapshot_whose_policy_is_retain() {
    let mut world = with_snapshot(false);
    let name = format!("snap.{VOLUME}");
    world.set_reclaim_policy(&name, Some(Retain));
    assert_eq!(delete(&mut world), [""; 0]);
    assert!(world.observe().csi.snapshots.unwrap()[&name].meta.retained);
}
