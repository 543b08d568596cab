//! Evictions after a HostMaintenance's `forceAfterSeconds`.

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_cluster_api::serve::action::Action;
use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_planner::model::n_plus_one::Feasibility;
use guestcluster_planner::model::observed::{GuestPod, Probe};

use super::etcd_members;
use super::world::World;

fn force(world: &mut World, machine: &str) {
    let host = format!("host-of-{machine}");
    world.observed.forced.insert(host.clone());
    world
        .observed
        .draining_hosts
        .insert(host, (CapacityPolicy::Enforce, Feasibility::Fits));
}

/// Returns the machines that a few reconciles stop.
fn stopped(world: &mut World) -> Vec<String> {
    let name = |action| match action {
        Action::DeleteInstance(vmi) => Some(vmi.name),
        _ => None,
    };
    (0..5).flat_map(|_| world.step()).filter_map(name).collect()
}

fn pause(world: &mut World) {
    world.observed.cluster.as_mut().unwrap().spec.paused = true;
}

fn disconnect(world: &mut World) {
    world.observed.guest = Probe::Unreachable("timeout".to_owned());
}

#[test]
fn tenant_cannot_hold_forced_worker() {
    let budget = |world: &mut World| world.pods("c-w-1", vec![GuestPod::default()]);
    for hold in [pause, disconnect, budget] {
        let mut world = World::settled(Schema::V1Beta1, 1, 2);
        hold(&mut world);
        force(&mut world, "c-w-1");
        world.observed.forced.clear();
        assert_eq!(stopped(&mut world), [""; 0]);
        force(&mut world, "c-w-1");
        assert_eq!(stopped(&mut world), ["c-w-1"]);
    }
}

#[test]
fn forced_drains_stop_one_of_three_members() {
    let mut world = etcd_members::world(3);
    pause(&mut world);
    force(&mut world, "c-cp-1");
    force(&mut world, "c-cp-2");
    assert_eq!(stopped(&mut world), ["c-cp-1"]);
}

#[test]
fn forced_drain_keeps_member_that_etcd_may_need() {
    let mut unreachable = etcd_members::world(3);
    disconnect(&mut unreachable);
    let mut degraded = etcd_members::world(3);
    degraded.set_serving("c-cp-2", false);
    let on_pod_network = |members| World::settled(Schema::V1Beta1, members, 0);
    for mut world in [unreachable, degraded, on_pod_network(1), on_pod_network(3)] {
        force(&mut world, "c-cp-1");
        assert_eq!(stopped(&mut world), [""; 0]);
    }
}
