//! What the provider says of its objects.

use guestcluster_bridge::serve::{Dialect, capacity, plan};
use serde_json::{Value, json};

use super::server::Api;
use super::world::World;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs tools"]
async fn every_status_is_kept_as_it_was_said() {
    let api = Api::start("ns").await;
    let mut wrong = Vec::new();
    for dialect in [Dialect::V1Beta1, Dialect::V1Beta2] {
        api.speak(dialect).await;
        if dialect == Dialect::V1Beta2 {
            forget_zones(&api).await;
        }
        for (scene, world) in scenes(dialect) {
            for object in said(&world) {
                if let Err(why) = is_kept(&api, &object).await {
                    wrong.push(format!("{dialect:?}, {scene}, {}: {why}", object["kind"]));
                }
            }
        }
    }
    let template = template(&World::settled(Dialect::V1Beta2, 0, 1));
    wrong.extend(is_kept(&api, &template).await.err());
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// A template with what an autoscaler is to know of it, for which the main branch alone has a place.
fn template(world: &World) -> Value {
    let machine = &world.seen.machines["c-w-1"].object;
    let offered = capacity::of_machine(&machine.spec.virtual_machine_template.spec);
    assert!(!offered.is_empty(), "it says nothing");
    let template = json!({
        "apiVersion": "infrastructure.cluster.x-k8s.io/v1alpha1", "kind": "KubevirtMachineTemplate",
        "metadata": { "name": "workers" }, "spec": { "template": { "spec": machine.spec } },
    });
    with(&template, &json!({ "capacity": offered }))
}

/// What `ForgetZones` does, without which no status is taken after the definitions were exchanged.
async fn forget_zones(api: &Api) {
    let settled = said(&World::settled(Dialect::V1Beta2, 1, 0));
    let infra = &settled[0];
    let refused = is_kept(api, infra).await.unwrap_err();
    assert!(refused.contains("failureDomains"), "{refused}");
    let patch = json!({ "status": { "failureDomains": null } });
    api.patch_status(infra, &patch).await.unwrap();
}

/// Moments in the life of a Cluster in which different things are said.
fn scenes(dialect: Dialect) -> Vec<(&'static str, World)> {
    let settled = || {
        let mut world = World::settled(dialect, 1, 1);
        world.seen.zones = ["a", "b"].map(str::to_owned).into();
        world
    };
    let changed = |change: fn(&mut World)| {
        let mut world = settled();
        change(&mut world);
        world
    };
    let mut young = World::new(dialect);
    young.add_machine("c-cp-1", true);
    vec![
        ("young", young),
        ("settled", settled()),
        (
            "paused",
            changed(|world| world.seen.cluster.as_mut().unwrap().spec.paused = true),
        ),
        (
            "given up",
            changed(|world| {
                let why = (
                    "capk.cluster.x-k8s.io/vm-is-terminal".to_owned(),
                    "disk".to_owned(),
                );
                world.labels_of_vm("c-w-1").extend([why]);
            }),
        ),
        ("evicted", changed(|world| world.must_leave("c-cp-1"))),
        ("off", changed(|world| world.instance_is_gone("c-w-1"))),
        (
            "lost",
            changed(|world| {
                world.instance_is_gone("c-w-1");
                world.vm_is_gone("c-w-1");
            }),
        ),
        (
            "going",
            changed(|world| {
                world.delete("c-w-1");
                world.delete_cluster();
            }),
        ),
    ]
}

/// The objects of a world with what is said of them in it.
fn said(world: &World) -> Vec<Value> {
    let said = plan(&world.seen, world.now);
    let mut objects = Vec::new();
    if let (Some(infra), Some(status)) = (&world.seen.infra, &said.cluster) {
        objects.push(with(&json!(infra), &json!(status)));
    }
    for (name, status) in &said.machines {
        objects.push(with(
            &json!(world.seen.machines[name].object),
            &json!(status),
        ));
    }
    assert!(
        !objects.is_empty() || world.seen.is_paused(),
        "nothing is said"
    );
    objects
}

/// An object as its user would write it, with this status.
fn with(object: &Value, status: &Value) -> Value {
    json!({
        "apiVersion": object["apiVersion"], "kind": object["kind"],
        "metadata": { "name": object["metadata"]["name"], "namespace": "ns" },
        "spec": object["spec"], "status": status,
    })
}

/// Whether the server takes a status and answers the same.
async fn is_kept(api: &Api, object: &Value) -> Result<(), String> {
    let refused = |error: kube::Error| error.to_string();
    let mut spec = object.clone();
    spec.as_object_mut().unwrap().remove("status");
    api.apply(&spec, "").await.map_err(refused)?;
    let mut status = object.clone();
    status.as_object_mut().unwrap().remove("spec");
    let answer = api.apply(&status, "/status").await.map_err(refused)?;
    if answer["status"] == object["status"] {
        return Ok(());
    }
    Err(format!(
        "{} was kept as {}",
        object["status"], answer["status"]
    ))
}
