//! Replacing and restarting one machine.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod drains;

use std::collections::BTreeMap;

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::requests::Request::{self, Replace, Restart};
use guestcluster_planner::model::action::Action;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{ReconcileFault, RestoreKind, Step, World};
use rstest::rstest;

use super::{MAX_TICKS, settled, until, until_planned};

const WORKER: &str = "prod-general-2";

fn guest() -> World {
    settled(
        cluster("prod")
            .control_plane(3)
            .workers("general", 2)
            .migratable()
            .build(),
    )
}

pub(super) fn vmis(world: &World) -> BTreeMap<String, String> {
    let all = world.observe().vmis.into_iter();
    all.map(|(name, vmi)| (name, vmi.meta.uid)).collect()
}

/// Runs until the operator rests, and returns the machines that no longer have their VMI of `before`.
#[track_caller]
pub(super) fn stopped(world: &mut World, before: &BTreeMap<String, String>) -> Vec<String> {
    let rests = world.run_until(MAX_TICKS, |world, plan| {
        world.is_ready()
            && !world.is_true(ConditionType::Reconciling)
            && plan.actions.is_empty()
            && world.observe().vmis.values().all(|vmi| !vmi.meta.deleting)
    });
    assert!(rests, "{}\n{:?}", world.log(), world.status().conditions);
    assert_eq!(world.violations(), [""; 0], "{}", world.log());
    let after = vmis(world);
    let changed = before
        .keys()
        .filter(|name| before.get(*name) != after.get(*name));
    changed.cloned().collect()
}

#[track_caller]
pub(super) fn assert_says(world: &World, text: &str) {
    let conditions = world.dry_run().1.conditions;
    assert!(
        conditions.iter().any(|c| c.message.contains(text)),
        "{conditions:?}"
    );
}

fn until_drained(world: &mut World, machine: &str) {
    until_planned(
        world,
        |action| matches!(action, Action::Evict { node, .. } if node == machine),
    );
}

#[rstest]
fn drains_only_that_machine_and_acts_once(
    #[values(Replace, Restart)] request: Request,
    #[values("prod-cp-1", WORKER)] machine: &str,
) {
    let mut world = guest();
    world.step(Step::Backup);
    let before = vmis(&world);
    world.request(request, machine, true);
    until_drained(&mut world, machine);
    assert_says(&world, &format!("{machine} (requested)"));
    assert_eq!(stopped(&mut world, &before), [machine]);
    assert_eq!(world.has_node(machine), request == Restart);
    assert_eq!((world.running().len(), world.usable_workers()), (5, 2));

    let before = vmis(&world);
    world.orphan_and_take_back();
    assert_eq!(stopped(&mut world, &before), [""; 0]);
    // The simulator reports a restart that nothing asked for.
    world.step(Step::Restore(RestoreKind::Plain));
    until(&mut world, |world| world.completed_restores() == 1);
    stopped(&mut world, &before);
    // The restore itself replaces a worker that joined after the backup.
    let after = vmis(&world);
    for name in ["prod-general-1", WORKER] {
        assert_eq!(before.get(name), after.get(name), "{name}");
    }
}

#[rstest]
fn cancelling_keeps_the_machine(
    #[values(Replace, Restart)] request: Request,
    #[values("prod-cp-2", WORKER)] machine: &str,
) {
    let mut world = guest();
    let before = vmis(&world);
    world.request(request, machine, true);
    until_drained(&mut world, machine);
    world.request(request, machine, false);
    stopped(&mut world, &before);
    assert_eq!(vmis(&world), before);
    assert!(!world.node_mut(machine).unwrap().unschedulable);
}

#[rstest]
fn no_other_machine_goes_in_place_of_the_requested_one(#[values(false, true)] is_unmanaged: bool) {
    let mut world = guest();
    world.request(Replace, WORKER, true);
    until_drained(&mut world, WORKER);
    if !is_unmanaged {
        // The workers' rollout waits for the control plane, which makes its surge a surplus.
        world.set_strategy(WORKER, "Halted");
        world.edit(|guest| guest.spec.control_plane.certificate_validity_period = "4000h".into());
    }
    let mut observed = world.observe();
    observed.vms.get_mut(WORKER).unwrap().unmanaged = is_unmanaged;
    let removals = world.dry_run_with(&observed).0.removals.unwrap();
    assert_eq!(removals.keys().collect::<Vec<_>>(), ["prod-general-3"]);
}

