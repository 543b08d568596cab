//! Reconciles while every request to the infrastructure takes 10 s. The clock is paused.

use guestcluster_runtime::queue::Limits;

use super::*;
use crate::controllers::guest_cluster::node_files::check_user_data;

const LATENCY: Duration = Duration::from_secs(10);

/// Returns a context with the operator's own timeouts.
fn slow_context(
    leader: Leader,
    respond: impl Fn(&Method) -> (StatusCode, Value) + Clone + Send + 'static,
) -> (Controller, Requests) {
    let (fast, requests) = client(respond);
    let service = tower::service_fn(move |request: Request<Body>| {
        let fast = fast.clone();
        async move {
            tokio::time::sleep(LATENCY).await;
            fast.send(request).await
        }
    });
    let client = Client::new(service, "default");
    let writer = Writer::new("test", API_TIMEOUT);
    let context = Controller {
        status_writer: writer.clone(),
        secrets: SecretReader::new(client.clone(), writer.clone()),
        writer,
        ..context(&client, leader)
    };
    (context, requests)
}

#[tokio::test(start_paused = true)]
async fn status_and_events_land() {
    let mut cluster = cluster();
    cluster.spec.paused = true;
    let stored = json!(cluster);
    let (context, requests) =
        slow_context(Leader::Alone, move |_| (StatusCode::OK, stored.clone()));
    let (key, mut state) = (NamespacedName::new("n", "a"), ClusterState::default());
    cluster.metadata.resource_version = Some("1".to_owned());
    let resumed = json!({ "conditions": [{
        "type": "Paused", "status": "False", "reason": "NotPaused", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }]});
    cluster.status = serde_json::from_value(resumed).unwrap();
    Box::pin(context.plan_and_execute(&key, &ResolvedGuest::new(cluster), &mut state))
        .await
        .unwrap();
    assert!(state.status_written.is_some());
    assert_eq!(methods(&requests), [Method::PATCH, Method::POST]);
}

#[tokio::test(start_paused = true)]
async fn action_may_take_several_requests() {
    let (context, requests) = slow_context(Leader::Alone, existing("ours"));
    let (done, _, outcome) = execute(&context, vec![create()]).await;
    assert_eq!((done, outcome.unwrap()), (vec!["Create"], false));
    assert_eq!(methods(&requests), [Method::POST, Method::GET]);
}

#[tokio::test(start_paused = true)]
async fn long_plan_leaves_time_for_status() {
    let (context, _) = slow_context(Leader::Alone, existing("ours"));
    let execution = execute(&context, vec![create(); 100]);
    let limit = Limits::default().reconcile / 2;
    let (done, _, outcome) = tokio::time::timeout(limit, Box::pin(execution))
        .await
        .unwrap();
    assert!(!done.is_empty() && outcome.is_ok());
}

#[tokio::test(start_paused = true)]
async fn action_ends_with_the_lease() {
    let until = monotonic() + LATENCY * 19 / 10;
    let (_sender, receiver) = watch::channel(Leadership::Leading { until });
    let (context, requests) = slow_context(Leader::Elected(receiver), existing("ours"));
    let (done, _, outcome) = execute(&context, vec![create()]).await;
    assert!(done.is_empty() && matches!(outcome, Err(Error::NotLeading)));
    assert_eq!(methods(&requests), [Method::POST]);
}

#[tokio::test(start_paused = true)]
async fn node_files_leave_time_for_status() {
    let file =
        |n| json!({ "path": format!("/etc/{n}"), "configMapKeyRef": { "name": "a", "key": "k" } });
    let mut cluster = json!(cluster());
    cluster["spec"]["node"] = json!({ "files": (0..8).map(file).collect::<Value>() });
    cluster["spec"]["workers"] = (0..8)
        .map(|n| json!({ "name": format!("p{n}"), "replicas": 1 }))
        .collect();
    let cluster = serde_json::from_value(cluster).unwrap();
    let desired = Desired::parse(&cluster, &Settings::default()).unwrap();
    let map = json!({ "metadata": { "labels": { labels::NODE_FILES: "true" } }, "data": {} });
    let mut complete = map.clone();
    complete["data"]["k"] = json!("text");
    for (map, errors) in [(complete, 0), (map, 9)] {
        let (context, _) = slow_context(Leader::Alone, move |_| (StatusCode::OK, map.clone()));
        let mut state = ClusterState::default();
        let check = Box::pin(check_user_data(context.infra(), &desired, &mut state));
        let found = tokio::time::timeout(LATENCY * 3, check).await.unwrap();
        assert_eq!(found.len(), errors);
    }
}
