//! Readiness while the guest API is unreachable.

use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_cluster_api::serve::plan;
use guestcluster_planner::model::observed::Probe;
use k8s_openapi::jiff::SignedDuration;

use super::evictions::start_unchecked_worker;
use super::kinds;
use super::world::World;

fn make_unreachable(world: &mut World) {
    world.observed.guest = Probe::Unreachable("timeout".to_owned());
}

/// Only the guest shows whether the Node is still cordoned.
#[test]
fn restarted_machine_waits_for_guest() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.remove_vmi("c-w-1");
    world.step();
    world.start("c-w-1", "host-9");
    make_unreachable(&mut world);
    let requeue = plan(&world.observed, world.now).requeue_at.unwrap();
    assert!(requeue <= world.now + SignedDuration::from_secs(10));
    world.step();
    assert!(!world.status("c-w-1").ready);
    world.observed.guest = Probe::NotProbed;
    world.step();
    assert!(world.status("c-w-1").ready);
}

#[test]
fn unchecked_machine_is_ready_when_running() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    make_unreachable(&mut world);
    start_unchecked_worker(&mut world);
    assert_eq!(kinds(&world.step()), ["SetProviderId"]);
    world.step();
    assert!(world.status("c-w-1").ready);
}