#[rstest]
fn cancelling_during_an_eviction_removes_no_other_machine(
    #[values(WORKER, "prod-general-3")] evicted: &str,
) {
    let mut world = guest();
    world.request(Replace, WORKER, true);
    until_drained(&mut world, WORKER);
    world.request(Replace, WORKER, false);
    let parallel = serde_json::json!({ "maxUnavailable": 2 });
    world.edit(|guest| guest.spec.workers[0].rollout = serde_json::from_value(parallel).unwrap());
    let mut observed = world.observe();
    guestcluster_simulator::build::evict(&mut observed, evicted);
    let removals = world.dry_run_with(&observed).0.removals.unwrap();
    assert!(
        removals.keys().all(|name| name == "prod-general-3"),
        "{removals:?}"
    );
}

#[test]
fn restarts_take_turns_and_can_be_repeated() {
    let mut world = guest();
    for _ in 0..2 {
        let before = vmis(&world);
        for machine in before.keys() {
            world.request(Restart, machine, true);
        }
        until(&mut world, |world| {
            assert!(world.usable_workers() > 0 && world.endpoint_serves());
            vmis(world).iter().all(|(name, uid)| before[name] != *uid)
        });
        assert_eq!(stopped(&mut world, &before).len(), 5);
    }
}

#[rstest]
#[case::budget("prod-general-1", WORKER, "too few usable workers")]
#[case::quorum("prod-cp-1", "prod-cp-2", "a ready control plane")]
fn restart_waits_while_another_is_down(
    #[case] down: &str,
    #[case] machine: &str,
    #[case] cause: &str,
) {
    let mut world = guest();
    let before = vmis(&world);
    world.set_strategy(down, "Halted");
    world.request(Restart, machine, true);
    world.run_until(30, |_, _| false);
    let blockers = world.dry_run().0.blockers;
    assert!(
        blockers
            .iter()
            .any(|blocker| blocker.message.contains(cause)),
        "{blockers:?}"
    );
    assert_eq!(vmis(&world)[machine], before[machine]);
    world.set_strategy(down, "Always");
    assert_eq!(stopped(&mut world, &before), [down, machine]);
}

#[test]
fn restart_shows_until_the_worker_is_back() {
    let mut world = guest();
    let before = vmis(&world);
    world.request(Restart, WORKER, true);
    until(&mut world, |world| {
        !world.is_true(ConditionType::Reconciling)
    });
    assert_ne!(vmis(&world)[WORKER], before[WORKER]);
    assert_eq!(world.usable_workers(), 2);
}

#[test]
fn restart_needs_a_host_to_return_to() {
    let mut world = guest();
    for host in world.observe().infra.hosts {
        world.start_maintenance(&host.name, CapacityPolicy::Enforce);
    }
    world.request(Restart, WORKER, true);
    assert_says(&world, "its host is cordoned");
}

#[test]
fn replacement_leaves_the_free_host_to_an_evicted_member() {
    let mut world = settled(cluster("prod").control_plane(3).build());
    let before = vmis(&world);
    let host = world.observe().vmis["prod-cp-2"].host.clone().unwrap();
    world.start_maintenance(&host, CapacityPolicy::Enforce);
    world.request(Replace, "prod-cp-1", true);
    assert_says(&world, "waiting for prod-cp-2 to move");
    assert_eq!(stopped(&mut world, &before), ["prod-cp-1", "prod-cp-2"]);
}

#[test]
fn request_of_another_guest_does_nothing() {
    let mut world = guest();
    world.set_annotation(
        &format!("{}{WORKER}", Replace.prefix()),
        Some("earlier".to_owned()),
    );
    assert!(world.is_idle());
}

#[rstest]
fn needs_no_permission_of_the_class(#[values(Replace, Restart)] request: Request) {
    let mut world = guest();
    let before = vmis(&world);
    world.step(Step::AddClass);
    world.reconcile(ReconcileFault::None);
    world.request(request, WORKER, true);
    assert_eq!(stopped(&mut world, &before), [WORKER]);
}
