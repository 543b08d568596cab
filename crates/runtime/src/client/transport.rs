//! Sends requests directly, through a tunnel, or to a forwarding proxy.

use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{HeaderValue, Request, Response, Uri};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kube::Config;
use kube::client::Body;
use tokio::net::TcpStream;
use tower::util::BoxCloneService;
use tower::{BoxError, ServiceExt as _, service_fn};

use super::proxy::port;
use super::tls::Tls;

pub(super) type Transport = BoxCloneService<Request<Body>, Response<Incoming>, BoxError>;

pub(super) fn new(config: &Config) -> kube::Result<Transport> {
    let tls = Tls::new(config)?;
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    // Otherwise the first request can wait 40 ms for the handshake to be acknowledged.
    tcp.set_nodelay(true);
    let direct = tls.wrap(tcp);
    let Some(url) = &config.proxy_url else {
        return Ok(pooled(with_timeouts(direct, config)));
    };
    // The matcher only separates the URL from its credentials.
    let matcher = Matcher::builder().all(url.to_string()).build_lossy();
    let address = matcher.intercept(&config.cluster_url);
    let proxy = Proxy {
        address: address.ok_or_else(|| kube::Error::Service("invalid proxy URL".into()))?,
        direct,
    };
    let is_forwarded = config.cluster_url.scheme_str() == Some("http") && !proxy.is_socks();
    let authorization = proxy.address.basic_auth().cloned();
    let connector = service_fn(move |target| Box::pin(proxy.clone().open(target)));
    let connector = with_timeouts(tls.wrap(connector), config);
    if !is_forwarded {
        return Ok(pooled(connector));
    }
    let forward = move |mut request: Request<Body>| {
        let connecting = connector.clone().oneshot(request.uri().clone());
        let authorization = authorization.clone();
        async move {
            let host = request.uri().authority().map_or("", |host| host.as_str());
            let host = HeaderValue::from_str(host)?;
            let headers = request.headers_mut();
            headers.insert(HOST, host);
            headers.extend(authorization.map(|value| (PROXY_AUTHORIZATION, value)));
            // Unlike the pooled client, this one keeps the absolute URL.
            let (mut sender, connection) =
                hyper::client::conn::http1::handshake(connecting.await?).await?;
            tokio::spawn(connection);
            Ok::<_, BoxError>(sender.send_request(request).await?)
        }
    };
    Ok(Transport::new(service_fn(forward)))
}

fn pooled(connector: impl Connect + Clone + Send + Sync + 'static) -> Transport {
    let client = hyper_util::client::legacy::Builder::new(TokioExecutor::new());
    Transport::new(client.build::<_, Body>(connector).map_err(BoxError::from))
}

fn with_timeouts<C>(connector: C, config: &Config) -> TimeoutConnector<C>
where
    C: tower::Service<Uri, Error = BoxError> + Send,
    C::Response: hyper::rt::Read + hyper::rt::Write + Send + Unpin,
    C::Future: Send + 'static,
{
    let mut connector = TimeoutConnector::new(connector);
    connector.set_connect_timeout(config.connect_timeout);
    connector.set_read_timeout(config.read_timeout);
    connector.set_write_timeout(config.write_timeout);
    connector.set_reset_reader_on_write(config.reset_reader_on_write);
    connector
}

type Stream = MaybeHttpsStream<TokioIo<TcpStream>>;

#[derive(Clone)]
struct Proxy {
    address: Intercept,
    direct: HttpsConnector<HttpConnector>,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot connect through the proxy {url}")]
struct ProxyError {
    /// Without credentials.
    url: Uri,
    source: BoxError,
}

impl Proxy {
    fn is_socks(&self) -> bool {
        matches!(self.address.uri().scheme_str(), Some("socks5" | "socks5h"))
    }

    async fn open(self, target: Uri) -> Result<Stream, ProxyError> {
        let url = self.address.uri().clone();
        let opened = self.try_open(target).await;
        opened.map_err(|source| ProxyError { url, source })
    }

    async fn try_open(self, target: Uri) -> Result<Stream, BoxError> {
        let url = self.address.uri().clone();
        if self.is_socks() {
            let mut socks = SocksV5::new(tcp_address(&url)?, self.direct);
            if let Some((user, password)) = self.address.raw_auth() {
                socks = socks.with_auth(user.to_owned(), password.to_owned());
            }
            return Ok(socks.oneshot(tcp_address(&target)?).await?);
        }
        // Proxies tend to refuse CONNECT for plain HTTP.
        if target.scheme_str() == Some("http") {
            return self.direct.oneshot(url).await;
        }
        let mut tunnel = Tunnel::new(url, self.direct);
        if let Some(credentials) = self.address.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        Ok(tunnel.oneshot(target).await?)
    }
}

/// Returns the host and port of `url` in a form that connectors open without TLS.
fn tcp_address(url: &Uri) -> Result<Uri, BoxError> {
    Ok(format!("http://{}:{}", url.host().unwrap_or_default(), port(url)).parse()?)
}
