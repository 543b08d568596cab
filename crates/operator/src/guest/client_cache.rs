//! Client cache for guest API servers and etcd members.
//!
//! The operator issues itself a short-lived client certificate from each guest CA. It is kept in
//! memory and reissued when the CA Secret changes or expiry nears.
//!
//! # Guarantees
//! - A connection trusts only the guest's own CA.
//! - Responses are limited to [`MAX_RESPONSE_BYTES`].
//! - An idle guest costs one certificate and key, about 2 KiB: clients are dropped after
//!   [`IDLE_TIMEOUT`].

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use guestcluster_pki::{
    Certificate, CertificateAuthority, ClientCredentials, ClientProfile, OPERATOR_LIFETIME,
    Validity,
};
use guestcluster_planner::model::action::CaKind;
use guestcluster_runtime::clock::{Instant, monotonic, now};
use guestcluster_runtime::store::NamespacedName;
use http_body_util::Limited;
use kube::client::DynBody;
use kube::config::AuthInfo;
use kube::{Client, Config};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use secrecy::SecretString;
use tower::util::MapResponseLayer;

use crate::error::Error;
use crate::mutex::lock;
use crate::secrets::SecretReader;

/// Outlasts the pauses in a reconcile, and between the probes of a provisioning guest. A limit on the
/// number of clients would instead drop those in use when guests are slow, and handshakes slow them more.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// Guests are in the same data centre.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Keeps one guest from exhausting the operator's memory. Objects are under half this size, and
/// lists are paginated.
const MAX_RESPONSE_BYTES: usize = 4 << 20;

/// Identifies a server in a guest and the CA to trust.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientKey {
    /// The cluster.
    pub cluster: NamespacedName,
    /// The CA that signs the server and client certificates.
    pub ca: CaKind,
    /// Last observed resourceVersion of the CA Secret.
    pub secret_version: String,
    /// `https://host:port`.
    pub url: String,
    /// TLS server name, if it differs from the URL's host.
    pub server_name: Option<String>,
}

/// The operator's credentials for one guest CA.
#[derive(Clone)]
struct Identity {
    secret_version: String,
    renew_at: i64,
    root: Vec<u8>,
    certificate: String,
    key: SecretString,
}

struct CachedClient {
    client: Client,
    last_used: Instant,
}

/// Caches guest clients and their credentials. Clones share them.
#[derive(Clone)]
pub struct ClientCache {
    secrets: SecretReader,
    identities: Arc<Mutex<BTreeMap<(NamespacedName, CaKind), Identity>>>,
    clients: Arc<Mutex<BTreeMap<ClientKey, CachedClient>>>,
}

impl std::fmt::Debug for ClientCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientCache")
            .field("clients", &lock(&self.clients).len())
            .finish_non_exhaustive()
    }
}

impl ClientCache {
    /// Creates an empty cache that reads CAs through `secrets`.
    pub fn new(secrets: SecretReader) -> Self {
        Self {
            secrets,
            identities: Arc::default(),
            clients: Arc::default(),
        }
    }

    /// Returns a cached or new client, which connects lazily.
    pub async fn get(&self, target: &ClientKey) -> Result<Client, Error> {
        let last_used = monotonic();
        self.evict_idle(last_used);
        let identity = self.identity(target).await?;
        if let Some(cached) = lock(&self.clients).get_mut(target) {
            cached.last_used = last_used;
            return Ok(cached.client.clone());
        }
        let client = connect(target, identity)?;
        lock(&self.clients).insert(
            target.clone(),
            CachedClient {
                client: client.clone(),
                last_used,
            },
        );
        Ok(client)
    }

    /// Returns a new client for a request that takes up to `read_timeout`.
    pub async fn uncached(
        &self,
        target: &ClientKey,
        read_timeout: Duration,
    ) -> Result<Client, Error> {
        let config = config(target, self.identity(target).await?)?;
        limited_client(config, read_timeout).map_err(|error| connection_error(target, &error))
    }

    /// Fetches the server's certificate in a separate TLS handshake.
    pub async fn certificate(&self, target: &ClientKey) -> Result<Certificate, Error> {
        let identity = self.identity(target).await?;
        let presented = handshake(target, identity.root, |_| true);
        let presented = tokio::time::timeout(CONNECT_TIMEOUT, presented).await;
        presented.map_err(|_elapsed| connection_error(target, &"TLS handshake timed out"))?
    }

    /// Checks that a tenant's endpoint leads to its guest. The tenant chooses the address and reads the
    /// error, so the cause is only logged.
    pub async fn check_endpoint(&self, target: &ClientKey) -> Result<(), Error> {
        check_endpoint(target, self.identity(target).await?.root).await
    }

