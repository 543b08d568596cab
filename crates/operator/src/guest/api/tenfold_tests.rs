//! Loops over many objects of a guest that is distant and flaky, on a paused clock.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use http::{Method, Response};
use kube::client::Body;

use super::*;

const DELAY: Duration = Duration::from_millis(100);

/// The paths of all writes.
type Writes = Arc<Mutex<Vec<String>>>;

/// Has `count` objects of one resource, and none of any other. `fails` gets a write's number and path.
fn server(
    resource: &'static str,
    count: usize,
    fails: fn(usize, &str) -> bool,
) -> (Client, Writes) {
    let writes = Writes::default();
    let log = Arc::clone(&writes);
    let service = tower::service_fn(move |request: Request<Body>| {
        let (path, query) = (
            request.uri().path(),
            request.uri().query().unwrap_or_default(),
        );
        let (code, body) = if request.method() == Method::GET {
            (
                200,
                page(if path.ends_with(resource) { count } else { 0 }, query),
            )
        } else {
            let mut log = log.lock().unwrap();
            log.push(path.to_owned());
            if fails(log.len(), path) {
                (
                    500,
                    json!({ "code": 500, "message": "failed calling webhook" }),
                )
            } else {
                (200, json!({ "metadata": {} }))
            }
        };
        let response = Response::builder()
            .status(code)
            .body(Body::from(body.to_string().into_bytes()));
        async move {
            tokio::time::sleep(DELAY).await;
            Ok::<_, Infallible>(response.unwrap())
        }
    });
    (Client::new(service, "default"), writes)
}

fn page(count: usize, query: &str) -> Value {
    let number = |name| {
        query
            .split('&')
            .find_map(|own| own.strip_prefix(name)?.parse::<usize>().ok())
    };
    let start = number("continue=").unwrap_or_default();
    let end = count.min(start + number("limit=").unwrap_or(count));
    let item = |n| {
        let drain = json!({ labels::NODE_DRAIN: "2026-12-01T00:00:00Z" });
        json!({ "metadata": { "name": format!("o{n}"), "namespace": "a", "annotations": drain }, "spec": { "unschedulable": true } })
    };
    let next = (end < count).then(|| end.to_string());
    json!({ "metadata": { "continue": next, "resourceVersion": "7" }, "items": (start..end).map(item).collect::<Value>() })
}

fn guest(client: Client, calls: &Writer) -> GuestApi<'_> {
    GuestApi {
        connection: Connection::Client(client),
        calls,
    }
}

fn calls() -> Writer {
    Writer::new("test", Duration::from_secs(2))
}

#[tokio::test(start_paused = true)]
async fn a_rewrite_repeats_only_the_pages_that_failed() {
    let (client, writes) = server("secrets", 1500, |number, _| number % 300 == 0);
    let (calls, mut cursor, mut turns) = (calls(), None, 0..15);
    let guest = guest(client, &calls);
    while guest.rewrite_secrets(&mut cursor).await.unwrap() != Some(7) {
        assert!(
            turns.next().is_some(),
            "each turn costs a probe of the guest"
        );
    }
    let writes = writes.lock().unwrap();
    assert_eq!(writes.iter().collect::<BTreeSet<_>>().len(), 1500);
    assert!(writes.len() <= 1500 + 5 * 12, "{} writes", writes.len());
}

#[tokio::test(start_paused = true)]
async fn a_rewrite_names_a_lasting_failure_and_keeps_its_place() {
    let (client, _) = server("secrets", 100, |_, path| path.ends_with("/o30"));
    let (calls, mut cursor) = (calls(), None);
    let guest = guest(client, &calls);
    assert_eq!(guest.rewrite_secrets(&mut cursor).await.unwrap(), None);
    let error = guest
        .rewrite_secrets(&mut cursor)
        .await
        .unwrap_err()
        .explain();
    assert!(
        error.contains("Secret a/o30") && error.contains("webhook"),
        "{error}"
    );
    assert_eq!(cursor.as_deref(), Some("24"));
}

#[tokio::test(start_paused = true)]
async fn a_probe_finishes_while_a_quarter_of_the_largest_guest_drains() {
    let (client, _) = server("nodes", 250, |_, _| false);
    let (_, pods, _) = guest(client, &calls())
        .probe_drains(&NodeFilter::all())
        .await
        .unwrap();
    assert_eq!(pods.len(), 250);
}

#[tokio::test(start_paused = true)]
async fn the_check_of_pod_security_outlasts_a_flaky_webhook() {
    let (client, writes) = server("namespaces", 1000, |number, _| number % 300 == 0);
    let refused = guest(client, &calls()).refused_workloads(1).await.unwrap();
    assert_eq!(
        (refused, writes.lock().unwrap().len()),
        (Some(Vec::new()), 1003)
    );
}
