//! The workers' availability budget. The simulator puts all workers on one host.

#![cfg(test)]

mod converged;
mod interplay;

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_capacity::Quantity;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::fleet::maintenance::{EvictionStatus, eviction_status};
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::{GuestPod, Observed, Probe};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{Fault, ReconcileFault, Step, World};
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

use super::{MAX_TICKS, settled, until};

/// Returns a guest with pools of these sizes, whose control plane has a host of its own.
fn guest(sizes: &[i32]) -> World {
    let pools = ["general", "other"].into_iter().zip(sizes);
    let guest = pools.fold(cluster("prod"), |guest, (name, size)| {
        guest.workers(name, *size)
    });
    let mut world = settled(guest.build());
    world.bind("prod-cp-1", "host-4");
    world
}

/// Runs for five minutes. Returns the fewest usable workers, and the most drains at once.
fn watch(world: &mut World) -> (usize, usize) {
    let (mut usable, mut drains) = (usize::MAX, 0);
    for _ in 0..150 {
        world.advance(1);
        // The operator reconciles again as soon as it has acted.
        for _ in 0..8 {
            let plan = world.reconcile(ReconcileFault::None);
            usable = usable.min(world.usable_workers());
            drains = drains.max(draining(&world.observe()).len());
            if plan.actions.is_empty() {
                break;
            }
        }
    }
    assert_eq!(world.violations(), [""; 0], "{}", world.log());
    (usable, drains)
}

fn draining(observed: &Observed) -> Vec<&String> {
    let cordoned = observed
        .guest
        .known()
        .into_iter()
        .flat_map(|guest| guest.pods.keys());
    let stays = |name: &&String| observed.vms.get(*name).is_some_and(|vm| !vm.meta.deleting);
    cordoned.filter(stays).collect()
}

fn on_first_host(world: &World) -> usize {
    let vmis = world.observe().vmis.into_values();
    vmis.filter(|vmi| vmi.host.as_deref() == Some("host-1"))
        .count()
}

fn removals(world: &World, observed: &Observed) -> Vec<String> {
    let (plan, _) = world.dry_run_with(observed);
    plan.removals.unwrap().into_keys().collect()
}

#[rstest]
#[case::one_pool(&[2], 0, (1, 1))]
#[case::two_pools(&[1, 1], 0, (1, 1))]
#[case::larger_budget(&[5], 2, (3, 2))]
fn host_drain_waits_for_restarted_workers(
    #[case] sizes: &[i32],
    #[case] max_unavailable: i32,
    #[case] expected: (usize, usize),
    #[values(Step::Drain(0), Step::StartMaintenance(0, 0))] drain: Step,
) {
    let mut world = guest(sizes);
    world.edit(|cluster| cluster.spec.workers[0].rollout.max_unavailable = max_unavailable);
    world.step(drain);
    assert_eq!(watch(&mut world), expected, "{}", world.log());
    assert_eq!(on_first_host(&world), 0);
}

#[test]
fn eviction_waits_for_worker_whose_removal_is_cancelled() {
    let mut world = guest(&[1, 2]);
    world.step(Step::RemoveWorker);
    world.reconcile(ReconcileFault::None);
    assert_eq!(removals(&world, &world.observe()), ["prod-general-1"]);
    world.step(Step::StartMaintenance(0, 2));
    world.power_cycle("prod-general-1");
    world.step(Step::AddWorker);
    world.advance(1);
    assert_eq!(watch(&mut world).0, 2, "{}", world.log());
}

