use super::*;

fn send(objects: &mut Objects, method: &str, path: &str, body: Value) -> Reply {
    let request = Request {
        body,
        content_type: "application/json-patch+json".to_owned(),
        ..Request::new(method, path)
    };
    objects.handle(&request)
}

fn pod(name: &str, node: &str) -> Value {
    json!({ "metadata": { "name": name }, "spec": { "nodeName": node } })
}

#[test]
fn create_and_delete_detect_conflicts() {
    let mut objects = Objects::default();
    let pods = "/api/v1/namespaces/n/pods";
    let created = send(&mut objects, "POST", pods, pod("a", "x"));
    assert_eq!(created.status(), Some(201));
    let again = send(&mut objects, "POST", pods, pod("a", "x"));
    assert_eq!(again.status(), Some(409));
    let other = json!({ "preconditions": { "uid": "other" } });
    let path = format!("{pods}/a");
    let conflict = send(&mut objects, "DELETE", &path, other);
    assert_eq!(conflict.status(), Some(409));
    let gone = send(&mut objects, "DELETE", &path, json!({}));
    assert_eq!(gone.status(), Some(200));
    assert_eq!(
        send(&mut objects, "GET", &path, Value::Null).status(),
        Some(404)
    );
}

#[test]
fn lists_across_namespaces_by_field() {
    let mut objects = Objects::default();
    for (namespace, name, node) in [("n", "a", "x"), ("m", "b", "y"), ("m", "c", "x")] {
        let path = format!("/api/v1/namespaces/{namespace}/pods");
        send(&mut objects, "POST", &path, pod(name, node));
    }
    let path = "/api/v1/pods?fieldSelector=spec.nodeName%3Dx%2Cstatus.phase%21%3DFailed";
    let reply = send(&mut objects, "GET", path, Value::Null);
    let items = &reply.body().unwrap()["items"];
    assert_eq!(items.as_array().map(Vec::len), Some(2), "{items}");
}

#[test]
fn failed_patch_test_returns_422() {
    let mut objects = Objects::default();
    objects.put("/api/v1/nodes/a", json!({ "metadata": { "name": "a" } }));
    let steps = json!([{ "op": "test", "path": "/metadata/uid", "value": "other" }]);
    let reply = send(&mut objects, "PATCH", "/api/v1/nodes/a", steps);
    assert_eq!(reply.status(), Some(422));
}

#[test]
fn patches_maps_and_lists() {
    let document = json!({ "a": { "x/y": 1 }, "l": [1, 2] });
    let ops = json!([
        { "op": "test", "path": "/a/x~1y", "value": 1 },
        { "op": "replace", "path": "/a/x~1y", "value": 2 },
        { "op": "add", "path": "/l/-", "value": 3 },
        { "op": "remove", "path": "/l/0" },
        { "op": "test", "path": "/absent", "value": null },
    ]);
    let changed = patched(document, &ops).unwrap();
    assert_eq!(changed, json!({ "a": { "x/y": 2 }, "l": [2, 3] }));
}

#[test]
fn failed_operation_fails_patch() {
    let document = json!({ "a": 1 });
    for op in [
        json!({ "op": "test", "path": "/a", "value": 2 }),
        json!({ "op": "remove", "path": "/b" }),
        json!({ "op": "add", "path": "/b/c", "value": 2 }),
    ] {
        assert!(patched(document.clone(), &json!([op])).is_none(), "{op}");
    }
}

#[test]
fn evicted_pod_stays_for_its_grace_period() {
    let (mut objects, mut slow) = (Objects::default(), pod("a", "x"));
    slow["spec"]["terminationGracePeriodSeconds"] = json!(3600);
    let key = "/api/v1/namespaces/n/pods/a";
    objects.put(key, slow);
    send(&mut objects, "POST", &format!("{key}/eviction"), json!({}));
    objects.end_terminations(now());
    assert!(objects.get(key).unwrap()["metadata"]["deletionTimestamp"].is_string());
    objects.end_terminations(now() + SignedDuration::from_secs(3601));
    assert_eq!(objects.get(key), None);
}
