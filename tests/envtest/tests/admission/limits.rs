//! Every field of every CRD is bounded.

use serde_json::{Value, json};

use crate::admission::cluster::{
    Cluster, GUESTS, ROOT, assert_response, crd, guest, read_yaml, schema,
};

fn unbounded(path: &str, schema: &Value, found: &mut Vec<String>) {
    let has = |keyword: &str| schema.get(keyword).is_some();
    let is_bounded = if schema["type"] == "string" || has("x-kubernetes-int-or-string") {
        has("maxLength") || has("enum")
    } else if has("additionalProperties") {
        // Only a CEL rule can limit map keys.
        let rules = schema["x-kubernetes-validations"].to_string();
        let limits_keys = rules.contains("size(x) <=") || rules.contains("x in [");
        has("maxProperties") && (limits_keys || path.contains(".status."))
    } else {
        has("items") == has("maxItems") && !has("x-kubernetes-preserve-unknown-fields")
    };
    if !is_bounded {
        found.push(path.to_owned());
    }
    for (name, child) in schema["properties"].as_object().into_iter().flatten() {
        unbounded(&format!("{path}.{name}"), child, found);
    }
    if let Some(child) = schema.get("items").or(schema.get("additionalProperties")) {
        unbounded(&format!("{path}[]"), child, found);
    }
}

#[test]
fn every_string_list_and_map_has_a_limit() {
    let mut found = Vec::new();
    for file in std::fs::read_dir(format!("{ROOT}/config/crd")).unwrap() {
        let crd = read_yaml(file.unwrap().path());
        assert!(schema(&crd).is_object());
        unbounded(
            crd["spec"]["names"]["kind"].as_str().unwrap(),
            schema(&crd),
            &mut found,
        );
    }
    assert!(found.is_empty(), "{found:#?}");
}

#[tokio::test]
#[ignore = "needs tools"]
async fn largest_spec_leaves_room_for_status() {
    let cluster = Cluster::start(&[]).await;
    cluster.install(&crd().to_string()).await;
    let admin = cluster.admin();
    let node =
        |kib: usize| json!({ "files": [{ "path": "/a", "content": "a".repeat(kib << 10) }] });
    let spec = |kib| {
        let pool = json!({ "name": "a", "replicas": 1, "node": node(kib) });
        json!({ "node": node(340), "controlPlane": { "node": node(340) }, "workers": [pool] })
    };
    let refused = admin.send("POST", GUESTS, &guest("a", &spec(345))).await;
    assert_response(refused, "so that status fits", &json!("1,025 KiB"));
    let largest = guest("a", &spec(343));
    admin.send("POST", GUESTS, &largest).await.unwrap();
    let machine =
        |n| json!({ "name": format!("a-a-{n}"), "phase": "Ready", "host": "h".repeat(250) });
    let machines: Vec<_> = (0..1000).map(machine).collect();
    let status = json!({ "status": { "workers": [{ "name": "a", "machines": machines }] } });
    let path = format!("{GUESTS}/a/status");
    admin.send("PATCH", &path, &status).await.unwrap();
}

#[tokio::test]
#[ignore = "needs tools"]
async fn a_stored_guest_above_the_size_limit_can_return() {
    let cluster = Cluster::start(&[]).await;
    cluster.install(&crd().to_string()).await;
    let admin = cluster.admin();
    let node = json!({ "files": [{ "path": "/a", "content": "a".repeat(400 << 10) }] });
    let pool = json!({ "name": "a", "replicas": 1, "node": node });
    let s3 = json!({ "endpoint": "https://s3.example", "bucket": "my_backups", "credentialsSecret": "s3" });
    let restore = json!({ "id": 1, "machine": "b-cp-1" });
    for (name, field, value) in [("a", "paused", json!(true)), ("b", "restore", restore)] {
        let mut spec = json!({ "node": node, "controlPlane": { "node": node }, "workers": [pool], "backup": { "destination": { "s3": s3 }, "keySecret": "key" } });
        spec[field] = value;
        admin
            .send("POST", GUESTS, &guest(name, &spec))
            .await
            .unwrap();
    }
    let path = format!("{GUESTS}/a");
    let resume = json!({ "spec": { "paused": false } });
    admin.send("PATCH", &path, &resume).await.unwrap();
    let more = json!({ "spec": { "node": { "preKubeadmCommands": ["true"] } } });
    assert_response(
        admin.send("PATCH", &path, &more).await,
        "so that status fits",
        &more,
    );
}
