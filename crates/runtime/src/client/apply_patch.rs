//! The API server parses the body of a server-side apply as YAML, but kube sends plain JSON.

use std::borrow::Cow;

use http::Request;
use http::header::CONTENT_TYPE;
use kube::client::Body;
use tower::{BoxError, ServiceExt as _, service_fn};

use super::transport::Transport;

/// Makes every apply store its strings unchanged.
pub(super) fn escaping(transport: Transport) -> Transport {
    Transport::new(service_fn(move |request| {
        let transport = transport.clone();
        async move { transport.oneshot(escape(request).await?).await }
    }))
}

async fn escape(request: Request<Body>) -> Result<Request<Body>, BoxError> {
    let format = request.headers().get(CONTENT_TYPE);
    if format.is_none_or(|format| format != "application/apply-patch+yaml") {
        return Ok(request);
    }
    let (head, body) = request.into_parts();
    let json = body.collect_bytes().await?;
    let body = match guestcluster_yaml::from_json(std::str::from_utf8(&json)?) {
        Cow::Owned(escaped) => Body::from(escaped.into_bytes()),
        Cow::Borrowed(_) => Body::from(json),
    };
    Ok(Request::from_parts(head, body))
}
