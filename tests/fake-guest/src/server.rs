//! The HTTPS server of the fake machines.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use crate::interceptor::{Admission, Outcome};
use crate::reply::Reply;
use crate::request::{Caller, Request};
use crate::runtime::Shared;
use crate::world::{API_PORT, ETCD_PORT};

/// Closes the connection without a response.
#[derive(Debug)]
struct ConnectionClosed;

impl std::fmt::Display for ConnectionClosed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("connection closed")
    }
}

impl std::error::Error for ConnectionClosed {}

/// Accepts connections until dropped.
pub async fn serve(listener: std::net::TcpListener, port: u16, shared: Arc<Shared>) {
    let Ok(listener) = TcpListener::from_std(listener) else {
        return;
    };
    let mut connections = JoinSet::new();
    loop {
        if let Ok((stream, _)) = listener.accept().await {
            let shared = shared.clone();
            connections.spawn(async move {
                // Disconnects and failed handshakes are expected.
                let _ = serve_connection(stream, port, shared).await;
            });
        }
        while connections.try_join_next().is_some() {}
    }
}

async fn serve_connection(stream: TcpStream, port: u16, shared: Arc<Shared>) -> anyhow::Result<()> {
    stream.set_nodelay(true)?;
    let SocketAddr::V4(local) = stream.local_addr()? else {
        return Ok(());
    };
    let (original, rewrite) = shared.aliases().get(local.ip()).cloned().unzip();
    let address = original.unwrap_or(*local.ip());
    let configs = shared
        .serving(address)
        .context("no machine at this address")?;
    let config = if port == API_PORT {
        configs.api.clone()
    } else {
        configs.etcd.clone()
    };
    let stream = TlsAcceptor::from(config).accept(stream).await?;
    shared.traffic().handshakes += 1;
    let caller = configs.authenticate(stream.get_ref().1.peer_certificates().unwrap_or_default());
    let service = service_fn(move |request: http::Request<Incoming>| {
        let (shared, caller, rewrite) = (shared.clone(), caller.clone(), rewrite.clone());
        async move {
            let is_watch = request
                .uri()
                .query()
                .is_some_and(|query| query.contains("watch=true"));
            let response = handle(address, port, request, caller, shared).await?;
            let response = response.map(|text| {
                Full::new(Bytes::from(rewrite.map(|edit| edit(&text)).unwrap_or(text)))
            });
            // The operator watches only Services, and also finds their changes by listing.
            Ok::<_, ConnectionClosed>(if is_watch && response.status().is_success() {
                response.map(|_| StreamBody::new(futures::stream::pending()).boxed())
            } else {
                response.map(BodyExt::boxed)
            })
        }
    });
    hyper::server::conn::http1::Builder::new()
        .serve_connection(TokioIo::new(stream), service)
        .await?;
    Ok(())
}

async fn handle(
    address: Ipv4Addr,
    port: u16,
    request: http::Request<Incoming>,
    caller: Caller,
    shared: Arc<Shared>,
) -> Result<http::Response<String>, ConnectionClosed> {
    let (parts, body) = request.into_parts();
    let body = body
        .collect()
        .await
        .map_err(|_| ConnectionClosed)?
        .to_bytes();
    let header = |name| {
        let value = parts.headers.get(name);
        value
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
            .to_owned()
    };
    let request = Request {
        accept: header(http::header::ACCEPT),
        content_type: header(http::header::CONTENT_TYPE),
        body: serde_json::from_slice(&body).unwrap_or(Value::Null),
        ..Request::new(parts.method.as_str(), &parts.uri.to_string())
    };
    let call = format!("{} {}", request.method, request.path);
    let line = format!("guest: {call}");
    *shared.traffic().requests.entry(call).or_default() += 1;
    if !is_write(port, &request) {
        let reply = shared
            .world()
            .handle(address, port, &request, &caller, Instant::now());
        return respond(reply).await;
    }
    let reply = match shared.interceptor.admit(&line) {
        Admission::Pass => execute_write(address, port, &request, &caller, &shared, &line).await,
        Admission::Reject(status) if port == ETCD_PORT => {
            let body = json!({ "code": 2, "message": "injected fault" });
            Reply::Json(status, body)
        }
        Admission::Reject(status) => Reply::injected_error(status),
        Admission::Drop => Reply::Closed,
        Admission::Hang => std::future::pending().await,
        Admission::Delay(wait) => {
            // Spawned, so that the write outlives the connection.
            tokio::spawn(async move {
                tokio::time::sleep(wait).await;
                execute_write(address, port, &request, &caller, &shared, &line).await
            });
            std::future::pending().await
        }
    };
    respond(reply).await
}

/// Executes an admitted write and reports it to the interceptor.
async fn execute_write(
    address: Ipv4Addr,
    port: u16,
    request: &Request,
    caller: &Caller,
    shared: &Shared,
    line: &str,
) -> Reply {
    let reply = shared
        .world()
        .handle(address, port, request, caller, Instant::now());
    let sent = match reply.status() {
        Some(status) => {
            let outcome = Outcome::from_response(status, reply.body());
            shared.interceptor.after_write(line, outcome).await
        }
        None => true,
    };
    if sent { reply } else { Reply::Closed }
}

/// etcd reads use POST too.
fn is_write(port: u16, request: &Request) -> bool {
    let is_read = ["/list", "/status", "/snapshot", "/range"]
        .iter()
        .any(|end| request.path.ends_with(end));
    request.is_write() && !(port == ETCD_PORT && is_read)
}

async fn respond(reply: Reply) -> Result<http::Response<String>, ConnectionClosed> {
    let (status, kind, body) = match reply {
        Reply::Json(status, body) => (status, "application/json", body.to_string()),
        Reply::Text(status, text) => (status, "text/plain", text),
        Reply::Delayed(wait, reply) => {
            tokio::time::sleep(wait).await;
            return Box::pin(respond(*reply)).await;
        }
        Reply::Closed => return Err(ConnectionClosed),
    };
    http::Response::builder()
        .status(status)
        .header(http::header::CONTENT_TYPE, kind)
        .body(body)
        .map_err(|_| ConnectionClosed)
}
