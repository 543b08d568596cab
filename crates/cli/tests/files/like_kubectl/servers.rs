//! Two API servers and three kinds of proxy on loopback, which record what they see.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use guestcluster_infra::https::Ca;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

/// Each is a variable of the cases, which holds a port.
const LISTENERS: [&str; 6] = ["A", "B", "PLAIN", "PROXY", "TLS_PROXY", "SOCKS"];

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub struct Servers {
    ports: Vec<(String, String)>,
    shared: Arc<Shared>,
    _tasks: JoinSet<()>,
}

struct Shared {
    tls: TlsAcceptor,
    proxy: Mutex<Vec<String>>,
    request: Mutex<Vec<String>>,
}

impl Servers {
    pub async fn start(ca: &Ca, pki: &Path) -> Self {
        let shared = Arc::new(Shared {
            tls: acceptor(ca, pki),
            proxy: Mutex::default(),
            request: Mutex::default(),
        });
        let (mut ports, mut tasks) = (Vec::new(), JoinSet::new());
        for name in LISTENERS {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let port = listener.local_addr().unwrap().port();
            ports.push((name.to_owned(), port.to_string()));
            let shared = Arc::clone(&shared);
            tasks.spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    let shared = Arc::clone(&shared);
                    tokio::spawn(async move { Box::pin(shared.accept(name, stream)).await });
                }
            });
        }
        Self {
            ports,
            shared,
            _tasks: tasks,
        }
    }

    pub fn variables(&self) -> Vec<(String, String)> {
        let mut variables = self.ports.clone();
        // Without a server, kubectl would try localhost:8080. This proxy refuses such requests.
        let (_, proxy) = &self.ports[3];
        let default = format!("http://127.0.0.1:{proxy}");
        variables.push(("KUBERNETES_MASTER".to_owned(), default));
        variables
    }

    /// Describes the last use of a proxy, and the last request for a namespaced object.
    pub fn seen(&self) -> Vec<String> {
        let facts = [&self.shared.proxy, &self.shared.request];
        facts.map(|facts| facts.lock().unwrap().clone()).concat()
    }
}

impl Shared {
    async fn accept(&self, name: &str, stream: TcpStream) -> io::Result<()> {
        match name {
            "PLAIN" => self.serve(name, stream, None).await,
            "PROXY" => self.http_proxy(name, stream).await,
            "TLS_PROXY" => Box::pin(self.http_proxy(name, self.tls.accept(stream).await?)).await,
            "SOCKS" => self.socks_proxy(stream).await,
            _ => self.serve_tls(name, stream).await,
        }
    }

    async fn serve_tls(&self, name: &str, stream: impl Stream) -> io::Result<()> {
        let stream = self.tls.accept(stream).await?;
        let certificates = stream.get_ref().1.peer_certificates();
        let certificate = certificates.map(|_| "certificate".to_owned());
        self.serve(name, stream, certificate).await
    }

    async fn serve(
        &self,
        name: &str,
        mut stream: impl Stream,
        certificate: Option<String>,
    ) -> io::Result<()> {
        let head = Head::read(&mut stream).await?;
        self.respond(name, stream, &head, certificate).await
    }

