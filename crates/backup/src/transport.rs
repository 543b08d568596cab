//! A blocking HTTP client. Signed requests follow no redirects.

pub(crate) mod proxy;
mod verifier;

use std::io::{self, BufRead, Read};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use http::{HeaderMap, Method, Request, Response, Uri, header};
use http_body_util::{BodyExt, Full};
use hyper::body::{Buf, Bytes, Incoming};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy;
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioExecutor;
use rustls::client::WebPkiServerVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};
use tokio::runtime::{Builder, Runtime};

use crate::failed;
use proxy::Connector;
use verifier::Verifier;

const READ_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_TEXT_BYTES: u64 = 4 << 20;

static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
});

fn wait<T>(limit: Duration, future: impl Future<Output = T>) -> io::Result<T> {
    let runtime = RUNTIME.as_ref().map_err(failed("start the HTTP client"))?;
    let result = runtime.block_on(async { tokio::time::timeout(limit, future).await });
    result.map_err(|_| io::Error::other(format!("no response for {limit:?}")))
}

/// hyper's own messages, such as "client error", omit the cause.
fn root_cause(mut error: &dyn std::error::Error) -> io::Error {
    while let Some(source) = error.source() {
        error = source;
    }
    io::Error::other(error.to_string())
}

fn roots(ca: Option<&[u8]>) -> io::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match ca {
        Some(pem) => certificates(pem),
        None => webpki_root_certs::TLS_SERVER_ROOT_CERTS.to_vec(),
    });
    if roots.is_empty() {
        return Err(io::Error::other("ca.crt contains no PEM certificate"));
    }
    Ok(roots)
}

fn tls_builder() -> io::Result<ConfigBuilder<ClientConfig, WantsVerifier>> {
    ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(failed("configure TLS"))
}

pub(crate) struct Client {
    http: legacy::Client<HttpsConnector<Connector>, Full<Bytes>>,
    connector: Connector,
}

impl Client {
    /// Trusts `ca`, or else the public CAs. `identity` is a certificate and key. All are PEM. This
    /// client never uses a proxy.
    pub fn new(ca: Option<&[u8]>, identity: Option<(&[u8], &[u8])>) -> io::Result<Self> {
        let tls = tls_builder()?.with_root_certificates(roots(ca)?);
        let tls = match identity {
            Some((certificate, key)) => {
                let key = PrivateKeyDer::from_pem_slice(key).map_err(failed("parse tls.key"))?;
                tls.with_client_auth_cert(certificates(certificate), key)
                    .map_err(failed("use tls.crt"))?
            }
            None => tls.with_no_client_auth(),
        };
        Ok(Self::build(tls, Connector(None)))
    }

    /// Trusts `ca`, which may hold the server's own certificate, or else the public CAs.
    pub(crate) fn for_s3(ca: Option<&[u8]>, proxy: Option<Intercept>) -> io::Result<Self> {
        let tls = tls_builder()?;
        let (roots, provider) = (Arc::new(roots(ca)?), tls.crypto_provider().clone());
        let verifier = Verifier {
            trusted: ca.map(certificates).unwrap_or_default(),
            standard: WebPkiServerVerifier::builder_with_provider(roots, provider)
                .build()
                .map_err(failed("configure TLS"))?,
        };
        let tls = tls
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        Ok(Self::build(tls.with_no_client_auth(), Connector(proxy)))
    }

    fn build(tls: ClientConfig, connector: Connector) -> Self {
        let https = HttpsConnector::from((connector.clone(), tls));
        Self {
            http: legacy::Client::builder(TokioExecutor::new()).build(https),
            connector,
        }
    }

    /// Returns the proxy's host and port, without its credentials.
    pub fn proxy(&self) -> Option<&str> {
        Some(self.connector.0.as_ref()?.uri().authority()?.as_str())
    }

    /// Sends a request and waits up to `limit` for the response headers.
    pub fn send(
        &self,
        method: Method,
        url: &str,
        body: Bytes,
        limit: Duration,
    ) -> io::Result<Response<Body>> {
        self.send_with(method, url, HeaderMap::new(), body, limit)
    }

    /// Like [`Self::send`], with headers.
    pub(crate) fn send_with(
        &self,
        method: Method,
        url: &str,
        mut headers: HeaderMap,
        body: Bytes,
        limit: Duration,
    ) -> io::Result<Response<Body>> {
        let url: Uri = url.parse().map_err(io::Error::other)?;
        // hyper omits the length of an empty body, and some S3 services then answer 411.
        if method == Method::POST {
            headers.insert(header::CONTENT_LENGTH, body.len().into());
        }
        if let Some(credentials) = self.connector.authorization(&url) {
            headers.insert(header::PROXY_AUTHORIZATION, credentials.clone());
        }
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = method;
        *request.uri_mut() = url;
        *request.headers_mut() = headers;
        let response =
            wait(limit, self.http.request(request))?.map_err(|error| root_cause(&error))?;
        Ok(response.map(|incoming| Body {
            incoming,
            chunk: Bytes::new(),
        }))
    }
}

/// Downloads a small text, through the proxy of the standard variables. It follows three redirects.
pub fn get_text(url: &str) -> io::Result<String> {
    let mut url = url.to_owned();
    for _ in 0..4 {
        let proxy = proxy::select(None, &url.parse().map_err(io::Error::other)?)?;
        let response =
            Client::for_s3(None, proxy)?.send(Method::GET, &url, Bytes::new(), READ_TIMEOUT)?;
        let status = response.status();
        match response.headers().get(header::LOCATION) {
            _ if status.is_success() => return response.into_body().text(),
            Some(next) if status.is_redirection() => next
                .to_str()
                .map_err(io::Error::other)?
                .clone_into(&mut url),
            _ => return Err(io::Error::other(status.to_string())),
        }
    }
    Err(io::Error::other("too many redirects"))
}

pub(crate) fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem)
        .map_while(Result::ok)
        .collect()
}

/// A streamed response body.
pub(crate) struct Body {
    incoming: Incoming,
    chunk: Bytes,
}

impl Body {
    pub fn text(self) -> io::Result<String> {
        io::read_to_string(self.take(MAX_TEXT_BYTES))
    }
}

impl BufRead for Body {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.chunk.is_empty() {
            let Some(frame) = wait(READ_TIMEOUT, self.incoming.frame())? else {
                break;
            };
            let frame = frame.map_err(|error| failed("finish the download")(root_cause(&error)))?;
            self.chunk = frame.into_data().unwrap_or_default();
        }
        Ok(&self.chunk)
    }

    fn consume(&mut self, count: usize) {
        self.chunk.advance(count);
    }
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}
