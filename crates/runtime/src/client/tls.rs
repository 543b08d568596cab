//! The TLS settings of a client.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper_rustls::{
    DefaultServerNameResolver, FixedServerNameResolver, HttpsConnector, ResolveServerName,
};
use kube::Config;
use kube::client::{ConfigExt as _, RustlsTlsError};
use kube::config::{KubeconfigError, LoadDataError};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, InconsistentKeys};
use secrecy::ExposeSecret;

/// As in client-go, these apply to the server and to an HTTPS proxy alike.
pub(super) struct Tls {
    settings: Arc<ClientConfig>,
    server_name: Arc<dyn ResolveServerName + Send + Sync>,
}

impl Tls {
    pub fn new(config: &Config) -> kube::Result<Self> {
        let mut config = config.clone();
        let user = &mut config.auth_info;
        let (data, file) = (
            user.client_certificate_data.take(),
            user.client_certificate.take(),
        );
        let chain = load(data.as_deref(), file).map_err(KubeconfigError::LoadClientCertificate)?;
        let (data, file) = (user.client_key_data.take(), user.client_key.take());
        let key = load(data.as_ref().map(ExposeSecret::expose_secret), file)
            .map_err(|error| match error {
                // The path may be a key in the wrong field.
                LoadDataError::ReadFile(cause, _) => {
                    LoadDataError::ReadFile(cause, "<client-key>".into())
                }
                other => other,
            })
            .map_err(KubeconfigError::LoadClientKey)?;
        // A machine may have no CA bundle, so none is loaded unless a certificate is verified.
        let is_plain = |url: &http::Uri| url.scheme_str() != Some("https");
        if config.accept_invalid_certs
            || (is_plain(&config.cluster_url) && config.proxy_url.iter().all(is_plain))
        {
            config.root_cert = Some(Vec::new());
        }
        let mut settings = config.rustls_client_config()?;
        if let Some(chain) = chain {
            let missing = KubeconfigError::LoadClientKey(LoadDataError::NoBase64DataOrFile);
            let identity = identity(&settings, &chain, &key.ok_or(missing)?);
            let identity = SingleCertAndKey::from(identity.map_err(kube::Error::RustlsTls)?);
            settings.client_auth_cert_resolver = Arc::new(identity);
        }
        let server_name: Arc<dyn ResolveServerName + Send + Sync> = match config.tls_server_name {
            Some(name) => {
                let name = name.try_into().map_err(RustlsTlsError::InvalidServerName);
                Arc::new(FixedServerNameResolver::new(
                    name.map_err(kube::Error::RustlsTls)?,
                ))
            }
            None => Arc::new(DefaultServerNameResolver::default()),
        };
        Ok(Self {
            settings: Arc::new(settings),
            server_name,
        })
    }

    /// Adds TLS to the connections that `inner` opens for `https` URLs.
    pub fn wrap<C>(&self, inner: C) -> HttpsConnector<C> {
        let (settings, name) = (Arc::clone(&self.settings), Arc::clone(&self.server_name));
        HttpsConnector::new(inner, settings, false, name)
    }
}

fn load(data: Option<&str>, file: Option<String>) -> Result<Option<Vec<u8>>, LoadDataError> {
    let decode = |data| STANDARD.decode(data).map_err(LoadDataError::DecodeBase64);
    let read = |file: String| {
        std::fs::read(&file).map_err(|error| LoadDataError::ReadFile(error, file.into()))
    };
    data.map(decode).or_else(|| file.map(read)).transpose()
}

fn identity(tls: &ClientConfig, chain: &[u8], key: &[u8]) -> Result<CertifiedKey, RustlsTlsError> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain).collect();
    // The error can quote a line of the file, which may also hold the key.
    let chain = chain.unwrap_or_default();
    if chain.is_empty() {
        return Err(RustlsTlsError::MissingCertificate);
    }
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| RustlsTlsError::MissingPrivateKey)?;
    let key = tls.crypto_provider().key_provider.load_private_key(key);
    let identity = CertifiedKey::new(chain, key.map_err(RustlsTlsError::InvalidPrivateKey)?);
    match identity.keys_match() {
        Err(error @ rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
            Err(RustlsTlsError::InvalidPrivateKey(error))
        }
        // rustls cannot parse the v1 certificates of `openssl x509 -req`, but the server can.
        _ => Ok(identity),
    }
}
