//! Errors of other components in the provider's conditions.

use guestcluster_cluster_api::serve::observed::Schema;
use serde_json::json;

use super::world::{World, read};

#[test]
fn rejected_guest_write_is_reported_until_it_succeeds() {
    for schema in [Schema::V1Beta1, Schema::V1Beta2] {
        let mut world = World::settled(schema, 1, 1);
        world.observed.rejections = [("SetDrain c-w-1".to_owned(), "denied".to_owned())].into();
        world.evict("c-w-1");
        assert!((0..3).any(|_| super::kinds(&world.step()) == ["SetDrain"]));
        assert_eq!(world.message("c-w-1", "WritesAccepted"), "denied");
        world.step();
        assert_eq!(world.reason("c-w-1", "WritesAccepted"), "");
    }
}

#[test]
fn quotes_rejected_launcher_pod_and_pvc() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.remove_vmi("c-w-1");
    let failed = |type_, message| json!({ "type": type_, "status": "False", "message": message });
    let conditions = [
        failed("Ready", "no Pod yet"),
        failed("Synchronized", "Pod denied"),
    ];
    world.machine("c-w-1").vm.as_mut().unwrap().status = read(json!({ "conditions": conditions }));
    world.step();
    assert!(
        world
            .message("c-w-1", "VMProvisioned")
            .ends_with("Pod denied")
    );

    let status = json!({ "conditions": [failed("Running", ""), failed("Bound", "PVC denied")] });
    world.machine("c-w-1").data_volumes =
        read(json!([{ "metadata": {}, "spec": {}, "status": status }]));
    world.step();
    assert!(
        world
            .message("c-w-1", "VMProvisioned")
            .ends_with("PVC denied")
    );
}
