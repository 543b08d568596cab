//! Specs that cannot work are rejected, and stored ones stay manageable.

use serde_json::{Value, json};

use crate::admission::cluster::{
    Cluster, GUESTS, User, assert_response, cases, crd, eventually, guest,
};

fn specs() -> Vec<(&'static str, Value)> {
    let mut specs = cases(include_str!("specs.txt"));
    // These would exceed the CEL cost limit if a rule scanned them.
    let long = "a".repeat(700_000);
    for (expected, placement) in [
        ("Too long", json!({ "nodeSelector": { "a": long } })),
        ("label keys must", json!({ "nodeSelector": { &long: "a" } })),
        ("Too long", json!({ "tolerations": [{ "key": long }] })),
        (
            "Too many",
            json!({ "tolerations": vec![json!({ "key": "a".repeat(63) }); 10_000] }),
        ),
    ] {
        specs.push((
            expected,
            json!({ "controlPlane": { "placement": placement } }),
        ));
    }
    specs
}

fn remove_validation(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for keyword in [
                "x-kubernetes-validations",
                "pattern",
                "maxLength",
                "maxItems",
                "maxProperties",
            ] {
                fields.remove(keyword);
            }
            fields.values_mut().for_each(remove_validation);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_validation),
        _ => {}
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn rejects_new_specs_and_keeps_stored_ones_manageable() {
    let cluster = Cluster::start(&[]).await;
    let (admin, specs, mut lenient) = (cluster.admin(), specs(), crd());
    remove_validation(&mut lenient);
    cluster.install(&lenient.to_string()).await;
    for (index, (_, spec)) in specs.iter().enumerate() {
        let stored = guest(&format!("stored-{index}"), spec);
        assert_response(admin.send("POST", GUESTS, &stored).await, "ok", spec);
    }
    cluster.install_chart("admission.enabled=true").await;
    eventually(specs[0].0, async || {
        admin.dry_run(GUESTS, &guest("new", &specs[0].1)).await
    })
    .await;

    // The first guest has 28 workers in a podCIDR for 11.
    for (expected, edit) in cases(
        "
podCIDR is too small | pool: {replicas: 29}
ok | pool: {replicas: 20}
podCIDR is too small | pool: {replicas: 21}
tenant is immutable | tenant: other
Duplicate | node: {files: [{path: /a, content: a}, {path: /a, content: b}]}",
    ) {
        assert_response(admin.edit("stored-0", &edit).await, expected, &edit);
    }
    let pools: Vec<_> = (0..9)
        .map(|n| json!({ "name": format!("p{n}"), "replicas": 0 }))
        .collect();
    let large = json!({ "node": { "files": [{ "path": "/a", "content": "a".repeat(500_000) }] }, "workers": pools });
    assert_response(
        admin.edit("stored-0", &large).await,
        "use configMapKeyRef",
        &large,
    );
    for (index, (expected, spec)) in specs.iter().enumerate() {
        assert_response(
            admin.dry_run(GUESTS, &guest("new", spec)).await,
            expected,
            spec,
        );
        manage(&admin, &format!("{GUESTS}/stored-{index}"), spec).await;
    }
}

/// Reconciles, pauses, corrects and deletes a stored guest.
async fn manage(user: &User, path: &str, spec: &Value) {
    let correction = json!({
        "workers": null, "node": null, "rolloutAfter": null,
        "image": { "registry": null, "pvc": { "name": "image" } },
        "controlPlane": {
            "apiServer": null, "etcd": null, "scheduler": null, "placement": null,
            "endpoint": { "host": null, "annotations": null },
        },
    });
    for (method, suffix, body) in [
        (
            "PATCH",
            "",
            json!({ "metadata": { "finalizers": ["guestcluster.dev/cleanup"] } }),
        ),
        (
            "PATCH",
            "/status",
            json!({ "status": { "initialised": true } }),
        ),
        ("PATCH", "", json!({ "spec": { "paused": true } })),
        ("PATCH", "?dryRun=All", json!({ "spec": correction })),
        ("DELETE", "", json!({})),
        ("PATCH", "", json!({ "metadata": { "finalizers": null } })),
    ] {
        assert_response(
            user.send(method, &format!("{path}{suffix}"), &body).await,
            "ok",
            spec,
        );
    }
    assert_response(user.send("GET", path, &json!({})).await, "not found", spec);
}
