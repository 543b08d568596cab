//! Minimal HTTPS JSON server for webhooks and fake services.

use std::sync::Arc;

use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

pub use crate::pki::{Ca, Leaf};

/// Serves until dropped. `handler` receives the path and body, and returns `None` for a 404.
#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
pub async fn serve<H, F>(listener: TcpListener, leaf: Leaf, handler: H) -> anyhow::Result<()>
where
    H: Fn(String, Value) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Option<Value>> + Send + 'static,
{
    let chain = vec![CertificateDer::from_pem_file(&leaf.certificate)?];
    let config = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(&leaf.key)?)?;
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let mut connections = JoinSet::new();
    loop {
        let handshake = acceptor.accept(listener.accept().await?.0);
        let handler = handler.clone();
        let service = service_fn(move |request| respond(request, handler.clone()));
        connections.spawn(async move {
            let stream = TokioIo::new(handshake.await?);
            anyhow::Ok(
                http1::Builder::new()
                    .serve_connection(stream, service)
                    .await?,
            )
        });
        while connections.try_join_next().is_some() {}
    }
}

async fn respond<F: Future<Output = Option<Value>>>(
    request: Request<Incoming>,
    handler: impl Fn(String, Value) -> F,
) -> anyhow::Result<Response<Full<Bytes>>> {
    let path = request.uri().path().to_owned();
    let body = request.into_body().collect().await?.to_bytes();
    let response = Response::builder().header(header::CONTENT_TYPE, "application/json");
    let reply = handler(path, serde_json::from_slice(&body).unwrap_or_default());
    Ok(match reply.await {
        Some(reply) => response.body(reply.to_string().into())?,
        None => response
            .status(StatusCode::NOT_FOUND)
            .body(Full::default())?,
    })
}
