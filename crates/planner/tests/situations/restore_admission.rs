//! A restore's patch meets the dry run with which the operator validates a merged spec.

#![cfg(test)]

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::restore::RestorePhase;
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::Step::{AddClass, CancelRestore, Inject, Restore};
use guestcluster_simulator::world::{Fault, RestoreKind, World};
use rstest::rstest;

use super::operations::{MACHINES, after, play};
use super::spec::assert_has;

fn after_failed_patch() -> World {
    after(&[
        AddClass,
        Inject(Fault::BackupUnreadable, true),
        Restore(RestoreKind::Shrinking),
    ])
}

fn failure(world: &World) -> String {
    assert_eq!(world.requested_restore(), Some(RestorePhase::Failed));
    world.status().restore.unwrap().message.unwrap()
}

#[test]
fn restore_waits_for_the_dry_run_and_can_be_cancelled() {
    let mut world = after(&[
        AddClass,
        Inject(Fault::DryRunFails, true),
        Restore(RestoreKind::Shrinking),
    ]);
    assert_eq!(world.restore_phase(), None);
    let recover = Inject(Fault::DryRunFails, false);

    let mut cancelled = world.clone();
    play(&mut cancelled, &[CancelRestore, CancelRestore, recover]);
    assert_eq!(cancelled.restore_phase(), Some(RestorePhase::Cancelled));
    assert_eq!(cancelled.running(), MACHINES);

    play(&mut world, &[recover]);
    assert_eq!(world.restore_phase(), Some(RestorePhase::Completed));
    assert_eq!(world.running().len(), 2);
}

#[test]
fn rejected_patch_to_another_minor_names_its_cause() {
    let mut world = after(&[AddClass, Inject(Fault::MergedSpecInvalid, true)]);
    world.request_restore(None);
    world.edit(|cluster| {
        let revert = r#"{"spec": {"version": "v1.36.3"}}"#;
        cluster.spec.restore.as_mut().unwrap().revert_patch = Some(revert.to_owned());
        cluster.spec.version = "v1.35.0".to_owned();
    });
    settle(&mut world);
    assert_has(&failure(&world), "the merged spec is invalid");
    assert_eq!(world.running(), MACHINES);
}

#[test]
fn retry_with_a_rejected_patch_does_not_use_the_earlier_one() {
    let mut world = after_failed_patch();
    world.set(Fault::BackupUnreadable, false);
    world.set(Fault::MergedSpecInvalid, true);
    world.edit(|cluster| {
        cluster.spec.restore.as_mut().unwrap().id += 1;
        cluster.spec.workers[0].replicas = 2;
    });
    settle(&mut world);
    assert_has(&failure(&world), "the merged spec is invalid");
    assert_eq!(world.running(), MACHINES);
}

#[rstest]
fn reverted_patch_does_not_return_with_the_next_restore(
    #[values(Fault::DryRunFails, Fault::MergedSpecInvalid)] fault: Fault,
) {
    let mut world = after_failed_patch();
    play(&mut world, &[Inject(fault, true), CancelRestore]);
    play(&mut world, &[Restore(RestoreKind::Plain)]);
    assert_has(&failure(&world), "the backup is unreadable");
    assert_eq!(world.running(), MACHINES);
    assert!(world.is_true(ConditionType::Accepted));
}
