//! Deletion of extra resources.

use guestcluster_cluster_api::serve::observed::{ExtraKind, Schema, Target};
use guestcluster_cluster_api::serve::plan;
use guestcluster_planner::model::observed::Probe;

use super::kinds;
use super::world::World;

fn extra(kind: ExtraKind) -> (ExtraKind, Target) {
    let target = Target {
        namespace: "ns".to_owned(),
        name: "cloud-controller".to_owned(),
        uid: "u".to_owned(),
        resource_version: "1".to_owned(),
    };
    (kind, target)
}

/// Builds a terminating Cluster without machines.
fn deleting_cluster() -> World {
    let mut world = World::settled(Schema::V1Beta1, 0, 0);
    world.extras = ExtraKind::ALL.map(extra).into();
    world.delete_cluster();
    world
}

#[test]
fn deletes_extras_with_cluster() {
    let mut world = deleting_cluster();
    assert_eq!(kinds(&world.step()), ["DeleteService"]);
    assert_eq!(kinds(&world.step()), ["DeleteExtra"; 5]);
    assert_eq!(kinds(&world.step()), ["RemoveFinalizer"]);
}

#[test]
fn keeps_finalizer_while_extras_are_unknown() {
    let mut world = deleting_cluster();
    world.step();
    world.observed.extras = Probe::Unreachable("forbidden".to_owned());
    let plan = plan(&world.observed, world.now);
    assert_eq!(plan.actions, []);
    assert!(plan.requeue_at.is_some());
    let reported = serde_json::to_string(&plan.cluster).unwrap();
    assert!(reported.contains("forbidden"), "{reported}");
}
