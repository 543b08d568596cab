//! The default PriorityClass of control-plane VMs.

use guestcluster_cluster_api::serve::observed::{Infra, Schema};
use guestcluster_cluster_api::serve::virtual_machine;
use serde_json::{Value, json};

use super::world::World;

fn class(world: &World, name: &str) -> Value {
    let vm = virtual_machine::render(&world.observed, &world.observed.machines[name], "user-data");
    vm["spec"]["template"]["spec"]["priorityClassName"].clone()
}

#[test]
fn local_control_plane_gets_the_class_unless_its_template_has_one() {
    let mut world = World::settled(Schema::V1Beta1, 3, 1);
    assert_eq!(class(&world, "c-cp-1"), Value::Null);
    world.observed.has_priority_class = true;
    world
        .machine("c-cp-2")
        .object
        .spec
        .virtual_machine_template
        .spec["template"]["spec"]["priorityClassName"] = json!("gold");
    world.machine("c-cp-3").infra_cluster = Infra::Elsewhere("vms".to_owned());
    let classes = ["c-cp-1", "c-cp-2", "c-cp-3", "c-w-1"].map(|name| class(&world, name));
    assert_eq!(
        json!(classes),
        json!(["guestcluster-control-plane", "gold", null, null])
    );
}

#[test]
fn older_control_plane_is_only_reported() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.observed.has_priority_class = true;
    assert_eq!(world.step(), []);
    assert_eq!(world.reason("c-cp-1", "PriorityAssigned"), "Preemptible");
    assert_eq!(world.reason("c-w-1", "PriorityAssigned"), "");
    assert!(world.status("c-cp-1").ready);
}
