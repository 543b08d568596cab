//! Renders and parses kubeconfigs.

use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::{Certificate, ClientCredentials, Error, KUBECONFIG_KEY, PrivateKey, SecretData};

/// Inputs for rendering a kubeconfig.
#[derive(Clone, Debug)]
pub struct Kubeconfig<'a> {
    /// Name of the cluster; the user becomes `<cluster>-admin`, the context
    /// `<cluster>-admin@<cluster>`, as Cluster API names them.
    pub cluster: &'a str,
    /// `https://host:port`.
    pub server: &'a str,
    /// The CA of the API servers.
    pub ca: &'a Certificate,
    /// The client certificate and key.
    pub credentials: &'a ClientCredentials,
}

/// A rendered kubeconfig. It holds a private key, so `Debug` redacts it.
#[derive(Clone)]
pub struct KubeconfigDocument(Zeroizing<String>);

impl fmt::Debug for KubeconfigDocument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KubeconfigDocument(<redacted>)")
    }
}

impl KubeconfigDocument {
    /// Returns the text, including the private key.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Returns the `data` of the kubeconfig Secret.
    pub fn to_secret(&self) -> SecretData {
        SecretData::from_iter([(KUBECONFIG_KEY, self.expose())])
    }
}

impl Kubeconfig<'_> {
    /// Renders the kubeconfig as YAML.
    pub fn render(&self) -> Result<KubeconfigDocument, Error> {
        self.render_with("")
    }

    /// Renders a kubeconfig that verifies the server's certificate against `name` instead of its host.
    pub fn render_with_server_name(&self, name: &str) -> Result<KubeconfigDocument, Error> {
        check_name(name)?;
        self.render_with(&format!("\n    tls-server-name: \"{name}\""))
    }

    fn render_with(&self, server_name: &str) -> Result<KubeconfigDocument, Error> {
        check_name(self.cluster)?;
        check_server(self.server)?;
        let (cluster, server) = (self.cluster, self.server);
        let ca = STANDARD.encode(self.ca.pem());
        let certificate = STANDARD.encode(self.credentials.certificate.pem());
        let key = Zeroizing::new(STANDARD.encode(self.credentials.key.expose_pem()));
        Ok(KubeconfigDocument(Zeroizing::new(format!(
            "apiVersion: v1
kind: Config
clusters:
- name: \"{cluster}\"
  cluster:
    server: \"{server}\"{server_name}
    certificate-authority-data: {ca}
users:
- name: \"{cluster}-admin\"
  user:
    client-certificate-data: {certificate}
    client-key-data: {key}
contexts:
- name: \"{cluster}-admin@{cluster}\"
  context:
    cluster: \"{cluster}\"
    user: \"{cluster}-admin\"
current-context: \"{cluster}-admin@{cluster}\"
preferences: {{}}
",
            key = key.as_str()
        ))))
    }
}

/// The non-secret parts of a kubeconfig.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KubeconfigFacts {
    /// `https://host:port`.
    pub server: String,
    /// The CA of the API servers.
    pub ca: Certificate,
    /// The client certificate.
    pub client: Certificate,
}

impl KubeconfigFacts {
    /// Parses the current context, which must have inline certificates and a matching key.
    pub fn read(text: &str) -> Result<Self, Error> {
        let invalid = |reason: &str| Error::MalformedKubeconfig(reason.to_owned());
        let file: File = serde_saphyr::from_str(text)
            .map_err(|_| invalid("not a YAML Config with inline certificates"))?;
        let context = find(&file.contexts, &file.current_context)
            .ok_or_else(|| invalid("current context not found"))?;
        let cluster = find(&file.clusters, &context.cluster)
            .ok_or_else(|| invalid("cluster of the current context not found"))?;
        let user = find(&file.users, &context.user)
            .ok_or_else(|| invalid("user of the current context not found"))?;
        let client = Certificate::from_pem(&decode(&user.client_certificate_data)?)?;
        if !client.matches(&PrivateKey::from_pem(&decode(&user.client_key_data)?)?)? {
            return Err(Error::KeyMismatch("client certificate"));
        }
        Ok(Self {
            server: cluster.server.clone(),
            ca: Certificate::from_pem(&decode(&cluster.certificate_authority_data)?)?,
            client,
        })
    }

    /// Reads the kubeconfig in a Secret.
    pub fn from_secret(data: &SecretData) -> Result<Self, Error> {
        Self::read(data.text(KUBECONFIG_KEY)?)
    }
}

fn decode(data: &str) -> Result<Zeroizing<String>, Error> {
    let invalid =
        || Error::MalformedKubeconfig("a certificate or key is not valid base64".to_owned());
    let bytes = STANDARD.decode(data).map_err(|_| invalid())?;
    String::from_utf8(bytes)
        .map(Zeroizing::new)
        .map_err(|_| invalid())
}

fn check_name(name: &str) -> Result<(), Error> {
    let valid = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    if !name.is_empty() && name.chars().all(valid) {
        Ok(())
    } else {
        Err(Error::MalformedName(name.to_owned()))
    }
}

fn check_server(server: &str) -> Result<(), Error> {
    let valid = |c: char| c.is_ascii_alphanumeric() || "-.:[]".contains(c);
    match server.strip_prefix("https://") {
        Some(rest) if !rest.is_empty() && rest.chars().all(valid) => Ok(()),
        _ => Err(Error::MalformedServer(server.to_owned())),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct File {
    clusters: Vec<Named<Cluster>>,
    users: Vec<Named<User>>,
    contexts: Vec<Named<Context>>,
    current_context: String,
}

/// An entry of `clusters`, `users` or `contexts`.
#[derive(Deserialize)]
struct Named<T> {
    name: String,
    #[serde(alias = "cluster", alias = "user", alias = "context")]
    value: T,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Cluster {
    server: String,
    certificate_authority_data: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct User {
    client_certificate_data: String,
    client_key_data: Zeroizing<String>,
}

#[derive(Deserialize)]
struct Context {
    cluster: String,
    user: String,
}

fn find<'a, T>(list: &'a [Named<T>], name: &str) -> Option<&'a T> {
    list.iter()
        .find(|entry| entry.name == name)
        .map(|entry| &entry.value)
}
