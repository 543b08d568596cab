//! Runs HTTP and TCP container probes and reports state changes.

use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::Context;
use http_body_util::Empty;
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::probe::{ProbeAction, ProbeConfig, ThresholdCounter};

/// The type of a container probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeKind {
    /// Startup probe, which must pass before the others run.
    Startup,
    /// Readiness probe.
    Readiness,
    /// Liveness probe.
    Liveness,
}

/// A change in a probe's state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbeUpdate {
    /// Index of the container in the Pod.
    pub container: usize,
    /// The probe that changed.
    pub kind: ProbeKind,
    /// The new state.
    pub passing: bool,
}

/// Runs one probe until the receiver is dropped.
pub async fn run(
    config: ProbeConfig,
    address: Ipv4Addr,
    container: usize,
    kind: ProbeKind,
    updates: mpsc::UnboundedSender<ProbeUpdate>,
) {
    // Liveness starts as passing; readiness and startup start as failing.
    let mut counter = ThresholdCounter::new(&config, kind == ProbeKind::Liveness);
    let mut failures = 0_u32;
    tokio::time::sleep(config.initial_delay).await;
    let mut ticks = tokio::time::interval(config.period);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let result = tokio::time::timeout(config.timeout, check(&config.action, address)).await;
        let success = match result {
            Ok(Ok(())) => true,
            Ok(Err(error)) => {
                tracing::trace!(%address, ?kind, %error, "probe failed");
                false
            }
            Err(_) => false,
        };
        failures = if success { 0 } else { failures + 1 };
        // Also report a startup probe that never passes, so that the container restarts.
        let never_started = kind == ProbeKind::Startup && failures == config.failure_threshold;
        let changed = counter.record(success).or(never_started.then_some(false));
        if let Some(passing) = changed
            && updates
                .send(ProbeUpdate {
                    container,
                    kind,
                    passing,
                })
                .is_err()
        {
            return;
        }
        if kind == ProbeKind::Startup && changed.is_some() {
            return;
        }
    }
}

async fn check(action: &ProbeAction, address: Ipv4Addr) -> anyhow::Result<()> {
    match action {
        ProbeAction::Unsupported(reason) => anyhow::bail!("{reason}"),
        ProbeAction::Tcp { host, port } => connect(host.as_deref(), address, *port).await.map(drop),
        ProbeAction::Http {
            tls,
            host,
            port,
            path,
            headers,
        } => {
            let stream = connect(host.as_deref(), address, *port).await?;
            let mut request = http::Request::get(path.as_str());
            let fields = request.headers_mut().context("invalid probe path")?;
            let host_header = format!("{}:{port}", host.clone().unwrap_or(address.to_string()));
            fields.insert(http::header::HOST, host_header.parse()?);
            fields.insert(http::header::USER_AGENT, "kube-probe/1.36".parse()?);
            for (name, value) in headers {
                fields.insert(name.parse::<http::HeaderName>()?, value.parse()?);
            }
            let request = request.body(Empty::<Bytes>::new())?;
            if *tls {
                let name = ServerName::from(std::net::IpAddr::from(address));
                let stream = connector().connect(name, stream).await?;
                get(stream, request).await
            } else {
                get(stream, request).await
            }
        }
    }
}

async fn connect(host: Option<&str>, address: Ipv4Addr, port: u16) -> anyhow::Result<TcpStream> {
    match host {
        Some(host) => Ok(TcpStream::connect((host, port)).await?),
        None => Ok(TcpStream::connect((address, port)).await?),
    }
}

async fn get<S>(stream: S, request: http::Request<Empty<Bytes>>) -> anyhow::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // Dropping the task closes the connection.
    let mut driver = JoinSet::new();
    driver.spawn(connection);
    let status = sender.send_request(request).await?.status().as_u16();
    anyhow::ensure!((200..400).contains(&status), "HTTP status {status}");
    Ok(())
}

#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
fn connector() -> TlsConnector {
    let builder = rustls::ClientConfig::builder();
    let provider = builder.crypto_provider().clone();
    let config = builder
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyCertificate(provider)))
        .with_no_client_auth();
    TlsConnector::from(Arc::new(config))
}

/// Skips certificate verification, as the kubelet's probes do.
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
