//! Serving certificates for fake machines, signed by the CAs in their user-data.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use anyhow::Context as _;
use guestcluster_pki::{
    Certificate, CertificateAuthority, ClientCredentials, SubjectAltName, Validity,
};
use k8s_openapi::jiff::Timestamp;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    ClientConfig, DigitallySignedStruct, DistinguishedName, RootCertStore, ServerConfig,
    SignatureScheme,
};

use crate::request::Caller;
use crate::user_data::FirstBoot;

/// One year, as in kubeadm.
const LIFETIME: i64 = 365 * 24 * 3600;

/// TLS configuration for a machine's two ports.
#[derive(Clone, Debug)]
pub struct TlsConfigs {
    /// API server: client certificates are optional.
    pub api: Arc<ServerConfig>,
    /// etcd: client certificates are required.
    pub etcd: Arc<ServerConfig>,
    api_clients: Arc<dyn ClientCertVerifier>,
}

impl TlsConfigs {
    /// Issues certificates with the SANs that kubeadm uses.
    pub fn new(boot: &FirstBoot) -> anyhow::Result<Self> {
        let advertised = boot.advertise.unwrap_or(Ipv4Addr::LOCALHOST);
        let own = [
            SubjectAltName::Dns(boot.name.clone()),
            SubjectAltName::Ip(IpAddr::V4(advertised)),
            SubjectAltName::Ip(IpAddr::V4(Ipv4Addr::LOCALHOST)),
        ];
        let host = boot
            .endpoint
            .rsplit_once(':')
            .map_or(&*boot.endpoint, |(host, _)| host);
        let endpoint = match host.parse() {
            Ok(address) => SubjectAltName::Ip(address),
            Err(_) => SubjectAltName::Dns(host.to_owned()),
        };
        let services = ["kubernetes", "kubernetes.default", "kubernetes.default.svc"];
        let services = services.map(|name| SubjectAltName::Dns(name.to_owned()));
        let all: Vec<SubjectAltName> = own
            .iter()
            .cloned()
            .chain(services)
            .chain([endpoint])
            .collect();
        let (api, api_roots) = issue(boot, "", &all)?;
        let (etcd, etcd_roots) = issue(boot, "etcd/", &own)?;
        let api_clients = verifier(api_roots)?;
        Ok(Self {
            api: config(api, Arc::new(DeferredVerifier(api_clients.clone())))?,
            etcd: config(etcd, verifier(etcd_roots)?)?,
            api_clients,
        })
    }

    /// Identifies a client of the API server.
    pub fn authenticate(&self, chain: &[CertificateDer<'_>]) -> Caller {
        let Some((leaf, rest)) = chain.split_first() else {
            return Caller::Anonymous;
        };
        let verified = self
            .api_clients
            .verify_client_cert(leaf, rest, UnixTime::now());
        match (verified, Certificate::from_der(leaf)) {
            (Ok(_), Ok(leaf)) => Caller::Groups(leaf.subject().organizations.clone()),
            _ => Caller::Untrusted,
        }
    }
}

type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// Issues a certificate with the first CA in a PKI directory, and appends the cross-signed one.
/// Also returns all its CAs as roots.
fn issue(
    boot: &FirstBoot,
    dir: &str,
    names: &[SubjectAltName],
) -> anyhow::Result<(Identity, RootCertStore)> {
    let file = |name: &str| boot.pki.get(&format!("{dir}{name}"));
    let cas = Certificate::from_pem_bundle(file("ca.crt").context("no ca.crt")?)?;
    let signer = cas.first().context("no CA")?;
    let ca = CertificateAuthority::from_pem(signer.pem(), file("ca.key").context("no ca.key")?)?;
    let validity = Validity::starting(Timestamp::now().as_second(), LIFETIME);
    let ClientCredentials {
        certificate, key, ..
    } = ca.issue_server(names, validity)?;
    let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes());
    let key = PrivateKeyDer::from_pem_slice(key.expose_pem().as_bytes())?;
    let mut chain = vec![der(certificate.pem())?];
    chain.extend(file("cross-signed.crt").map(|pem| der(pem)).transpose()?);
    let mut roots = RootCertStore::empty();
    for ca in &cas {
        roots.add(der(ca.pem())?)?;
    }
    Ok(((chain, key), roots))
}

/// Returns the configuration with which a machine downloads a snapshot.
#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
pub fn client(boot: &FirstBoot) -> anyhow::Result<ClientConfig> {
    let ((chain, key), roots) = issue(boot, "etcd/", &[SubjectAltName::Dns(boot.name.clone())])?;
    Ok(ClientConfig::builder()
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)?)
}

#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
fn verifier(roots: RootCertStore) -> anyhow::Result<Arc<dyn ClientCertVerifier>> {
    Ok(WebPkiClientVerifier::builder(Arc::new(roots)).build()?)
}

#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
fn config(
    (chain, key): Identity,
    clients: Arc<dyn ClientCertVerifier>,
) -> anyhow::Result<Arc<ServerConfig>> {
    // Go's servers take the operator's X25519 share, but rustls would ask again for a slower one.
    let mut provider = rustls::crypto::ring::default_provider();
    provider.kx_groups = vec![rustls::crypto::ring::kx_group::X25519];
    let config = ServerConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(clients)
        .with_single_cert(chain, key)?;
    Ok(Arc::new(config))
}

/// An API server completes the handshake with any certificate, and responds 401 to an invalid one.
#[derive(Debug)]
struct DeferredVerifier(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for DeferredVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, cert, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