    /// Drops the clients and credentials of a deleted cluster.
    pub fn forget(&self, cluster: &NamespacedName) {
        lock(&self.identities).retain(|(owner, _), _| owner != cluster);
        self.disconnect(cluster);
    }

    /// Drops a cluster's clients, so that the next request opens a new connection.
    pub(crate) fn disconnect(&self, cluster: &NamespacedName) {
        lock(&self.clients).retain(|target, _| target.cluster != *cluster);
    }

    async fn identity(&self, target: &ClientKey) -> Result<Identity, Error> {
        let key = (target.cluster.clone(), target.ca);
        let time = now().as_second();
        if let Some(identity) = lock(&self.identities).get(&key)
            && identity.secret_version == target.secret_version
            && time < identity.renew_at
        {
            return Ok(identity.clone());
        }
        let identity = self.issue_identity(target, time).await?;
        lock(&self.identities).insert(key, identity.clone());
        // Drop the clients that use the old certificate.
        lock(&self.clients)
            .retain(|cached, _| cached.cluster != target.cluster || cached.ca != target.ca);
        Ok(identity)
    }

    async fn issue_identity(&self, target: &ClientKey, time: i64) -> Result<Identity, Error> {
        let secret = target.ca.secret(&target.cluster.name);
        let data = self
            .secrets
            .read(&target.cluster.namespace, &secret)
            .await?;
        let invalid = |source| Error::DamagedSecret {
            secret: secret.clone(),
            source,
        };
        let ca = CertificateAuthority::from_secret(&data).map_err(invalid)?;
        let profile = match target.ca {
            CaKind::Etcd => ClientProfile::Etcd,
            CaKind::Kubernetes
            | CaKind::FrontProxy
            | CaKind::ServiceAccount
            | CaKind::EncryptionKey => ClientProfile::Operator,
        };
        let validity = Validity::starting(time, OPERATOR_LIFETIME);
        let credentials = ca.issue_client(profile, validity).map_err(invalid)?;
        let root = CertificateDer::from_pem_slice(ca.certificate().pem().as_bytes())
            .map_err(|error| connection_error(target, &error))?;
        Ok(Identity {
            secret_version: target.secret_version.clone(),
            renew_at: credentials.certificate.renew_at(),
            root: root.to_vec(),
            certificate: STANDARD.encode(credentials.certificate.pem()),
            key: encoded_key(&credentials),
        })
    }

    fn evict_idle(&self, time: Instant) {
        lock(&self.clients)
            .retain(|_, cached| time.saturating_duration_since(cached.last_used) < IDLE_TIMEOUT);
    }
}

fn encoded_key(credentials: &ClientCredentials) -> SecretString {
    SecretString::from(STANDARD.encode(credentials.key.expose_pem()))
}

fn connect(target: &ClientKey, identity: Identity) -> Result<Client, Error> {
    bounded_client(config(target, identity)?).map_err(|error| connection_error(target, &error))
}

fn config(target: &ClientKey, identity: Identity) -> Result<Config, Error> {
    let url = target
        .url
        .parse()
        .map_err(|error| connection_error(target, &error))?;
    let mut config = Config::new(url);
    config.root_cert = Some(vec![identity.root]);
    config.auth_info = AuthInfo {
        client_certificate_data: Some(identity.certificate),
        client_key_data: Some(identity.key),
        ..AuthInfo::default()
    };
    config.tls_server_name.clone_from(&target.server_name);
    Ok(config)
}

/// Builds a client with short timeouts and a response size limit. Retries are left to the planner.
///
/// # Errors
/// If the configuration is invalid.
pub fn bounded_client(config: Config) -> kube::Result<Client> {
    limited_client(config, READ_TIMEOUT)
}

pub(crate) fn limited_client(mut config: Config, read_timeout: Duration) -> kube::Result<Client> {
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.read_timeout = Some(read_timeout);
    config.default_retry = false;
    config.disable_compression = true;
    let limited = |response: http::Response<Box<DynBody>>| {
        response.map(|body| Limited::new(body, MAX_RESPONSE_BYTES))
    };
    let builder = guestcluster_runtime::client::builder(&config)?;
    Ok(builder.with_layer(&MapResponseLayer::new(limited)).build())
}

async fn check_endpoint(target: &ClientKey, root: Vec<u8>) -> Result<(), Error> {
    let cause =
        match tokio::time::timeout(CONNECT_TIMEOUT, handshake(target, root, is_remote)).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => error.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
    tracing::debug!(cluster = %target.cluster, cause, "endpoint probe failed");
    Err(connection_error(
        target,
        &"no TLS handshake with the guest's API server",
    ))
}

