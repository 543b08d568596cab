//! Pools that are scaled while their machines are created.

use super::*;

#[test]
fn surplus_machine_does_not_boot_without_surge() {
    let mut world = settled(cluster("prod").workers("general", 0));
    world.step(Step::ReplaceWorkers(0, 1));
    world.step(Step::DisconnectGuest);
    world.run_until(60, |_, _| false);
    world.step(Step::AddWorker);
    run_until(&mut world, |world| {
        world.log().contains("prod-general-1-root")
    });
    world.step(Step::RemoveWorker);
    world.step(Step::ReconnectGuest);
    settle(&mut world);
    assert!(!world.log().contains("VirtualMachine prod-general-1"));
}

#[test]
fn new_machine_boots_if_a_scale_down_takes_the_cordoned_one() {
    let mut world = settled(cluster("prod").workers("general", 1));
    world.edit(|cluster| {
        let rollout = &mut cluster.spec.workers[0].rollout;
        (rollout.max_surge, rollout.max_unavailable) = (0, 1);
    });
    world.step(Step::DisconnectGuest);
    world.run_until(60, |_, _| false);
    world.step(Step::AddWorker);
    run_until(&mut world, |world| {
        world.log().contains("prod-general-2-root")
    });
    world.node_mut("prod-general-1").unwrap().unschedulable = true;
    world.step(Step::RemoveWorker);
    world.step(Step::ReconnectGuest);
    run_until(&mut world, |world| {
        world.log().contains("prod-general-1: Surplus")
    });
    let actions = world.dry_run().0.actions;
    let boots = |action: &Action| matches!(action, Action::WriteUserData(_));
    assert!(actions.iter().any(boots), "{actions:#?}");
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-1", "prod-general-2"]);
}

#[test]
fn surplus_machine_that_has_not_joined_never_runs_beside_the_new_one() {
    let mut world = settled(cluster("prod").workers("general", 0));
    world.step(Step::ReplaceWorkers(0, 1));
    world.step(Step::DisconnectGuest);
    world.run_until(60, |_, _| false);
    world.edit(|cluster| cluster.spec.workers[0].replicas = 2);
    run_until(&mut world, |world| {
        world.log().contains("prod-general-2-root")
    });
    world.step(Step::ReconnectGuest);
    // The first machine has user-data, or also a VM, when the pool shrinks.
    for done in 1..=2 {
        let mut begun = world.clone();
        begun.reconcile(ReconcileFault::Crash(done));
        let observed = begun.observe();
        assert!(observed.secrets.contains_key("prod-general-1-user-data"));
        assert_eq!(observed.vms.contains_key("prod-general-1"), done == 2);
        begun.step(Step::RemoveWorker);
        run_until(&mut begun, |world| {
            assert!(world.running().len() <= 2, "{}", world.log());
            world.is_ready()
        });
    }
    world.step(Step::RemoveWorker);
    settle(&mut world);
    let log = world.log();
    assert!(log.contains("prod-general-1: Surplus"), "{log}");
    assert!(!log.contains("prod-general-1 powers on"), "{log}");
    assert_eq!(world.running(), ["prod-cp-1", "prod-general-2"]);
}

#[test]
fn recreated_pool_does_not_reuse_names() {
    let mut world = settled(cluster("prod").workers("general", 0));
    world.edit(|cluster| cluster.spec.workers[0].replicas = 2);
    let recorded_two = |world: &World| world.status().workers[0].last_ordinal == 2;
    run_until(&mut world, recorded_two);
    let pool = world
        .cluster()
        .map_or_default(|cluster| cluster.spec.workers.clone());
    world.edit(|cluster| cluster.spec.workers.clear());
    world.reconcile(ReconcileFault::None);
    world.edit(|cluster| cluster.spec.workers = pool);
    settle(&mut world);
    assert_eq!(
        world.running(),
        ["prod-cp-1", "prod-general-3", "prod-general-4"]
    );
}

/// An old name was reused when more machines were missing than had last been recorded.
#[test]
fn scale_up_does_not_reuse_failed_names() {
    let mut world = settled(cluster("prod").workers("general", 0));
    world.edit(|cluster| cluster.spec.workers[0].replicas = 2);
    run_until(&mut world, |world| {
        world.log().contains("prod-general-2 reaches Started")
    });
    world.power_cycle("prod-general-1");
    world.power_cycle("prod-general-2");
    world.advance(5);
    world.edit(|cluster| cluster.spec.workers[0].replicas = 4);
    settle(&mut world);
}

#[test]
fn name_of_an_outdated_disk_is_not_reused_after_a_take_back() {
    let mut world = settled(prod());
    world.step(Step::AddWorker);
    run_until(&mut world, |world| world.log().contains("general-2-root"));
    world.step(Step::Upgrade(4));
    run_until(&mut world, |world| {
        world
            .log()
            .contains("Delete DataVolume prod-general-2-root")
    });
    world.step(Step::LoseStatus);
    world.advance(30);
    settle(&mut world);
}
