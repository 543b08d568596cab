//! Regression tests for bugs found by simulation.

mod endpoint;
mod members;
mod pools;
mod take_back;

use guestcluster_api::labels::Role;
use guestcluster_api::restore::RestorePhase;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::Probe;
use guestcluster_simulator::build::{ClusterBuilder, cluster, guest_infra};
use guestcluster_simulator::model::RECONCILE;
use guestcluster_simulator::pairs;
use guestcluster_simulator::world::{ReconcileFault, RestoreKind, Step, Transition, World};

const MAX_TICKS: u32 = 2400;

fn prod() -> ClusterBuilder {
    cluster("prod").control_plane(3).workers("general", 1)
}

fn settled(cluster: ClusterBuilder) -> World {
    let mut world = World::new(11, cluster.build());
    settle(&mut world);
    world
}

fn settle(world: &mut World) {
    assert!(
        world.run_until_settled(MAX_TICKS),
        "{:#?}\n{}",
        world.status(),
        world.log()
    );
    assert!(
        world.violations().is_empty(),
        "{:#?}\n{}",
        world.violations(),
        world.log()
    );
}

fn run_until(world: &mut World, done: impl Fn(&World) -> bool) {
    assert!(
        world.run_until(MAX_TICKS, |world, _| done(world)),
        "{}",
        world.log()
    );
}

#[test]
fn joined_machine_survives_user_data_deletion() {
    let mut world = settled(prod());
    let before = world.object_names();
    world.delete_secret("prod-cp-3-user-data");
    for _ in 0..30 {
        world.advance(1);
        world.reconcile(ReconcileFault::None);
    }
    let lost = |name: &String| name != "Secret prod-cp-3-user-data";
    assert_eq!(
        world.object_names(),
        before.into_iter().filter(lost).collect::<Vec<_>>()
    );
    assert!(
        world.is_ready() && world.violations().is_empty(),
        "{}",
        world.log()
    );
}

/// A guest without a control plane cannot be probed, so its VMs are recreated without a probe.
#[test]
fn recreates_all_deleted_vms_on_their_disks() {
    let mut world = settled(prod());
    let machines = world.running();
    world.step(Step::DisconnectGuest);
    for _ in 0..5 {
        world.reconcile(ReconcileFault::None);
    }
    for machine in &machines {
        world.delete_vm(machine);
    }
    for _ in 0..60 {
        world.advance(1);
        world.reconcile(ReconcileFault::None);
    }
    assert_eq!(world.running(), machines, "{}", world.log());
    world.step(Step::ReconnectGuest);
    settle(&mut world);
}

#[test]
fn brief_host_outage_replaces_no_machine() {
    let mut world = settled(prod());
    let before = world.object_names();
    for host in 0..4 {
        world.step(Step::KillHost(host));
    }
    for _ in 0..50 {
        world.reconcile(ReconcileFault::None);
        world.advance(1);
    }
    let is_not_vmi = |name: &String| !name.starts_with("VirtualMachineInstance");
    let kept = |names: Vec<String>| names.into_iter().filter(is_not_vmi).collect::<Vec<_>>();
    assert_eq!(kept(world.object_names()), kept(before));
    world.heal_hosts();
    settle(&mut world);
}

#[test]
fn reverted_edit_boots_no_machine_from_its_disk() {
    let mut world = settled(prod().control_plane(1));
    world.step(Step::BreakBootstrap(true));
    run_until(&mut world, |world| world.log().contains("prod-cp-2-root"));
    world.step(Step::BreakBootstrap(false));
    settle(&mut world);
    let log = world.log();
    assert!(!log.contains("prod-cp-2 powers on"), "{log}");
}

#[test]
fn deletion_reports_nothing_as_not_yet_created() {
    let mut world = settled(prod());
    world.delete_cluster();
    world.delete_secret("prod-kubeconfig");
    run_until(&mut world, |world| {
        let status = world.cluster().and_then(|cluster| cluster.status.as_ref());
        for condition in status.iter().flat_map(|status| &status.conditions) {
            assert!(!condition.message.contains("created yet"), "{condition:?}");
        }
        world.cluster().is_none()
    });
}

#[test]
fn does_not_migrate_a_machine_that_has_just_restarted() {
    let mut world = settled(prod().migratable());
    world.step(Step::Rebalance(0));
    let migrated = |plan: &guestcluster_planner::model::action::Plan| {
        let mut actions = plan.actions.iter();
        actions.find_map(|action| action.needs_same_vmi().map(str::to_owned))
    };
    let machine = (0..MAX_TICKS).find_map(|_| {
        world.advance(1);
        migrated(&world.reconcile(ReconcileFault::Crash(0))).or_else(|| {
            world.reconcile(ReconcileFault::None);
            None
        })
    });
    world.power_cycle(machine.as_ref().unwrap());
    let stale = world.reconcile(ReconcileFault::StaleCache);
    assert_eq!(migrated(&stale), machine);
    assert!(world.observe().migrations.is_empty(), "{}", world.log());
    settle(&mut world);
}
