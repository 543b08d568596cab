//! Users and bearer tokens for the infrastructure API server.
//!
//! Each component has its own user, so the audit log attributes every write. KubeVirt's webhooks
//! also silently revert VMI status updates that do not come from a KubeVirt ServiceAccount.

use std::collections::BTreeMap;

use kube::config::AuthInfo;
use kube::{Client, Config};
use rand::RngExt;

use crate::addresses::API_PORT;

/// A component that talks to the API server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Identity {
    /// The developer, and the set-up code.
    Admin,
    /// kube-controller-manager.
    ControllerManager,
    /// kube-scheduler.
    Scheduler,
    /// kube-proxy.
    Proxy,
    /// The kubelets.
    Kubelet,
    /// The fake provisioner and CDI.
    Storage,
    /// The load-balancer allocator.
    LoadBalancer,
    /// virt-controller.
    VirtController,
    /// virt-api.
    VirtApi,
    /// The fake virt-handlers.
    VirtHandler,
}

impl Identity {
    /// Every identity.
    pub const ALL: [Self; 10] = [
        Self::Admin,
        Self::ControllerManager,
        Self::Scheduler,
        Self::Proxy,
        Self::Kubelet,
        Self::Storage,
        Self::LoadBalancer,
        Self::VirtController,
        Self::VirtApi,
        Self::VirtHandler,
    ];

    /// Returns the kubeconfig file name.
    pub fn file_name(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::ControllerManager => "kube-controller-manager",
            Self::Scheduler => "kube-scheduler",
            Self::Proxy => "kube-proxy",
            Self::Kubelet => "kubelet",
            Self::Storage => "storage",
            Self::LoadBalancer => "load-balancer",
            Self::VirtController => "virt-controller",
            Self::VirtApi => "virt-api",
            Self::VirtHandler => "virt-handler",
        }
    }

    /// Returns the Kubernetes user name.
    pub fn user(self) -> &'static str {
        match self {
            Self::Admin => "infra-admin",
            Self::ControllerManager => "system:kube-controller-manager",
            Self::Scheduler => "system:kube-scheduler",
            Self::Proxy => "system:kube-proxy",
            Self::Kubelet => "infra-kubelet",
            Self::Storage => "infra-storage",
            Self::LoadBalancer => "infra-load-balancer",
            Self::VirtController => "system:serviceaccount:kubevirt:kubevirt-controller",
            Self::VirtApi => "system:serviceaccount:kubevirt:kubevirt-apiserver",
            Self::VirtHandler => "system:serviceaccount:kubevirt:kubevirt-handler",
        }
    }

    /// Returns the user's groups. KubeVirt components get only KubeVirt's RBAC, and Kubernetes
    /// components only their bootstrap roles.
    fn groups(self) -> &'static str {
        match self {
            Self::Admin | Self::Kubelet | Self::Storage | Self::LoadBalancer => "system:masters",
            Self::ControllerManager | Self::Scheduler | Self::Proxy => "system:authenticated",
            Self::VirtController | Self::VirtApi | Self::VirtHandler => {
                "system:serviceaccounts,system:serviceaccounts:kubevirt"
            }
        }
    }
}

/// Bearer tokens, regenerated at each start.
#[derive(Debug, Clone)]
pub struct Tokens(BTreeMap<Identity, String>);

impl Tokens {
    /// Generates a token for every identity.
    pub fn generate() -> Self {
        let mut random = rand::rng();
        Self(
            Identity::ALL
                .into_iter()
                .map(|identity| (identity, format!("{:032x}", random.random::<u128>())))
                .collect(),
        )
    }

    pub(crate) fn token(&self, identity: Identity) -> &str {
        self.0.get(&identity).map_or("", String::as_str)
    }

    /// Renders kube-apiserver's `--token-auth-file`.
    pub fn auth_file(&self) -> String {
        let lines = Identity::ALL.map(|identity| {
            let (token, user) = (self.token(identity), identity.user());
            format!("{token},{user},{user},\"{}\"", identity.groups())
        });
        lines.join("\n") + "\n"
    }

    /// Renders a kubeconfig for `identity` that trusts the PEM file `ca_file`.
    pub fn kubeconfig(&self, identity: Identity, ca_file: &std::path::Path) -> String {
        self.kubeconfig_for(&server(), identity, ca_file)
    }

    /// Like [`Self::kubeconfig`], for another URL of the API server.
    pub fn kubeconfig_for(
        &self,
        server: &str,
        identity: Identity,
        ca_file: &std::path::Path,
    ) -> String {
        format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: infra\n\
             clusters:\n- name: infra\n  cluster:\n    server: {server}\n    certificate-authority: {}\n\
             users:\n- name: {user}\n  user:\n    token: {}\n\
             contexts:\n- name: infra\n  context: {{cluster: infra, user: \"{user}\"}}\n",
            ca_file.display(),
            self.token(identity),
            user = identity.user(),
        )
    }

    /// Creates a client for `identity`. `ca` is the DER-encoded CA certificate.
    pub fn client(&self, identity: Identity, ca: &[u8]) -> anyhow::Result<Client> {
        let mut config = Config::new(server().parse()?);
        config.root_cert = Some(vec![ca.to_vec()]);
        config.auth_info = AuthInfo {
            token: Some(self.token(identity).to_owned().into()),
            ..AuthInfo::default()
        };
        // Fakes must notice an injected outage instead of retrying for minutes.
        config.default_retry = false;
        Ok(Client::try_from(config)?)
    }
}

/// Returns the API server URL inside the network namespace.
fn server() -> String {
    format!("https://127.0.0.1:{API_PORT}")
}

#[cfg(test)]
mod tests {
    use super::{Identity, Tokens};

    #[test]
    fn tokens_are_unique() {
        let tokens = Tokens::generate();
        let file = tokens.auth_file();
        assert_eq!(file.lines().count(), Identity::ALL.len());
        let distinct: std::collections::BTreeSet<_> = file
            .lines()
            .filter_map(|line| line.split(',').next())
            .collect();
        assert_eq!(distinct.len(), Identity::ALL.len());
    }

    #[test]
    fn kubevirt_has_only_service_account_groups() {
        let tokens = Tokens::generate();
        let file = tokens.auth_file();
        let handler = file
            .lines()
            .find(|line| line.contains("kubevirt-handler"))
            .unwrap();
        assert!(handler.ends_with("\"system:serviceaccounts,system:serviceaccounts:kubevirt\""));
    }
}
