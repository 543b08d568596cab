//! The APIService of a built-in add-on.

use super::*;

const API: &str = "/apis/apiregistration.k8s.io/v1/apiservices/v1.example.org";
const SERVER: &str = "/apis/apps/v1/namespaces/default/deployments/server";

fn api_service(service: &str) -> Value {
    json!({
        "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": { "name": "v1.example.org" },
        "spec": {
            "group": "example.org", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
            "service": { "namespace": "default", "name": service },
        },
    })
}

pub(super) async fn waits_for_its_server_and_yields(fixture: &Fixture) {
    let pod = json!({ "metadata": { "labels": { "a": "b" } }, "spec": { "containers": [{ "name": "a", "image": "a" }] } });
    let server = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": "server", "namespace": "default" },
        "spec": { "selector": { "matchLabels": { "a": "b" } }, "template": pod },
    });
    let own = Addon {
        name: "builtin.api".to_owned(),
        source: Source::BuiltIn(format!("{server}{}", api_service("own"))),
        prune: None,
    };
    let served_by = async || Some(fixture.get(API).await?["spec"]["service"]["name"].clone());
    fixture.sync(&[&own], "0 of 1 Pods").await;
    assert_eq!(served_by().await, None);

    let counts = json!({ "observedGeneration": 1, "replicas": 1, "updatedReplicas": 1, "readyReplicas": 1, "availableReplicas": 1 });
    fixture
        .send(
            "PATCH",
            &format!("{SERVER}/status"),
            json!({ "status": counts }),
        )
        .await;
    fixture.sync(&[&own], "").await;
    assert_eq!(served_by().await, Some(json!("own")));

    let listed = fixture
        .addon("theirs", &api_service("listed").to_string())
        .await;
    fixture.sync(&[&own, &listed], "").await;
    assert_eq!(served_by().await, Some(json!("listed")));
    fixture.sync(&[&own], "").await;
    fixture.sync(&[&own], "").await;
    assert_eq!(served_by().await, Some(json!("own")));

    fixture.send("PATCH", API, api_service("by-hand")).await;
    fixture.sync(&[&own], "").await;
    fixture.sync(&[], "").await;
    assert_eq!(served_by().await, Some(json!("by-hand")));
    fixture.send("DELETE", API, json!({})).await;
}
