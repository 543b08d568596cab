//! Escapes the strings of a patch as the API server needs them. kube sends plain JSON.

use std::borrow::Cow;

use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request};
use kube::client::Body;
use tower::{BoxError, ServiceExt as _, service_fn};

use super::transport::Transport;

/// Makes every apply store its strings unchanged, and every JSON patch compare them correctly.
pub(super) fn escaping(transport: Transport) -> Transport {
    Transport::new(service_fn(move |request| {
        let transport = transport.clone();
        async move { transport.oneshot(escape(request).await?).await }
    }))
}

async fn escape(request: Request<Body>) -> Result<Request<Body>, BoxError> {
    let format = request.headers().get(CONTENT_TYPE);
    let escape = match format.map(HeaderValue::as_bytes) {
        // The server parses this body as YAML.
        Some(b"application/apply-patch+yaml") => guestcluster_yaml::from_json,
        Some(b"application/json-patch+json") => as_in_go,
        _ => return Ok(request),
    };
    let (head, body) = request.into_parts();
    let json = body.collect_bytes().await?;
    let body = match escape(std::str::from_utf8(&json)?) {
        Cow::Owned(escaped) => Body::from(escaped.into_bytes()),
        Cow::Borrowed(_) => Body::from(json),
    };
    Ok(Request::from_parts(head, body))
}

/// A `test` operation compares the bytes of its value with Go's encoding of the object.
fn as_in_go(json: &str) -> Cow<'_, str> {
    let mut text = Cow::Borrowed(json);
    for character in ['&', '<', '>', '\u{2028}', '\u{2029}'] {
        if text.contains(character) {
            let escaped = format!("\\u{:04x}", u32::from(character));
            text = Cow::Owned(text.replace(character, &escaped));
        }
    }
    text
}
