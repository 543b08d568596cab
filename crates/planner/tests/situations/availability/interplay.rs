//! The budget meets other edits, PodDisruptionBudgets and hosts without room.

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_planner::model::observed::Probe;
use guestcluster_simulator::pairs;
use guestcluster_simulator::world::{Fault, ReconcileFault, Step, World};
use k8s_openapi::jiff::SignedDuration;

use super::{draining, guest, on_first_host, removals, watch};

/// No Pod terminates, because no time passes.
fn begin_drains(world: &mut World) -> usize {
    for _ in 0..6 {
        world.reconcile(ReconcileFault::None);
    }
    draining(&world.observe()).len()
}

#[test]
fn eviction_of_a_marked_worker_removes_no_other() {
    let mut world = guest(&[3]);
    world.bind("prod-general-3", "host-2");
    world.node_mut("prod-general-3").unwrap().delete_first = true;
    world.edit(|cluster| cluster.spec.workers[0].rollout.max_unavailable = 2);
    world.step(Step::RemoveWorker);
    world.step(Step::Drain(1));
    watch(&mut world);
    assert_eq!(world.running()[1..], ["prod-general-1", "prod-general-2"]);
}

#[test]
fn handover_outlasts_a_further_shrink() {
    let mut world = guest(&[3, 0]);
    world.set(Fault::ZoneFull, true);
    world.edit(|cluster| {
        cluster.spec.workers[0].replicas = 1;
        cluster.spec.workers[1].replicas = 2;
    });
    assert_eq!(begin_drains(&mut world), 0);
    world.edit(|cluster| drop(cluster.spec.workers.remove(0)));
    assert_eq!(watch(&mut world), (2, 1));
}

#[test]
fn handover_keeps_no_adopted_machine_on_a_forced_host() {
    let mut world = guest(&[1]);
    world.step(Step::RenamePool(true));
    world.start_maintenance("host-1", CapacityPolicy::Ignore);
    let mut observed = world.observe();
    observed.vms.get_mut("prod-general-1").unwrap().meta.adopted = true;
    assert_eq!(removals(&world, &observed), [""; 0]);
    observed.infra.forced.insert("host-1".to_owned());
    assert_eq!(removals(&world, &observed), ["prod-general-1"]);
}

#[test]
fn parallel_drains_leave_a_worker_for_their_pods() {
    let mut world = guest(&[2]);
    world.step(Step::ReplaceWorkers(0, 2));
    assert_eq!(begin_drains(&mut world), 1);
}

#[test]
fn drains_that_block_each_other_yield_to_the_oldest() {
    let mut world = guest(&[3]);
    world.step(Step::ReplaceWorkers(0, 2));
    assert_eq!(begin_drains(&mut world), 2);
    let earlier = world.now() - SignedDuration::from_secs(1);
    world.node_mut("prod-general-2").unwrap().drained_since = Some(earlier);
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        for pod in guest.pods.values_mut().flatten() {
            (pod.deleting, pod.refused) = (false, Some("the disruption budget".to_owned()));
        }
    }
    assert_eq!(removals(&world, &observed).len(), 2);
    world.skip(SignedDuration::from_mins(10));
    assert_eq!(removals(&world, &observed), ["prod-general-2"]);
}

#[test]
fn workers_without_room_hold_a_host_only_once() {
    let mut world = guest(&[4]);
    world.set(Fault::ZoneFull, true);
    world.step(Step::Drain(0));
    assert_eq!(watch(&mut world).0, 3);
    world.skip(SignedDuration::from_mins(6));
    watch(&mut world);
    assert_eq!(on_first_host(&world), 0, "{}", world.log());
}

/// The simulator checks `maxSurge` at each new machine.
#[test]
fn pool_that_was_autoscaled_does_not_surge() {
    let mut world = pairs::guest(1, false);
    for step in [Step::Autoscale(1), Step::Autoscaling(false)] {
        world.step(step);
        pairs::settle(&mut world);
    }
    world.step(Step::ReplaceWorkers(0, 1));
    watch(&mut world);
    assert_eq!(world.running()[1..], ["prod-elastic-3", "prod-general-2"]);
}