/// A clock that is behind hides the report, but cannot keep the worker out of service.
#[test]
fn restarted_worker_is_ready_once_its_new_kubelet_has_reported() {
    let (mut world, name) = (guest(&[1]), "prod-general-1");
    world.advance(5);
    world.power_cycle(name);
    until(&mut world, |world| {
        world
            .observe()
            .vmis
            .get(name)
            .is_some_and(|vmi| vmi.phase == "Running")
    });
    assert!(world.node_mut(name).unwrap().ready);
    assert_eq!(world.status().workers[0].ready, 0);
    assert!(recorded(&world.status()).all(|m| m.unhealthy_since.is_none()));

    let mut unreported = world.clone();
    unreported.skip(SignedDuration::from_mins(2));
    assert_eq!(unreported.dry_run().1.workers[0].ready, 1);

    until(&mut world, |world| world.usable_workers() == 1);
    // The guest is probed every five seconds meanwhile.
    assert!(world.run_until(3, |world, _| world.status().workers[0].ready == 1));
}

#[test]
fn worker_whose_report_is_not_seen_yet_waits_for_the_budget() {
    let mut world = guest(&[2]);
    world.advance(5);
    for name in ["prod-general-1", "prod-general-2"] {
        world.power_cycle(name);
    }
    until(&mut world, |world| {
        let observed = world.observe();
        let running = observed.vmis.values().filter(|vmi| vmi.phase == "Running");
        running.count() == observed.vms.len()
    });
    assert_eq!(world.status().workers[0].ready, 0);
    let host = world.observe().vmis["prod-general-1"].host.clone().unwrap();
    world.start_maintenance(&host, CapacityPolicy::Ignore);
    let actions = world.dry_run().0.actions;
    let drains = |action: &Action| action.id().starts_with("SetDrain guest Node prod-general");
    assert!(!actions.iter().any(drains), "{actions:?}");
}

/// The first worker has moved, and never becomes ready again.
fn held_host() -> World {
    let mut world = guest(&[2]);
    world.start_maintenance("host-1", CapacityPolicy::Enforce);
    until(&mut world, |world| on_first_host(world) == 1);
    world.break_node("prod-general-1");
    world.reconcile(ReconcileFault::None);
    world
}

#[test]
fn worker_that_keeps_restarting_holds_a_host_for_ten_minutes() {
    let mut world = held_host();
    let status = eviction_status(&world.status(), "prod-general-2");
    let deadline = world.now() + SignedDuration::from_mins(10);
    assert!(
        matches!(&status, EvictionStatus::Waiting(cause) if cause.contains("prod-general-1") && cause.contains("until 20")),
        "{status:?}"
    );
    while on_first_host(&world) == 1 {
        assert!(world.now() < deadline + SignedDuration::from_mins(1));
        world.power_cycle("prod-general-1");
        world.run_until(10, |_, _| false);
        // A plan that ends early does not restart the clock.
        world.step(Step::Pause(true));
        world.reconcile(ReconcileFault::None);
        world.step(Step::Pause(false));
    }
    assert!(world.now() >= deadline, "{}", world.log());
    assert!(recorded(&world.status()).all(|m| m.eviction_held_since.is_none()));
}

#[rstest]
#[case::forced(|world: &mut World| world.infra_mut().forced.extend(["host-1".to_owned()]))]
#[case::stopped_worker(|world: &mut World| world.set_strategy("prod-general-1", "Halted"))]
#[case::capacity_is_ignored(|world: &mut World| {
    world.set(Fault::ZoneFull, true);
    world.start_maintenance("host-1", CapacityPolicy::Ignore);
})]
fn host_does_not_wait_for_the_budget(#[case] event: fn(&mut World)) {
    let mut world = held_host();
    event(&mut world);
    assert!(
        world.run_until(30, |world, _| on_first_host(world) == 0),
        "{}",
        world.log()
    );
}

#[rstest]
fn renamed_pool_keeps_its_workers_until_new_ones_are_ready(#[values(1, 3)] size: u8) {
    let mut world = guest(&[size.into()]);
    world.step(Step::RenamePool(true));
    assert_eq!(watch(&mut world), (size.into(), 1));
    assert!(world.running().iter().all(|name| !name.contains("general")));
}

