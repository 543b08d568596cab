//! `clusterctl move`.

use guestcluster_cluster_api::capi;
use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_cluster_api::serve::plan;

use super::kinds;
use super::world::World;

#[test]
fn move_keeps_vms_and_service() {
    for schema in [Schema::V1Beta1, Schema::V1Beta2] {
        let mut world = World::settled(schema, 1, 1);
        // The paused Cluster's deletion is observed before that of its objects.
        world.observed.cluster = None;
        for name in ["c-cp-1", "c-w-1"] {
            world.observed.machines.get_mut(name).unwrap().owner = None;
            world.delete(name);
        }
        world.delete_cluster();
        let mut moved = world.observed.clone();
        let mark = || Some([(capi::MOVED.to_owned(), String::new())].into());
        for machine in moved.machines.values_mut() {
            machine.object.metadata.annotations = mark();
        }
        moved.infra.as_mut().unwrap().metadata.annotations = mark();
        assert_eq!(plan(&moved, world.now).actions, []);
        moved.machines.clear();
        assert_eq!(plan(&moved, world.now).actions, []);
        // The same objects, deleted by a user.
        assert_eq!(kinds(&world.step()), ["DeleteVm", "DeleteVm"]);
        world.observed.machines.clear();
        assert_eq!(kinds(&world.step()), ["DeleteService"]);
    }
}

/// A retried move copies the annotation from the first attempt.
#[test]
fn ignores_stale_move_annotation() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    machine.object.metadata.annotations = Some([(capi::MOVED.to_owned(), String::new())].into());
    world.delete("c-w-1");
    assert_eq!(kinds(&world.step()), ["DeleteVm"]);
}
