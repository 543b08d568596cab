//! The kubelet API. Only container logs are served.

use std::path::PathBuf;
use std::sync::Arc;

use http::{Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use super::log_follow::LogFollower;
use super::log_query::LogQuery;
use super::{is_on_host, pod_worker};
use crate::addresses::KUBELET_PORT;
use crate::context::InfraContext;
use crate::hosts::Host;
use crate::pki::{Ca, Leaf};

/// The launcher container that logs the VM's serial console.
pub const CONSOLE_CONTAINER: &str = "guest-console-log";

/// A complete or streamed log.
type Body = UnsyncBoxBody<Bytes, std::io::Error>;

/// TLS configuration shared by all kubelets. One certificate covers all their IPs.
#[derive(Clone)]
pub struct ServerTls(Arc<ServerConfig>);

impl ServerTls {
    /// Serves `leaf` and requires a client certificate signed by `ca`.
    #[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
    pub fn new(ca: &Ca, leaf: &Leaf) -> anyhow::Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from(ca.der().to_vec()))?;
        let clients = WebPkiClientVerifier::builder(Arc::new(roots)).build()?;
        let certificate = CertificateDer::from_pem_file(&leaf.certificate)?;
        let key = PrivateKeyDer::from_pem_file(&leaf.key)?;
        let config = ServerConfig::builder()
            .with_client_cert_verifier(clients)
            .with_single_cert(vec![certificate], key)?;
        Ok(Self(Arc::new(config)))
    }
}

/// Serves the kubelet API of `host`. Dropping the future closes all connections.
pub async fn serve(host: Arc<Host>, ctx: Arc<InfraContext>, tls: ServerTls) {
    let listener = match TcpListener::bind((host.address, KUBELET_PORT)).await {
        Ok(listener) => listener,
        Err(error) => {
            tracing::error!(host = host.name, %error, "failed to bind the kubelet port");
            return;
        }
    };
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                let (host, ctx, tls) = (host.clone(), ctx.clone(), tls.clone());
                connections.spawn(async move {
                    if let Err(error) = serve_connection(stream, tls, host, ctx).await {
                        tracing::debug!("kubelet connection: {error:#}");
                    }
                });
            }
            Err(error) => tracing::warn!(host = host.name, %error, "accept failed"),
        }
        while connections.try_join_next().is_some() {}
    }
}

async fn serve_connection(
    stream: TcpStream,
    tls: ServerTls,
    host: Arc<Host>,
    ctx: Arc<InfraContext>,
) -> anyhow::Result<()> {
    let stream = TlsAcceptor::from(tls.0).accept(stream).await?;
    let service = service_fn(move |request| {
        let (host, ctx) = (host.clone(), ctx.clone());
        async move { handle(&host, &ctx, &request).await }
    });
    hyper::server::conn::http1::Builder::new()
        .serve_connection(TokioIo::new(stream), service)
        .await?;
    Ok(())
}

async fn handle(
    host: &Host,
    ctx: &InfraContext,
    request: &Request<Incoming>,
) -> anyhow::Result<Response<Body>> {
    let path = request.uri().path().trim_start_matches('/');
    let parts: Vec<_> = path.split('/').collect();
    let ["containerLogs", namespace, name, container] = parts[..] else {
        return text(StatusCode::NOT_FOUND, "only containerLogs is served\n");
    };
    let pod = ctx.pods.find(namespace, name);
    let Some(pod) = pod.filter(|pod| is_on_host(pod, &host.name)) else {
        let message = format!("pod \"{namespace}/{name}\" is not on this host\n");
        return text(StatusCode::NOT_FOUND, message);
    };
    let query = LogQuery::parse(request.uri().query().unwrap_or_default());
    let Some(file) = log_file(ctx, &pod, container, query.previous) else {
        return text(StatusCode::OK, "");
    };
    // The file is missing until the container writes output.
    let log = tokio::fs::read(&file).await.unwrap_or_default();
    if !query.follow {
        return text(StatusCode::OK, query.select(&log));
    }
    let (pods, uid) = (ctx.pods.clone(), pod.uid().unwrap_or_default());
    let follower = LogFollower {
        file,
        backlog: query.select(&log),
        offset: log.len() as u64,
        is_running: move || pods.get(&uid).is_some_and(|pod| is_running(&pod)),
    };
    let body = StreamBody::new(follower.stream()).boxed_unsync();
    Ok(Response::new(body))
}

fn is_running(pod: &Pod) -> bool {
    let phase = pod
        .status
        .as_ref()
        .and_then(|status| status.phase.as_deref());
    !matches!(phase, Some("Succeeded" | "Failed"))
}

/// Returns the log file of a container, if it has one.
fn log_file(ctx: &InfraContext, pod: &Pod, container: &str, previous: bool) -> Option<PathBuf> {
    let Some(vmi_uid) = pod.labels().get("kubevirt.io/created-by") else {
        let dir = ctx.run.pod(&pod.uid().unwrap_or_default());
        return Some(pod_worker::log_file(&dir, container, previous));
    };
    let name = pod.annotations().get("kubevirt.io/domain")?;
    let namespace = pod.namespace().unwrap_or_default();
    let dir = ctx.run.machine(&namespace, name, vmi_uid);
    (container == CONSOLE_CONTAINER).then(|| dir.join("console.log"))
}

fn text(status: StatusCode, body: impl Into<Bytes>) -> anyhow::Result<Response<Body>> {
    let response = Response::builder()
        .status(status)
        .header("content-type", "text/plain");
    let body = Full::new(body.into()).map_err(|never| match never {});
    Ok(response.body(body.boxed_unsync())?)
}
