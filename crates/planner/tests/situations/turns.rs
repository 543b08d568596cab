//! Machines that boot together and wait for their turn to join.

#![cfg(test)]

use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::Observed;
use guestcluster_simulator::world::{Fault, ReconcileFault, Step, World};
use k8s_openapi::jiff::Timestamp;

use super::{MAX_TICKS, cluster, prod, settled, until, until_planned, world};

const ALL: [&str; 4] = ["prod-cp-1", "prod-cp-2", "prod-cp-3", "prod-general-1"];

/// All machines run, but the operator cannot see that `kubeadm init` has finished.
fn waiting() -> World {
    let mut world = world(prod().build());
    world.set(Fault::GuestUnreachable, true);
    until(&mut world, |world| world.running() == ALL);
    world.run_until(20, |_, _| false);
    world
}

fn finish(world: &mut World, machines: &[&str]) {
    world.set(Fault::GuestUnreachable, false);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert!(world.violations().is_empty(), "{}", world.log());
    assert_eq!(world.running(), machines, "{}", world.log());
}

#[test]
fn waiting_shows_in_status_and_needs_no_token() {
    let mut world = waiting();
    let status = format!("{:?}", world.status());
    assert!(
        status.contains("prod-general-1 is booting (waiting for its turn to join)"),
        "{status}"
    );
    assert!(!world.log().contains("IssueToken") && !world.has_node("prod-general-1"));
    finish(&mut world, &ALL);
    assert_eq!(
        world.log().matches("IssueToken").count(),
        3,
        "{}",
        world.log()
    );
}

#[test]
fn a_long_wait_is_no_failure() {
    let mut world = waiting();
    world.edit(|cluster| cluster.spec.paused = true);
    world.run_until(1200, |_, _| false);
    world.edit(|cluster| cluster.spec.paused = false);
    finish(&mut world, &ALL);
}

#[test]
fn a_failed_first_machine_is_replaced_alone() {
    let mut world = world(prod().build());
    until(&mut world, |world| {
        world.running().contains(&ALL[0].to_owned())
    });
    world.step(Step::Freeze(0));
    until(&mut world, |world| {
        world.running().len() >= 3 && world.observe().vms.len() == 4
    });
    until(&mut world, |world| {
        !world.observe().vms.contains_key(ALL[0])
    });
    finish(
        &mut world,
        &["prod-cp-2", "prod-cp-3", "prod-cp-4", "prod-general-1"],
    );
    assert_eq!(world.status().control_plane.repairs, 1);
}

#[test]
fn outdated_machines_are_replaced_before_they_join() {
    let mut world = waiting();
    world.edit(|cluster| cluster.spec.workers[0].machine.cpu += 1);
    until(&mut world, |world| {
        world.running().contains(&"prod-general-2".to_owned())
    });
    finish(
        &mut world,
        &["prod-cp-1", "prod-cp-2", "prod-cp-3", "prod-general-2"],
    );
    assert!(!world.log().contains("prod-general-1 reaches Joining"));
    assert_eq!(world.status().workers[0].repairs, 0);
}

#[test]
fn surplus_machines_are_removed_before_they_join() {
    let mut world = waiting();
    world.edit(|cluster| {
        cluster.spec.control_plane.replicas = 1;
        cluster.spec.workers.clear();
    });
    until(&mut world, |world| world.running() == ["prod-cp-1"]);
    finish(&mut world, &["prod-cp-1"]);
}

#[test]
fn waiting_machines_give_way_to_the_first() {
    let world = waiting();
    let removes = |observed: &Observed| {
        let actions = world.dry_run_with(observed).0.actions;
        actions
            .iter()
            .any(|action| matches!(action, Action::RecordDeparture { .. }))
    };
    let mut observed = world.observe();
    assert!(!removes(&observed));
    let first = observed.vmis.get_mut(ALL[0]).unwrap();
    (first.host, first.unschedulable) = (None, Some("Insufficient memory".to_owned()));
    first.meta.created = Some(Timestamp::UNIX_EPOCH);
    assert!(removes(&observed));
}

#[test]
fn a_scale_up_starts_all_machines_at_once() {
    let mut world = settled(cluster("prod").build());
    world.edit(|cluster| cluster.spec.control_plane.replicas = 3);
    until_planned(&mut world, |action| {
        matches!(action, Action::WriteUserData(_))
    });
    let actions = world.reconcile(ReconcileFault::None).actions;
    let waits = actions.iter().filter_map(|action| match action {
        Action::WriteUserData(data) => Some(data.waits()),
        _ => None,
    });
    assert_eq!(waits.collect::<Vec<_>>(), [false, true]);
    finish(&mut world, &ALL[..3]);
}
