//! Validates the provider's statuses against CAPK's CRDs.

use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_cluster_api::serve::{capacity, plan};
use serde_json::{Value, json};

use super::fixture::World;
use super::server::Api;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs tools"]
async fn statuses_round_trip() {
    let api = Api::start("ns").await;
    let mut failures = Vec::new();
    for schema in [Schema::V1Beta1, Schema::V1Beta2] {
        api.install_capk(schema).await;
        if schema == Schema::V1Beta2 {
            forget_zones(&api).await;
        }
        for (scenario, world) in scenarios(schema) {
            for object in planned_objects(&world) {
                if let Err(reason) = round_trip(&api, &object).await {
                    failures.push(format!(
                        "{schema:?}, {scenario}, {}: {reason}",
                        object["kind"]
                    ));
                }
            }
        }
    }
    let template = template(&World::settled(Schema::V1Beta2, 0, 1));
    failures.extend(round_trip(&api, &template).await.err());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Builds a template with autoscaler capacity, which only the main branch's schema has.
fn template(world: &World) -> Value {
    let machine = &world.observed.machines["c-w-1"].object;
    let offered = capacity::of_machine(&machine.spec.virtual_machine_template.spec);
    assert!(!offered.is_empty(), "no capacity");
    let template = json!({
        "apiVersion": "infrastructure.cluster.x-k8s.io/v1alpha1", "kind": "KubevirtMachineTemplate",
        "metadata": { "name": "workers" }, "spec": { "template": { "spec": machine.spec } },
    });
    with_status(&template, &json!({ "capacity": offered }))
}

/// Mimics `ForgetZones`, without which status writes fail after the CRD change.
async fn forget_zones(api: &Api) {
    let settled = planned_objects(&World::settled(Schema::V1Beta2, 1, 0));
    let infra = &settled[0];
    let refused = round_trip(api, infra).await.unwrap_err();
    assert!(refused.contains("failureDomains"), "{refused}");
    let patch = json!({ "status": { "failureDomains": null } });
    api.patch_status(infra, &patch).await.unwrap();
}

/// Returns cluster states that produce different statuses.
fn scenarios(schema: Schema) -> Vec<(&'static str, World)> {
    let settled = || {
        let mut world = World::settled(schema, 1, 1);
        world.observed.zones = ["a", "b"].map(str::to_owned).into();
        world
    };
    let changed = |change: fn(&mut World)| {
        let mut world = settled();
        change(&mut world);
        world
    };
    let mut fresh = World::new(schema);
    fresh.add_machine("c-cp-1", true);
    vec![
        ("new", fresh),
        ("settled", settled()),
        (
            "paused",
            changed(|world| world.observed.cluster.as_mut().unwrap().spec.paused = true),
        ),
        (
            "failed",
            changed(|world| {
                let reason = (
                    "capk.cluster.x-k8s.io/vm-is-terminal".to_owned(),
                    "disk".to_owned(),
                );
                world.vm_labels("c-w-1").extend([reason]);
            }),
        ),
        ("evicted", changed(|world| world.evict("c-cp-1"))),
        ("off", changed(|world| world.remove_vmi("c-w-1"))),
        (
            "lost",
            changed(|world| {
                world.remove_vmi("c-w-1");
                world.remove_vm("c-w-1");
            }),
        ),
        (
            "deleting",
            changed(|world| {
                world.delete("c-w-1");
                world.delete_cluster();
            }),
        ),
    ]
}

/// Returns the objects with their planned statuses.
fn planned_objects(world: &World) -> Vec<Value> {
    let planned = plan(&world.observed, world.now);
    let mut objects = Vec::new();
    if let (Some(infra), Some(status)) = (&world.observed.infra, &planned.cluster) {
        objects.push(with_status(&json!(infra), &json!(status)));
    }
    for (name, status) in &planned.machines {
        objects.push(with_status(
            &json!(world.observed.machines[name].object),
            &json!(status),
        ));
    }
    assert!(
        !objects.is_empty() || world.observed.is_paused(),
        "no status planned"
    );
    objects
}

fn with_status(object: &Value, status: &Value) -> Value {
    json!({
        "apiVersion": object["apiVersion"], "kind": object["kind"],
        "metadata": { "name": object["metadata"]["name"], "namespace": "ns" },
        "spec": object["spec"], "status": status,
    })
}

/// Checks that the server stores the status unchanged.
async fn round_trip(api: &Api, object: &Value) -> Result<(), String> {
    let refused = |error: kube::Error| error.to_string();
    let mut spec = object.clone();
    spec.as_object_mut().unwrap().remove("status");
    api.apply(&spec, "").await.map_err(refused)?;
    let mut status = object.clone();
    status.as_object_mut().unwrap().remove("spec");
    let stored = api.apply(&status, "/status").await.map_err(refused)?;
    if stored["status"] == object["status"] {
        return Ok(());
    }
    Err(format!(
        "{} was stored as {}",
        object["status"], stored["status"]
    ))
}
