//! Turns kubeconfigs into client configurations.

use http::Uri;
use kube::Config;
use kube::config::{AuthInfo, Cluster, ExecAuthCluster, Kubeconfig, KubeconfigError};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::{self, PemObject as _};

use crate::client::proxy::{self, InvalidProxy};

/// Why a kubeconfig yields no configuration.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The kubeconfig selects no server.
    #[error("the kubeconfig has no current context with a server")]
    NoServer,
    /// The selected context is missing.
    #[error("context {0} does not exist")]
    NoContext(String),
    /// A field is invalid, or its file unreadable.
    #[error("{0}")]
    Field(KubeconfigError),
    /// The CA is not PEM.
    #[error("the certificate authority is not valid PEM")]
    Authority,
    /// The proxy is invalid.
    #[error(transparent)]
    Proxy(#[from] InvalidProxy),
}

/// Builds the configuration of `context`, or of the current one. Unlike kube's loader, it chooses the
/// proxy as client-go does.
pub fn resolve(kubeconfig: &Kubeconfig, context: Option<&str>) -> Result<Config, Error> {
    let name = context.or(kubeconfig.current_context.as_deref());
    let name = name.ok_or(Error::NoServer)?;
    let context = kubeconfig.contexts.iter().find(|named| named.name == name);
    let context = context.and_then(|named| named.context.as_ref());
    let context = context.ok_or_else(|| Error::NoContext(name.to_owned()))?;
    let mut clusters = kubeconfig.clusters.iter();
    let cluster = clusters.find(|named| named.name == context.cluster);
    let cluster = cluster.and_then(|named| named.cluster.as_ref());
    let cluster = cluster.ok_or(Error::NoServer)?;
    let mut users = kubeconfig.auth_infos.iter();
    let user = users.find(|named| Some(&named.name) == context.user.as_ref());
    let mut user = user
        .and_then(|named| named.auth_info.clone())
        .unwrap_or_default();

    let mut server = cluster.server.clone().ok_or(Error::NoServer)?;
    if !server.contains("://") {
        // client-go assumes plain HTTP, and sends no credentials.
        server.insert_str(0, "http://");
        user = AuthInfo {
            impersonate: user.impersonate,
            impersonate_groups: user.impersonate_groups,
            ..AuthInfo::default()
        };
    }
    let server = server
        .parse::<Uri>()
        .map_err(KubeconfigError::ParseClusterUrl);
    let mut config = Config::new(server.map_err(Error::Field)?);
    config.proxy_url = proxy::select(&config.cluster_url, cluster.proxy_url.as_deref())?;
    // This also loads the CA from its file.
    let loaded = ExecAuthCluster::try_from(cluster).map_err(Error::Field)?;
    if let Some(bundle) = &loaded.certificate_authority_data {
        let roots = CertificateDer::pem_slice_iter(bundle).map(|root| Ok(root?.to_vec()));
        let roots: Result<_, pem::Error> = roots.collect();
        config.root_cert = Some(roots.map_err(|_| Error::Authority)?);
    }
    if let Some(plugin) = &mut user.exec {
        plugin.cluster = plugin.provide_cluster_info.then_some(loaded);
    }
    config.auth_info = user;
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify == Some(true);
    config.tls_server_name.clone_from(&cluster.tls_server_name);
    if let Some(namespace) = &context.namespace {
        config.default_namespace.clone_from(namespace);
    }
    Ok(config)
}

/// Builds the configuration of an untrusted kubeconfig from a Secret. Exec plugins, file references
/// and proxies are rejected, or anyone who can write the Secret could run commands and read files as us.
///
/// # Errors
/// If the kubeconfig is invalid or uses a forbidden field.
pub fn config(text: &str) -> Result<Config, String> {
    let kubeconfig = Kubeconfig::from_yaml(text).map_err(|error| describe(&error))?;
    validate(&kubeconfig)?;
    resolve(&kubeconfig, None).map_err(|error| error.to_string())
}

/// Describes why a kubeconfig cannot be read. The parser's own message quotes lines with credentials.
pub fn describe(error: &KubeconfigError) -> String {
    let KubeconfigError::Parse(error) = error else {
        return error.to_string();
    };
    let line = error.location().map(|at| format!(" at line {}", at.line()));
    format!("the kubeconfig is invalid{}", line.unwrap_or_default())
}

fn validate(kubeconfig: &Kubeconfig) -> Result<(), String> {
    let users = kubeconfig
        .auth_infos
        .iter()
        .filter_map(|named| named.auth_info.as_ref());
    let clusters = kubeconfig
        .clusters
        .iter()
        .filter_map(|named| named.cluster.as_ref());
    let forbidden = users
        .filter_map(forbidden_user_field)
        .chain(clusters.filter_map(forbidden_cluster_field))
        .next();
    forbidden.map_or(Ok(()), |field| {
        Err(format!(
            "its kubeconfig uses {field}, which is not allowed: use only inline certificates, \
             keys or a token"
        ))
    })
}

fn forbidden_user_field(user: &AuthInfo) -> Option<&'static str> {
    [
        ("exec", user.exec.is_some()),
        ("auth-provider", user.auth_provider.is_some()),
        ("tokenFile", user.token_file.is_some()),
        ("client-certificate", user.client_certificate.is_some()),
        ("client-key", user.client_key.is_some()),
    ]
    .into_iter()
    .find_map(|(field, is_used)| is_used.then_some(field))
}

fn forbidden_cluster_field(cluster: &Cluster) -> Option<&'static str> {
    [
        (
            "certificate-authority",
            cluster.certificate_authority.is_some(),
        ),
        ("proxy-url", cluster.proxy_url.is_some()),
    ]
    .into_iter()
    .find_map(|(field, is_used)| is_used.then_some(field))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kubeconfig(user: &str, cluster: &str) -> Kubeconfig {
        let text = format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: c\ncontexts:\n\
             - name: c\n  context: {{ cluster: k, user: u }}\n\
             clusters:\n- name: k\n  cluster: {{ server: 'https://127.0.0.1:1'{cluster} }}\n\
             users:\n- name: u\n  user: {{ {user} }}\n"
        );
        Kubeconfig::from_yaml(&text).unwrap()
    }

    #[tokio::test]
    async fn errors_quote_no_credential() {
        for user in ["\n    token: hunter2\n      a: b", " hunter2"] {
            let error = config(&format!("users:\n- name: u\n  user:{user}\n"));
            let error = error.unwrap_err();
            assert!(
                error.contains("line ") && !error.contains("hunter2"),
                "{error}"
            );
        }
    }

    #[test]
    fn rejects_exec_files_and_proxies() {
        assert_eq!(validate(&kubeconfig("token: abc", "")), Ok(()));
        for (user, cluster, named) in [
            (
                "exec: { command: sh, apiVersion: client.authentication.k8s.io/v1 }",
                "",
                "exec",
            ),
            (
                "tokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token",
                "",
                "tokenFile",
            ),
            ("client-key: /etc/key", "", "client-key"),
            ("client-certificate: /etc/crt", "", "client-certificate"),
            (
                "token: abc",
                ", certificate-authority: /etc/ca",
                "certificate-authority",
            ),
            ("token: abc", ", proxy-url: 'http://somewhere'", "proxy-url"),
        ] {
            let reason = validate(&kubeconfig(user, cluster)).unwrap_err();
            assert!(reason.contains(named), "{named}: {reason}");
        }
    }
}
