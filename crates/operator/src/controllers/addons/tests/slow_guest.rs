//! Syncs of the most objects, on a paused clock.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use guestcluster_planner::features::addons::manifest::{Usage, parse};
use guestcluster_runtime::clock::monotonic;
use kube::client::Body;

use super::*;

type Objects = Arc<Mutex<BTreeMap<String, Vec<u8>>>>;

/// A server that stores what is applied. Writes of ConfigMaps take `write`, and all else `read`.
fn server(objects: Objects, read: Duration, write: Duration) -> kube::Client {
    let maps = json!({ "name": "configmaps", "kind": "ConfigMap", "namespaced": true });
    let discovery = json!({ "resources": [maps] }).to_string().into_bytes();
    objects.lock().unwrap().insert("/api/v1".into(), discovery);
    let service = tower::service_fn(move |request: http::Request<Body>| {
        let objects = Arc::clone(&objects);
        async move {
            let path = request.uri().path().to_owned();
            let body = request.into_body().collect_bytes().await.unwrap();
            let is_hooked = !body.is_empty() && path.starts_with(MAPS);
            tokio::time::sleep(if is_hooked { write } else { read }).await;
            let mut objects = objects.lock().unwrap();
            if !body.is_empty() {
                objects.insert(path.clone(), body.into());
            }
            let found = objects.get(&path).cloned();
            let response = http::Response::builder().status(found.as_ref().map_or(404, |_| 200));
            let body = Body::from(found.unwrap_or_default());
            Ok::<_, Infallible>(response.body(body).unwrap())
        }
    });
    kube::Client::new(service, "default")
}

/// Returns the message of one sync of 1,000 ConfigMaps.
async fn sync(client: kube::Client) -> String {
    let text: String = (0..1000).map(|n| map(&format!("m{n}"))).collect();
    let files = BTreeMap::from([(String::new(), text.clone().into_bytes())]);
    let (request, mut usage) = (Request::default(), Usage::default());
    let addon = Addon {
        name: "a".to_owned(),
        source: Source::BuiltIn(text),
        prune: None,
    };
    let loaded = [(
        &addon,
        parse(&addon, &files, &request.variables, &mut usage),
    )];
    let sync = sync::sync(ObjectClient::new(client, &|| true), &loaded, &request);
    let report = tokio::time::timeout(SYNC_TIMEOUT, Box::pin(sync)).await;
    report.unwrap().unwrap().remove(0).message
}

#[tokio::test(start_paused = true)]
async fn distant_guest_gets_every_object() {
    for delay in [50, 900].map(Duration::from_millis) {
        let objects = Objects::default();
        assert_eq!(sync(server(Arc::clone(&objects), delay, delay)).await, "");
        let last = format!("{MAPS}/m999");
        assert!(objects.lock().unwrap().contains_key(&last));
    }
}

#[tokio::test(start_paused = true)]
async fn slow_webhook_ends_a_sync_and_the_next_continues() {
    let objects = Objects::default();
    let client = server(
        Arc::clone(&objects),
        Duration::ZERO,
        Duration::from_secs(10),
    );
    let mut counts = Vec::new();
    for _ in 0..2 {
        let start = monotonic();
        assert_ne!(sync(client.clone()).await, "");
        assert!(monotonic() - start < Duration::from_mins(1));
        counts.push(objects.lock().unwrap().len());
    }
    assert!(counts[0] < counts[1], "{counts:?}");
}
