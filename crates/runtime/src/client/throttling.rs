//! Repeats the requests that an API server throttles, as kubectl does.

use std::time::Duration;

use http::{Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use kube::client::retry::RetryPolicy;
use tower::retry::{Policy, Retry};
use tower::{BoxError, service_fn};

const DELAY: Duration = Duration::from_millis(250);
const RETRIES: u32 = 10;

/// Wraps a client. A throttled request had no effect, so writes are repeated too.
pub fn retrying(client: Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let policy = RetryPolicy::new(DELAY, DELAY * 4, RETRIES, true).unwrap_or_default();
    let service = service_fn(move |request| {
        let client = client.clone();
        async move { client.send(request).await.map_err(BoxError::from) }
    });
    Client::new(Retry::new(OnlyThrottled(policy), service), namespace)
}

/// kube's policy also waits out a server that is down.
#[derive(Clone)]
struct OnlyThrottled(RetryPolicy);

impl Policy<Request<Body>, Response<Body>, BoxError> for OnlyThrottled {
    type Future = tokio::time::Sleep;

    fn retry(
        &mut self,
        request: &mut Request<Body>,
        result: &mut Result<Response<Body>, BoxError>,
    ) -> Option<Self::Future> {
        let is_throttled = result.as_ref().ok()?.status() == StatusCode::TOO_MANY_REQUESTS;
        is_throttled.then(|| self.0.retry(request, result))?
    }

    fn clone_request(&mut self, request: &Request<Body>) -> Option<Request<Body>> {
        Policy::<_, Response<Body>, _>::clone_request(&mut self.0, request)
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// Returns whether a request succeeds after `failures` replies with `code`, and its attempts.
    async fn attempts(code: u16, failures: u32) -> (bool, u32) {
        let count = Arc::new(AtomicU32::new(0));
        let seen = Arc::clone(&count);
        let server = service_fn(move |_| {
            let fails = seen.fetch_add(1, Ordering::Relaxed) < failures;
            let response = Response::builder().status(if fails { code } else { 200 });
            let response = response.header("Retry-After", "1").body(Body::empty());
            async move { Ok::<_, Infallible>(response.unwrap()) }
        });
        let request = Request::post("/api").body(b"{}".to_vec()).unwrap();
        let client = retrying(Client::new(server, "default"));
        let result = client.request_text(request).await;
        (result.is_ok(), count.load(Ordering::Relaxed))
    }

    #[tokio::test(start_paused = true)]
    async fn repeats_only_throttled_requests_and_not_for_ever() {
        assert_eq!(attempts(429, 3).await, (true, 4));
        assert_eq!(attempts(429, 99).await, (false, RETRIES + 1));
        assert_eq!(attempts(503, 1).await, (false, 1));
    }
}
