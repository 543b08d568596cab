//! Blocking HTTP clients for etcd and S3. They must not be built or used on an async thread.

mod verifier;

use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use guestcluster_runtime::client::proxy;
use http::Uri;
use reqwest::blocking::{Client, ClientBuilder, Response};
use reqwest::{Proxy, redirect};
use rustls::client::WebPkiServerVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

use crate::failed;
use verifier::Verifier;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Limits the wait for a response's headers, and for each read of its body.
const TIMEOUT: Duration = Duration::from_secs(120);
const MAX_TEXT_BYTES: u64 = 4 << 20;

/// The outer errors omit the cause, and quote the URL with its signature.
pub(crate) fn root_cause(mut error: &dyn std::error::Error) -> io::Error {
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

/// Signed requests must follow no redirects. reqwest's own rule for `NO_PROXY` differs from kubectl's.
fn builder(tls: ClientConfig) -> ClientBuilder {
    Client::builder()
        .tls_backend_preconfigured(tls)
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(TIMEOUT)
        .redirect(redirect::Policy::none())
        .no_proxy()
}

fn build(builder: ClientBuilder) -> io::Result<Client> {
    builder.build().map_err(|error| root_cause(&error))
}

/// Returns a client that uses no proxy, and trusts `ca`, or else the public CAs. `identity` is a
/// certificate and key. All are PEM.
#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
pub(crate) fn direct_client(
    ca: Option<&[u8]>,
    identity: Option<(&[u8], &[u8])>,
) -> io::Result<Client> {
    let tls = ClientConfig::builder().with_root_certificates(roots(ca)?);
    let tls = match identity {
        Some((certificate, key)) => {
            let key = PrivateKeyDer::from_pem_slice(key).map_err(failed("parse tls.key"))?;
            tls.with_client_auth_cert(certificates(certificate), key)
                .map_err(failed("use tls.crt"))?
        }
        None => tls.with_no_client_auth(),
    };
    build(builder(tls))
}

/// Returns a client that trusts `ca`, which may hold the server's own certificate, or else the
/// public CAs.
#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
pub(crate) fn s3_client(ca: Option<&[u8]>, proxy: Option<&Uri>) -> io::Result<Client> {
    let tls = ClientConfig::builder();
    let (roots, provider) = (Arc::new(roots(ca)?), tls.crypto_provider().clone());
    let verifier = Verifier {
        trusted: ca.map_or_default(certificates),
        standard: WebPkiServerVerifier::builder_with_provider(roots, provider)
            .build()
            .map_err(failed("configure TLS"))?,
    };
    let tls = tls
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let builder = builder(tls.with_no_client_auth());
    build(match proxy {
        Some(url) => {
            builder.proxy(Proxy::all(url.to_string()).map_err(|error| root_cause(&error))?)
        }
        None => builder,
    })
}

/// Downloads a small text, through the proxy of the standard variables.
#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
pub fn get_text(url: &str) -> io::Result<String> {
    // The closure below cannot report an invalid proxy.
    proxy::select(&url.parse().map_err(io::Error::other)?, None).map_err(io::Error::other)?;
    let proxy = Proxy::custom(|url| {
        let proxy = proxy::select(&url.as_str().parse().ok()?, None).ok()??;
        Some(proxy.to_string())
    });
    let tls = ClientConfig::builder().with_root_certificates(roots(None)?);
    let builder = builder(tls.with_no_client_auth()).redirect(redirect::Policy::default());
    let response = build(builder.proxy(proxy))?.get(url).send();
    let response = response.map_err(|error| root_cause(&error))?;
    if !response.status().is_success() {
        return Err(io::Error::other(response.status().to_string()));
    }
    Body(response).text()
}

pub(crate) fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem)
        .map_while(Result::ok)
        .collect()
}

/// A response body whose errors name their cause.
pub(crate) struct Body(pub Response);

impl Body {
    pub fn text(self) -> io::Result<String> {
        io::read_to_string(self.take(MAX_TEXT_BYTES))
    }
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer);
        count.map_err(|error| failed("finish the download")(root_cause(&error)))
    }
}