#[test]
fn replicas_move_between_pools_without_a_gap() {
    let mut world = guest(&[2, 0]);
    world.edit(|cluster| {
        cluster.spec.workers[0].replicas = 0;
        cluster.spec.workers[1].replicas = 2;
    });
    assert_eq!(watch(&mut world), (2, 1));
    assert_eq!(
        world.running(),
        ["prod-cp-1", "prod-other-1", "prod-other-2"]
    );
}

#[rstest]
fn pool_that_cannot_start_replaces_no_worker(
    #[values(0, 1)] max_unavailable: i32,
    #[values(Step::LoseStatus, Step::PowerCycle(1))] event: Step,
) {
    let mut world = guest(&[1]);
    world.set(Fault::ZoneFull, true);
    world.step(Step::RenamePool(true));
    world.edit(|cluster| {
        cluster.spec.workers[0].machine.memory = "2Ti".into();
        cluster.spec.workers[0].rollout.max_unavailable = max_unavailable;
    });
    assert_eq!(watch(&mut world), (1, 0));
    let mut conditions = world.status().conditions.into_iter();
    let message = conditions
        .find(|c| c.type_ == "Reconciling")
        .unwrap()
        .message;
    assert!(message.contains("waiting for pool renamed"), "{message}");

    world.step(event);
    watch(&mut world);
    assert!(!world.was_removed("prod-general-1-root"), "{}", world.log());
}

fn with_full_hosts(world: &World) -> Observed {
    let mut observed = world.observe();
    for host in &mut observed.infra.hosts {
        let used = host.allocatable["memory"] - observed.infra.usage.free(host).of("memory");
        host.allocatable
            .insert("memory".into(), used + Quantity::units(1));
    }
    observed
}

#[test]
fn shutdown_on_full_hosts_cancels_no_other_drain() {
    let mut world = guest(&[3]);
    world.step(Step::ReplaceWorkers(0, 2));
    for drained in [None, Some("prod-general-1")] {
        if let Some(name) = drained {
            // The drain of an unready Node is skipped.
            world.node_mut(name).unwrap().ready = false;
        }
        for _ in 0..5 {
            world.reconcile(ReconcileFault::None);
        }
    }
    let observed = with_full_hosts(&world);
    assert!(observed.disks.contains_key("prod-general-4-root"));
    assert_eq!(
        removals(&world, &observed),
        ["prod-general-1", "prod-general-2"]
    );
}

#[test]
fn max_unavailable_makes_room_for_a_renamed_pool() {
    let mut world = guest(&[1]);
    let observed = with_full_hosts(&world);
    world.step(Step::RenamePool(true));
    assert_eq!(removals(&world, &observed), [""; 0]);
    world.edit(|cluster| cluster.spec.workers[0].rollout.max_unavailable = 1);
    assert_eq!(removals(&world, &observed), ["prod-general-1"]);
}

#[test]
fn edit_that_only_shrinks_waits_for_no_other_pool() {
    let mut world = guest(&[1, 0]);
    world.set(Fault::ZoneFull, true);
    world.edit(|cluster| cluster.spec.workers[1].replicas = 1);
    world.run_until(10, |_, _| false);
    world.edit(|cluster| drop(cluster.spec.workers.remove(0)));
    assert_eq!(removals(&world, &world.observe()), ["prod-general-1"]);
    until(&mut world, |world| !world.has_node("prod-general-1"));
}

#[test]
fn without_surge_a_replacement_waits_for_the_shutdown() {
    let mut world = guest(&[1]);
    world.step(Step::ReplaceWorkers(0, 1));
    until(&mut world, |world| {
        world.observe().vms["prod-general-1"].meta.deleting
    });
    for _ in 0..5 {
        world.reconcile(ReconcileFault::None);
    }
    assert!(world.observe().disks.contains_key("prod-general-2-root"));
    assert!(!world.observe().vms.contains_key("prod-general-2"));
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
}