/// Excludes the operator's own Pod and link-local services.
fn is_remote(address: &SocketAddr) -> bool {
    let ip = address.ip().to_canonical();
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    !(is_link_local || ip.is_loopback() || ip.is_unspecified())
}

#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
async fn handshake(
    target: &ClientKey,
    root: Vec<u8>,
    may_dial: fn(&SocketAddr) -> bool,
) -> Result<Certificate, Error> {
    let connection_error = |error: &dyn std::fmt::Display| connection_error(target, error);
    let mut roots = rustls::RootCertStore::empty();
    roots
        .add(CertificateDer::from(root))
        .map_err(|error| connection_error(&error))?;
    let config = rustls::ClientConfig::builder()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let url: http::Uri = target
        .url
        .parse()
        .map_err(|error| connection_error(&error))?;
    let (host, port) = (url.host().unwrap_or_default(), url.port_u16());
    let name = ServerName::try_from(target.server_name.as_deref().unwrap_or(host).to_owned())
        .map_err(|error| connection_error(&error))?;
    let addresses: Vec<_> = tokio::net::lookup_host((host, port.unwrap_or(443)))
        .await
        .map_err(|error| connection_error(&error))?
        .filter(may_dial)
        .collect();
    let stream = tokio::net::TcpStream::connect(&*addresses)
        .await
        .map_err(|error| connection_error(&error))?;
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let tls = connector
        .connect(name, stream)
        .await
        .map_err(|error| connection_error(&error))?;
    let presented = tls.get_ref().1.peer_certificates().unwrap_or_default();
    let presented = presented
        .first()
        .ok_or_else(|| connection_error(&"no certificate"))?;
    Certificate::from_der(presented).map_err(|error| connection_error(&error))
}

fn connection_error(target: &ClientKey, error: &dyn std::fmt::Display) -> Error {
    Error::Connection {
        url: target.url.clone(),
        reason: error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    fn key(url: String) -> ClientKey {
        ClientKey {
            cluster: NamespacedName::new("tenant-a", "prod"),
            ca: CaKind::Kubernetes,
            secret_version: String::new(),
            url,
            server_name: None,
        }
    }

    #[test]
    fn local_addresses_are_not_remote() {
        for address in [
            "0.0.0.0:1",
            "169.254.0.7:1",
            "[fe80::1]:1",
            "[::ffff:127.0.0.1]:1",
        ] {
            assert!(!is_remote(&address.parse().unwrap()), "{address}");
        }
        assert!(is_remote(&"10.1.2.3:1".parse().unwrap()));
    }

    #[tokio::test]
    async fn endpoint_probe_does_not_dial_loopback() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let target = key(format!("https://{}", listener.local_addr().unwrap()));
        let pem = include_bytes!("../../../pki/tests/fixtures/authority-p256.crt");
        let root = CertificateDer::from_pem_slice(pem).unwrap().to_vec();
        let error = check_endpoint(&target, root).await.unwrap_err();
        assert!(
            error.to_string().ends_with("the guest's API server"),
            "{error}"
        );
        assert!(listener.accept().is_err());
    }

    #[tokio::test]
    async fn keeps_every_client_in_use_and_no_idle_one() {
        let client = bounded_client(Config::new("http://127.0.0.1:1".parse().unwrap())).unwrap();
        let calls = guestcluster_runtime::apply::Writer::new("test", READ_TIMEOUT);
        let cache = ClientCache::new(SecretReader::new(client.clone(), calls));
        let last_used = monotonic();
        for number in 0..500 {
            let client = client.clone();
            let cached = CachedClient { client, last_used };
            lock(&cache.clients).insert(key(format!("https://{number}")), cached);
        }
        let kept = [IDLE_TIMEOUT / 2, IDLE_TIMEOUT].map(|pause| {
            cache.evict_idle(last_used + pause);
            lock(&cache.clients).len()
        });
        assert_eq!(kept, [500, 0]);
    }

    #[tokio::test]
    async fn rejects_oversized_response() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let mut config = Config::new(url.parse().unwrap());
        // The system trust store may be empty.
        config.root_cert = Some(Vec::new());
        let client = bounded_client(config).unwrap();
        let guest = async {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut received = String::new();
            while stream.read_line(&mut received).await.unwrap() > "\r\n".len() {}
            let response = format!(
                "HTTP/1.1 200 OK\r\n\r\n{}",
                " ".repeat(MAX_RESPONSE_BYTES + 1)
            );
            // The client disconnects at the limit.
            let _ = stream.write_all(response.as_bytes()).await;
        };
        let request = http::Request::get("/readyz").body(Vec::new()).unwrap();
        let (response, ()) = tokio::join!(client.request_text(request), guest);
        let error = response.unwrap_err().to_string();
        assert!(error.contains("length limit exceeded"), "{error}");
    }
}
