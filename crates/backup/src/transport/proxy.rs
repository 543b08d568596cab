//! Connects directly or through an HTTP proxy.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::uri::Scheme;
use http::{HeaderValue, Uri};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower::{BoxError, Service, ServiceExt};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Selects the proxy for `target`: `explicit`, or else the one in the standard variables. An empty
/// `explicit` means none.
pub(crate) fn select(explicit: Option<&str>, target: &Uri) -> io::Result<Option<Intercept>> {
    // The URL may contain a password, so the error does not quote it.
    let invalid = |source| io::Error::other(format!("{source} must be http://HOST:PORT, or empty"));
    let is_http = |proxy: &Intercept| proxy.uri().scheme() == Some(&Scheme::HTTP);
    match explicit.map(str::trim) {
        Some("") => Ok(None),
        Some(url) => match Matcher::builder().all(url).build().intercept(target) {
            Some(proxy) if is_http(&proxy) => Ok(Some(proxy)),
            _ => Err(invalid("the S3 Secret's key proxy")),
        },
        None => match Matcher::from_env().intercept(target) {
            Some(proxy) if !is_http(&proxy) => {
                Err(invalid("HTTPS_PROXY, HTTP_PROXY and ALL_PROXY"))
            }
            proxy => Ok(proxy),
        },
    }
}

/// Opens the TCP connections of a client.
#[derive(Clone)]
pub(super) struct Connector(pub Option<Intercept>);

impl Connector {
    /// Returns the `Proxy-Authorization` of a request. Inside a tunnel it would reach the server.
    pub fn authorization(&self, target: &Uri) -> Option<&HeaderValue> {
        self.0.as_ref().filter(|_| !is_tls(target))?.basic_auth()
    }

    async fn connect(self, target: Uri) -> Result<Stream, BoxError> {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        // Proxies tend to allow CONNECT only to port 443, so plain HTTP is forwarded instead.
        let is_forwarded = self.0.is_some() && !is_tls(&target);
        let io = match self.0 {
            None => tcp.oneshot(target).await?,
            Some(proxy) if is_forwarded => tcp.oneshot(proxy.uri().clone()).await?,
            Some(proxy) => {
                let mut tunnel = Tunnel::new(proxy.uri().clone(), tcp);
                if let Some(credentials) = proxy.basic_auth() {
                    tunnel = tunnel.with_auth(credentials.clone());
                }
                tunnel.oneshot(target).await?
            }
        };
        Ok(Stream { io, is_forwarded })
    }
}

fn is_tls(target: &Uri) -> bool {
    target.scheme() == Some(&Scheme::HTTPS)
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Stream, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        Box::pin(self.clone().connect(target))
    }
}

/// A connection that tells hyper whether requests need absolute URLs.
pub(super) struct Stream {
    io: TokioIo<TcpStream>,
    is_forwarded: bool,
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        self.io.connected().proxy(self.is_forwarded)
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, buffer)
    }

    // Without vectored writes, hyper copies each part into its own buffer.
    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, buffers)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
