//! Policy, identity and hardening inside a guest.

use kube::KubeSchema;
use kube::core::Rule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema::{URL_TEMPLATE, is_default};

/// Policy, identity and hardening inside the guest.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Security {
    /// Enforce the guest's NetworkPolicies with kube-network-policies. Default: from its first policy on.
    /// Has no effect with `addons.cni: None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_policies: Option<bool>,
    /// Apply the CIS Kubernetes Benchmark. That includes encryption at rest, so it can be turned off only
    /// with `controlPlane.encryptionAtRest`. A change replaces all machines.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hardened: bool,
    /// `Signed`: kubelets serve with certificates of the guest's CA. `Verified`: the API server also
    /// refuses any other. Default: `Verified` if `hardened`, `Signed` if `status.defaults` says so, as
    /// for a new guest, and otherwise `SelfSigned`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubelet_certificates: Option<KubeletCertificates>,
    /// HTTPS URL in the `iss` claim of service account tokens. `{namespace}` and `{name}` stand for
    /// the GuestCluster's. The ConfigMap `<cluster>-issuer` has the documents to serve there.
    /// A running guest can get a first issuer, which then stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    #[x_kube(validation = Rule::new(URL_TEMPLATE)
        .message("serviceAccountIssuer must be an HTTPS URL without a query or a trailing slash, such as \
                  https://oidc.example.com/{namespace}/{name}"))]
    pub service_account_issuer: Option<String>,
    /// ClusterRoles for groups of the OIDC provider.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub group_bindings: Vec<GroupBinding>,
}

impl Security {
    /// Returns `kubeletCertificates` or its default. `None` means self-signed.
    pub fn effective_kubelet_certificates(&self) -> Option<KubeletCertificates> {
        self.kubelet_certificates
            .or(self.hardened.then_some(KubeletCertificates::Verified))
            .filter(|own| *own != KubeletCertificates::SelfSigned)
    }
}

/// The serving certificates of kubelets.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum KubeletCertificates {
    /// Each kubelet signs its own.
    SelfSigned,
    /// The guest's CA signs them.
    Signed,
    /// The API server also verifies them.
    Verified,
}

/// Grants a ClusterRole to a group.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct GroupBinding {
    /// The group as the provider names it, without `oidc.groupsPrefix`.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("!self.matches('^(system|kubeadm|guestcluster):|[$][{]')")
        .message("group must be one of the provider's: it cannot start with system:, kubeadm: or guestcluster:, or contain a variable"))]
    pub group: String,
    /// A ClusterRole of the guest, such as `cluster-admin`, `edit` or `view`.
    #[schemars(length(min = 1, max = 200), pattern("^[A-Za-z0-9][-A-Za-z0-9._:]*$"))]
    pub cluster_role: String,
}

pub(super) fn has_groups_claim() -> Rule {
    Rule::new(
        "has(self.classRef) || !has(self.security) || !has(self.security.groupBindings) || \
         size(self.security.groupBindings) == 0 || !has(self.controlPlane.oidc) || has(self.controlPlane.oidc.groupsClaim)",
    )
    .message("security.groupBindings needs the users' groups: set controlPlane.oidc.groupsClaim")
}

/// Without a policy, the API server starts but sends nothing.
pub(super) fn has_audit_policy() -> Rule {
    Rule::new(
        "has(self.classRef) || !has(self.controlPlane.auditWebhook) || has(self.controlPlane.audit) || \
         (has(self.security) && has(self.security.hardened) && self.security.hardened)",
    )
    .message("controlPlane.auditWebhook needs an audit policy: set controlPlane.audit")
}
