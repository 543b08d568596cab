//! Loads untrusted kubeconfigs from Secrets. Exec plugins, file references and proxies are
//! rejected, or anyone who can write the Secret could run commands and read files as us.

use kube::Config;
use kube::config::{AuthInfo, Cluster, KubeConfigOptions, Kubeconfig};

/// Builds a client configuration from the current context.
///
/// # Errors
/// If the kubeconfig is invalid or uses a forbidden field.
pub async fn config(text: &str) -> Result<Config, String> {
    let kubeconfig = Kubeconfig::from_yaml(text).map_err(|error| error.to_string())?;
    validate(&kubeconfig)?;
    let options = KubeConfigOptions::default();
    let config = Config::from_custom_kubeconfig(kubeconfig, &options).await;
    config.map_err(|error| error.to_string())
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