    async fn respond(
        &self,
        name: &str,
        mut stream: impl Stream,
        head: &Head,
        certificate: Option<String>,
    ) -> io::Result<()> {
        let path = head.target.path();
        let (prefix, _) = path.split_once("/api").unwrap_or_default();
        let (code, body) = if let Some((_, rest)) = path.split_once("/namespaces/") {
            // kubectl also asks whether the namespace exists.
            let namespace = rest.split('/').next().unwrap();
            let mut facts = vec![format!("server={name}{prefix}")];
            facts.push(format!("namespace={namespace}"));
            facts.extend(certificate);
            facts.extend(head.credentials("authorization"));
            for (header, label) in [("impersonate-user", "as"), ("impersonate-group", "group")] {
                facts.extend(head.values(header).map(|value| format!("{label}={value}")));
            }
            *self.request.lock().unwrap() = facts;
            (
                404,
                json!({ "kind": "Status", "apiVersion": "v1", "code": 404 }),
            )
        } else if path.ends_with("/api") {
            (200, json!({ "kind": "APIVersions", "versions": ["v1"] }))
        } else {
            let secrets = json!({ "name": "secrets", "kind": "Secret", "namespaced": true });
            (200, json!({ "groupVersion": "v1", "resources": [secrets] }))
        };
        let body = body.to_string();
        let response = format!(
            "HTTP/1.1 {code} -\r\nConnection: close\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await
    }

    /// Proxies connect nowhere, but answer as the server.
    async fn http_proxy(&self, name: &str, mut stream: impl Stream) -> io::Result<()> {
        let head = Head::read(&mut stream).await?;
        let Some(host) = head.target.host() else {
            return stream.write_all(b"HTTP/1.0 400 -\r\n\r\n").await;
        };
        let mut facts = vec![format!("{name} {} {host}", head.method)];
        facts.extend(head.credentials("proxy-authorization"));
        let is_refused = facts.iter().any(|fact| fact.ends_with(":wrong"));
        *self.proxy.lock().unwrap() = facts;
        if is_refused {
            return stream.write_all(b"HTTP/1.0 407 -\r\n\r\n").await;
        }
        if head.method != "CONNECT" {
            return self.respond("proxied", stream, &head, None).await;
        }
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        self.serve_tls("proxied", stream).await
    }

    async fn socks_proxy(&self, mut stream: TcpStream) -> io::Result<()> {
        stream.read_u8().await?;
        let has_password = counted(&mut stream).await?.contains('\u{2}');
        stream.write_all(&[5, 2 * u8::from(has_password)]).await?;
        let mut login = None;
        if has_password {
            stream.read_u8().await?;
            let (user, password) = (counted(&mut stream).await?, counted(&mut stream).await?);
            login = Some(format!("basic={user}:{password}"));
            stream.write_all(&[1, 0]).await?;
        }
        let host = match stream.read_u32().await?.to_be_bytes() {
            [_, _, _, 1] => Ipv4Addr::from(stream.read_u32().await?).to_string(),
            _ => counted(&mut stream).await?,
        };
        let port = stream.read_u16().await?;
        let target = format!("SOCKS {host}:{port}");
        *self.proxy.lock().unwrap() = [target].into_iter().chain(login).collect();
        stream.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await?;
        match port {
            80 => self.serve("proxied", stream, None).await,
            _ => self.serve_tls("proxied", stream).await,
        }
    }
}

/// Reads a length and that many bytes.
async fn counted(stream: &mut TcpStream) -> io::Result<String> {
    let mut bytes = vec![0; stream.read_u8().await?.into()];
    stream.read_exact(&mut bytes).await?;
    Ok(String::from_utf8(bytes).unwrap())
}

struct Head {
    method: String,
    target: http::Uri,
    text: String,
}

impl Head {
    async fn read(stream: &mut impl Stream) -> io::Result<Self> {
        let mut text = String::new();
        while !text.ends_with("\r\n\r\n") {
            text.push(stream.read_u8().await?.into());
        }
        let mut words = text.split(' ');
        Ok(Self {
            method: words.next().unwrap().to_owned(),
            target: words.next().unwrap().parse().unwrap(),
            text,
        })
    }

    fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        let headers = self.text.lines().filter_map(|line| line.split_once(": "));
        headers.filter_map(move |(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
    }

    fn credentials(&self, header: &str) -> Option<String> {
        Some(match self.values(header).next()?.split_once(' ') {
            Some(("Basic", data)) => {
                let pair = STANDARD.decode(data).unwrap();
                format!("basic={}", String::from_utf8_lossy(&pair))
            }
            other => format!("token={}", other.unwrap_or_default().1),
        })
    }
}

#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
fn acceptor(ca: &Ca, pki: &Path) -> TlsAcceptor {
    let (certificate, key) = (pki.join("server.crt"), pki.join("server.key"));
    if !certificate.exists() {
        let names = ["127.0.0.1", "0.0.0.0", "localhost", "api.example.test"];
        let names = names.map(str::to_owned).into();
        ca.issue("server", "server", names).unwrap();
    }
    let chain = vec![CertificateDer::from_pem_file(certificate).unwrap()];
    let config = ServerConfig::builder()
        .with_client_cert_verifier(Arc::new(AnyClient))
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(key).unwrap());
    Arc::new(config.unwrap()).into()
}

/// rustls cannot verify v1 certificates, which the API server accepts.
#[derive(Debug)]
struct AnyClient;

impl ClientCertVerifier for AnyClient {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}
