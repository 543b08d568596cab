//! Bridged machines, on networks that keep their addresses and on those that only claim to.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::spec::Binding;
use guestcluster_planner::model::action::Action;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{Fault, Step, World};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use rstest::rstest;

use super::{MACHINE, drain, host_of, is_migrating, is_stop, run, settle, vmi_uid};

fn settled(control_plane: i32, is_declared: bool) -> World {
    let guest = cluster("prod")
        .control_plane(control_plane)
        .workers("general", 1)
        .migratable();
    let mut world = World::new(
        5,
        guest
            .with(|spec| spec.network.machine.binding = Binding::Bridge)
            .build(),
    );
    world.set(Fault::KeptAddressesDeclared, is_declared);
    settle(&mut world);
    world
}

fn reason(world: &World) -> String {
    let mut conditions = world.dry_run().1.conditions.into_iter();
    conditions
        .find(|c| c.type_ == "LiveMigratable")
        .unwrap()
        .reason
}

fn drain_migrates(world: &mut World) -> bool {
    let host = host_of(world, MACHINE);
    drain(world, |world| {
        is_migrating(world) || host_of(world, MACHINE) != host
    });
    is_migrating(world)
}

#[rstest]
fn migrates_only_what_was_made_and_still_runs_under_the_declaration(
    #[values(false, true)] before: bool,
    #[values(false, true)] now: bool,
) {
    let mut world = settled(3, before);
    let vms = world.observe().vms;
    world.set(Fault::KeptAddressesDeclared, now);
    settle(&mut world);
    assert_eq!(world.observe().vms, vms);
    assert_eq!(reason(&world) == "Migratable", before && now);
    assert_eq!(drain_migrates(&mut world), before && now);
    settle(&mut world);
    assert_eq!(world.status().address_change, None);
}

#[rstest]
fn restarts_a_machine_with_another_address_and_stops_migrating(#[values(1, 3)] control_plane: i32) {
    let mut world = settled(control_plane, true);
    let uid = vmi_uid(&world, MACHINE);
    world.set(Fault::AddressesChange, true);
    world.migrate(MACHINE);
    let actions = run(&mut world, |world| {
        world
            .observe()
            .vmis
            .get(MACHINE)
            .is_some_and(|vmi| vmi.meta.uid != uid)
    });
    assert_eq!(actions.iter().filter(|action| is_stop(action)).count(), 1);
    settle(&mut world);
    world.step(Step::LoseStatus);
    settle(&mut world);
    assert_eq!(reason(&world), "AddressNotKept");
    assert!(!drain_migrates(&mut world));
    settle(&mut world);

    world.step(Step::EndMaintenance(0));
    let now = Time(world.now());
    world.edit(|cluster| cluster.spec.rollout_after = Some(now));
    settle(&mut world);
    assert_eq!(reason(&world), "Migratable");
}

#[test]
fn cancels_a_migration_to_another_address() {
    let mut world = settled(3, true);
    assert!(drain_migrates(&mut world));
    for is_kept in [true, false] {
        let mut observed = world.observe();
        let moving = observed
            .migrations
            .values()
            .find_map(|migration| migration.meta.machine.as_ref());
        let pods = observed
            .vmis
            .get_mut(moving.unwrap())
            .unwrap()
            .pod_addresses
            .as_mut()
            .unwrap();
        pods.target = if is_kept {
            pods.current.clone()
        } else {
            Some("10.77.9.9".to_owned())
        };
        let (plan, status) = world.dry_run_with(&observed);
        let cancels = plan
            .actions
            .iter()
            .any(|action| matches!(action, Action::RuleOutMigration { .. }));
        assert_eq!([cancels, status.address_change.is_some()], [!is_kept; 2]);
        assert!(!plan.actions.iter().any(is_stop));
    }
}