#[rstest]
#[case::default(&[3], (1, 0), (3, 1))]
#[case::default_pools_take_turns(&[2, 2], (1, 0), (4, 1))]
#[case::surge_only(&[6], (3, 0), (6, 1))]
#[case::delete_first(&[6], (0, 3), (3, 3))]
#[case::both(&[8], (2, 2), (6, 2))]
#[case::two_pools(&[3, 3], (0, 2), (2, 4))]
fn rollout_drains_up_to_max_unavailable(
    #[case] sizes: &[i32],
    #[case] limits: (u8, u8),
    #[case] expected: (usize, usize),
) {
    let mut world = guest(sizes);
    world.step(Step::ReplaceWorkers(limits.0, limits.1));
    assert_eq!(watch(&mut world), expected, "{}", world.log());
    assert!(world.is_up_to_date(), "{}", world.log());
    // No machine was created in vain.
    assert_eq!(
        world.status().workers[0].last_ordinal,
        2 * sizes[0].unsigned_abs()
    );
}

#[test]
fn parallel_scale_down_removes_only_the_surplus() {
    let mut world = guest(&[6]);
    world.edit(|cluster| {
        cluster.spec.workers[0].replicas = 2;
        cluster.spec.workers[0].rollout.max_unavailable = 3;
    });
    assert_eq!(watch(&mut world), (2, 3));
    assert_eq!(world.status().workers[0].last_ordinal, 6);
}

#[rstest]
#[case::just_begun(0, 1)]
#[case::blocked(30, 2)]
fn blocked_drain_holds_up_no_other_pool(#[case] seconds: i64, #[case] drains: usize) {
    let mut world = guest(&[1, 2]);
    world.step(Step::ReplaceWorkers(0, 1));
    world.run_until(MAX_TICKS, |_, plan| {
        plan.actions
            .iter()
            .any(|action| matches!(action, Action::SetDrain { .. }))
    });
    world.skip(SignedDuration::from_secs(seconds));
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        let pod = GuestPod {
            refused: Some("the disruption budget web".to_owned()),
            ..GuestPod::default()
        };
        guest.pods.insert("prod-general-1".to_owned(), vec![pod]);
    }
    assert_eq!(removals(&world, &observed).len(), drains);
}

#[test]
fn requested_restart_waits_for_a_down_worker_whose_removal_can_be_cancelled() {
    let mut world = guest(&[1, 2]);
    world.hang("prod-other-2");
    until(&mut world, |world| world.usable_workers() == 2);
    world.edit(|guest| guest.spec.workers[1].replicas = 1);
    let is_surplus = |world: &World| recorded(&world.status()).any(|m| m.leaving.is_some());
    for _ in 0..5 {
        if !is_surplus(&world) {
            world.reconcile(ReconcileFault::None);
        }
    }
    assert!(is_surplus(&world), "{}", world.log());
    world.edit(|guest| guest.spec.workers[1].replicas = 2);
    world.step(Step::Restart(guestcluster_api::labels::Role::Worker, true));
    world.reconcile(ReconcileFault::None);
    assert!(
        draining(&world.observe())
            .iter()
            .all(|name| !name.contains("general")),
        "{}",
        world.log()
    );
}

#[test]
fn lowering_the_surge_does_not_make_an_outdated_worker_surplus() {
    let mut world = guest(&[1]);
    world.edit(|guest| guest.spec.workers[0].machine.cpu += 1);
    world.step(Step::ReplaceWorkers(1, 1));
    let leaving = |world: &World| recorded(&world.status()).find_map(|m| m.leaving.clone());
    let is_surged = |world: &World| recorded(&world.status()).any(|m| m.name == "prod-general-2");
    for _ in 0..10 {
        if leaving(&world).is_none() || !is_surged(&world) {
            world.reconcile(ReconcileFault::None);
        }
    }
    assert!(is_surged(&world), "{}", world.log());
    world.edit(|guest| guest.spec.workers[0].rollout.max_surge = 0);
    for _ in 0..3 {
        world.reconcile(ReconcileFault::None);
        assert_eq!(
            leaving(&world).as_deref(),
            Some("Outdated"),
            "{}",
            world.log()
        );
    }
}
