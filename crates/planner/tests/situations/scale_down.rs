//! Which machine a scale-down removes.

use guestcluster_planner::Plan;
use guestcluster_testkit::cluster;

use super::{prod, settled};

fn removed(plan: Plan) -> Vec<String> {
    plan.departures.unwrap_or_default().into_keys().collect()
}

#[test]
fn removes_marked_then_cordoned_then_unready_workers() {
    let mut world = settled(cluster("prod").workers("w", 4).build());
    world.edit(|cluster| cluster.spec.workers[0].replicas = 3);
    world.node_mut("prod-w-2").unwrap().ready = false;
    assert_eq!(removed(world.dry_run().0), ["prod-w-2"]);
    world.node_mut("prod-w-3").unwrap().unschedulable = true;
    assert_eq!(removed(world.dry_run().0), ["prod-w-3"]);

    let mut observed = world.observe();
    observed.vms.get_mut("prod-w-1").unwrap().delete_first = true;
    assert_eq!(removed(world.dry_run_with(&observed).0), ["prod-w-1"]);
    world.node_mut("prod-w-4").unwrap().delete_first = true;
    assert_eq!(removed(world.dry_run().0), ["prod-w-4"]);
}

#[test]
fn removes_marked_member_unless_another_is_unready() {
    let mut world = settled(prod().build());
    world.edit(|cluster| cluster.spec.control_plane.replicas = 1);
    world.node_mut("prod-cp-3").unwrap().delete_first = true;
    assert_eq!(removed(world.dry_run().0), ["prod-cp-3"]);
    world.node_mut("prod-cp-2").unwrap().ready = false;
    assert_eq!(removed(world.dry_run().0), ["prod-cp-2"]);
}

#[test]
fn rollout_starts_with_cordoned_worker() {
    let mut world = settled(cluster("prod").workers("w", 2).build());
    world.node_mut("prod-w-2").unwrap().unschedulable = true;
    world.edit(|cluster| {
        cluster.spec.workers[0].machine.cpu = 2;
        cluster.spec.workers[0].rollout.max_unavailable = 1;
    });
    assert_eq!(removed(world.dry_run().0), ["prod-w-2"]);
}
