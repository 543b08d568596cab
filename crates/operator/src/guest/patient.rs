//! A client whose writes wait for the guest's admission webhooks, and name them if they time out.

mod webhooks;

use std::time::Duration;

use guestcluster_runtime::clock::{Instant, monotonic};
use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::store::NamespacedName;
use http::{Method, Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use kube::core::Status;
use tokio::time::timeout;

/// An API server gives up on a write after 34 s, and on each webhook after at most 30 s.
const WRITE_TIMEOUT: Duration = Duration::from_secs(36);
/// No webhook delays a read.
const READ_TIMEOUT: Duration = Duration::from_secs(8);
const YIELD_AFTER: Duration = Duration::from_secs(2);
/// Covers a write and the search for its webhooks. The timeouts around this client must allow it.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(45);
/// Limits all writes of one action, so that status follows within two minutes.
pub(crate) const ACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Wraps a client. No write goes on past `deadline`.
pub(crate) fn client(inner: Client, deadline: Option<Instant>) -> Client {
    let service = tower::service_fn(move |request| send(inner.clone(), request, deadline));
    Client::new(service, "default")
}

/// Frees the slot of `key` in its queue once a request takes seconds, so that other guests go ahead.
pub(crate) fn yielding(inner: Client, queue: Queue<NamespacedName>, key: NamespacedName) -> Client {
    let service = tower::service_fn(move |request| {
        let (inner, queue, key) = (inner.clone(), queue.clone(), key.clone());
        async move { yield_after(YIELD_AFTER, &queue, &key, Box::pin(inner.send(request))).await }
    });
    Client::new(service, "default")
}

/// Awaits `work`, and frees the slot of `key` in its queue once that takes longer than `limit`.
pub(crate) async fn yield_after<T>(
    limit: Duration,
    queue: &Queue<NamespacedName>,
    key: &NamespacedName,
    mut work: impl Future<Output = T> + Unpin,
) -> T {
    match timeout(limit, &mut work).await {
        Ok(result) => result,
        Err(_elapsed) => queue.release_slot_if_slow(key, work).await,
    }
}

async fn send(
    inner: Client,
    request: Request<Body>,
    deadline: Option<Instant>,
) -> kube::Result<Response<Body>> {
    if request.method() == Method::GET {
        let response = timeout(READ_TIMEOUT, inner.send(request)).await;
        return response.unwrap_or_else(|_elapsed| Err(timed_out("")));
    }
    let left = deadline.map(|deadline| deadline.saturating_duration_since(monotonic()));
    let limit = WRITE_TIMEOUT.min(left.unwrap_or(Duration::MAX));
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    match timeout(limit, inner.send(request)).await {
        Ok(Ok(response)) if response.status() == StatusCode::GATEWAY_TIMEOUT => {}
        Ok(response) => return response,
        Err(_elapsed) => {}
    }
    // The API server names a webhook that fails closed, but not one that only takes its time.
    let names = timeout(READ_TIMEOUT, webhooks::matching(&inner, &method, &path)).await;
    let hint = names.ok().flatten();
    let hint = hint.map(|names| format!(". The guest's webhooks for this write: {names}"));
    Err(timed_out(&hint.unwrap_or_default()))
}

fn timed_out(hint: &str) -> kube::Error {
    let status = Status::failure(&format!("the request timed out{hint}"), "Timeout");
    kube::Error::Api(status.with_code(504).boxed())
}
