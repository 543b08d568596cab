//! Guests that are taken back in the middle of an operation.

use guestcluster_api::restore::RestorePhase;
use guestcluster_planner::model::action::Action;
use guestcluster_simulator::pairs;
use guestcluster_simulator::world::{ReconcileFault, RestoreKind, Step, World};

use super::{MAX_TICKS, prod, run_until, settle, settled};

#[rstest::rstest]
#[case::member(1)]
#[case::worker(3)]
fn does_not_take_a_used_disk_for_a_new_one(#[case] index: usize) {
    let mut world = settled(prod());
    world.step(Step::Freeze(index));
    let disk = |action: &Action| match action {
        Action::Delete { object, .. } => object.name.strip_suffix("-root").map(str::to_owned),
        _ => None,
    };
    let deletion = (0..MAX_TICKS).find_map(|_| {
        world.advance(1);
        let mut actions = world.dry_run().0.actions.into_iter().enumerate();
        let found = actions.find_map(|(index, action)| Some((index, disk(&action)?)));
        let fault = found.as_ref().map(|own| ReconcileFault::Rejected(own.0));
        world.reconcile(fault.unwrap_or(ReconcileFault::None));
        found
    });
    let machine = deletion.unwrap().1;
    let remains = |world: &World| {
        world
            .observe()
            .disks
            .contains_key(&format!("{machine}-root"))
    };
    assert!(remains(&world), "{}", world.log());
    world.step(Step::LoseStatus);
    settle(&mut world);
    assert!(!remains(&world), "{}", world.log());
    let (log, written) = (
        world.log(),
        format!("WriteUserData user-data of {machine} "),
    );
    assert_eq!(log.matches(&written).count(), 1, "{log}");
}

#[test]
fn does_not_promote_an_invalid_edit_while_the_guest_is_orphaned() {
    let mut world = pairs::guest(1, true);
    world.step(Step::Restore(RestoreKind::Plain));
    run_until(&mut world, |world| {
        world.requested_restore() == Some(RestorePhase::Stopping)
    });
    world.step(Step::BreakSpec(true));
    world.step(Step::Orphan);
    run_until(&mut world, |world| world.log().contains("created again"));
    world.step(Step::BreakSpec(false));
    // The restore holds the upgrade back, and with it the correction.
    world.step(Step::Upgrade(5));
    run_until(&mut world, |world| {
        world.requested_restore() == Some(RestorePhase::Completed)
    });
    settle(&mut world);
}
