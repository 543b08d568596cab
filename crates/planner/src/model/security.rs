//! What is observed and done for `spec.security`.

use std::collections::BTreeMap;

use guestcluster_api::status::GuestClusterStatus;
use guestcluster_pki::RequestedIdentity;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

/// Name of the add-on with `spec.security.groupBindings`.
pub const GROUP_BINDINGS: &str = "builtin.group-bindings";

/// Name of the add-on that enforces NetworkPolicies.
pub(crate) const POLICY_ENGINE: &str = "builtin.network-policies";

/// The guest's namespace in which dry runs ask Pod Security about workloads. No Pod runs there.
pub const CHECK_NAMESPACE: &str = "kube-node-lease";

/// An add-on that is being removed has no revision.
pub(crate) fn has_policy_engine(status: &GuestClusterStatus) -> bool {
    let mut addons = status.addons.iter();
    addons.any(|addon| addon.name == POLICY_ENGINE && !addon.revision.is_empty())
}

/// The observed state. `None` means unknown, or not needed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SecurityState {
    /// The requests for kubelet serving certificates that are pending or approved, and each machine's
    /// latest denied one.
    pub requests: Option<Vec<CertificateRequest>>,
    /// Why they cannot be listed.
    pub requests_error: Option<String>,
    /// Whether the guest has NetworkPolicies.
    pub has_policies: Option<bool>,
    /// While hardening waits: the Pods and idle workloads that Pod Security would refuse.
    pub refused_pods: Option<Result<Vec<String>, String>>,
    /// That check waits for [`SecurityAction::LabelCheckNamespace`].
    pub awaits_label: bool,
    /// The PEM certificates of the trusted Kubernetes CAs.
    pub ca_bundle: Option<String>,
    /// The trusted service account keys, as JSON Web Keys.
    pub keys: Option<Vec<BTreeMap<&'static str, String>>>,
    /// The issuer's ConfigMap. It has no name if it does not exist.
    pub published: Option<Box<ConfigMap>>,
}

/// A CertificateSigningRequest for the signer `kubernetes.io/kubelet-serving`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateRequest {
    /// Name.
    pub name: String,
    /// The version that was read.
    pub resource_version: String,
    /// The Node whose credentials created it, if any did.
    pub node: Option<String>,
    /// What it asks for. `None` if no kubelet would write it that way.
    pub identity: Option<RequestedIdentity>,
    /// It has been approved.
    pub approved: bool,
    /// Why it was denied, or could not be signed.
    pub denial: Option<String>,
    /// When it was made.
    pub created: Option<Timestamp>,
}

/// A write for `spec.security`.
#[derive(Clone, Debug, PartialEq)]
pub enum SecurityAction {
    /// Approve this request.
    Approve(CertificateRequest),
    /// Deny it for this reason.
    Deny(CertificateRequest, String),
    /// Apply the issuer's ConfigMap.
    PublishIssuer(Value),
    /// Have Pod Security warn of violations in [`CHECK_NAMESPACE`].
    LabelCheckNamespace,
}

impl SecurityAction {
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Approve(_) => "ApproveCertificate",
            Self::Deny(..) => "DenyCertificate",
            Self::PublishIssuer(_) => "PublishIssuer",
            Self::LabelCheckNamespace => "LabelCheckNamespace",
        }
    }

    pub(crate) fn subject(&self) -> String {
        match self {
            Self::Approve(request) | Self::Deny(request, _) => {
                format!("guest CSR {:.253}", request.name)
            }
            Self::PublishIssuer(object) => format!(
                "ConfigMap {}",
                object["metadata"]["name"].as_str().unwrap_or_default()
            ),
            Self::LabelCheckNamespace => format!("guest Namespace {CHECK_NAMESPACE}"),
        }
    }

    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Approve(_) => format!("Approved {}", self.subject()),
            Self::Deny(_, cause) => format!("Denied {}: {cause}", self.subject()),
            Self::PublishIssuer(_) => format!("Applied {}", self.subject()),
            Self::LabelCheckNamespace => format!("Labelled {}", self.subject()),
        }
    }
}
