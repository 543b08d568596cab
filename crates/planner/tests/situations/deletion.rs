//! Cluster deletion.

mod protection;

use super::{assert_plan, prod, settled, until_planned};
use guestcluster_planner::model::action::Action;
use guestcluster_simulator::world::{ReconcileFault, Step, World};

fn deleted(mut world: World) -> World {
    world.step(Step::DisconnectGuest);
    world.delete_cluster();
    world
}

#[test]
fn deletes_machines_first() {
    let mut world = deleted(settled(prod().build()));
    assert_plan!("deleting", world);
    world.reconcile(ReconcileFault::None);
    world.advance(1);
    assert_plan!("deleting_and_waiting", world);
    until_planned(
        &mut world,
        |action| matches!(action, Action::Delete { object, .. } if object.name == "prod-ca"),
    );
    assert_plan!("deleting_remaining_objects", world);
    until_planned(&mut world, |action| {
        matches!(action, Action::RemoveFinalizer)
    });
    assert_plan!("deleted", world);
}

#[test]
fn keeps_protected_cluster() {
    assert_plan!(
        "deleting_protected",
        deleted(settled(prod().protected().build()))
    );
}

#[test]
fn retains_disks() {
    let mut world = deleted(settled(prod().retaining_disks().build()));
    until_planned(&mut world, |action| {
        matches!(action, Action::RetainDisk { .. })
    });
    assert_plan!("deleting_and_retaining_disks", world);
}

#[test]
fn keeps_shared_image() {
    let mut world = settled(prod().build());
    world.share_image(true);
    let mut world = deleted(world);
    until_planned(&mut world, |action| {
        matches!(action, Action::RemoveFinalizer)
    });
    assert_plan!("deleted_while_the_image_is_shared", world);
}
