//! Builds Kubernetes clients that connect wherever client-go does.
//!
//! kube's own builder ignores the credentials of a SOCKS5 proxy, tunnels plain HTTP, and rejects
//! X.509 v1 client certificates.

mod patches;
pub mod proxy;
pub mod throttling;
mod tls;
mod transport;

use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use kube::client::retry::RetryPolicy;
use kube::client::{Body, ClientBuilder, ConfigExt as _, DynBody};
use kube::{Client, Config};
use tower::retry::RetryLayer;
use tower::util::BoxService;
use tower::{BoxError, ServiceBuilder};

/// The layers of a client.
pub type Stack = BoxService<Request<Body>, Response<Box<DynBody>>, BoxError>;

/// Builds a client. It uses only `config.proxy_url`, and reads no proxy variable.
pub fn connect(config: &Config) -> kube::Result<Client> {
    builder(config).map(ClientBuilder::build)
}

/// Like [`connect`], for callers that add layers.
pub fn builder(config: &Config) -> kube::Result<ClientBuilder<Stack>> {
    let retry = || RetryLayer::new(RetryPolicy::server_retry());
    let stack = ServiceBuilder::new()
        .map_response(erase_body)
        .layer(config.base_uri_layer())
        .option_layer(config.default_retry.then(retry))
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .service(patches::escaping(transport::new(config)?));
    Ok(ClientBuilder::new(
        BoxService::new(stack),
        &config.default_namespace,
    ))
}

fn erase_body(response: Response<Incoming>) -> Response<Box<DynBody>> {
    response.map(|body| Box::new(body.map_err(BoxError::from)) as Box<DynBody>)
}
