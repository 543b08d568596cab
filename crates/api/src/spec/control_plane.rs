//! The control plane and the settings of its components.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::schema::{PEM_CERTIFICATE, URL_TEMPLATE, is_default};
use super::{Endpoint, Machine, NodeConfig, Placement};
use crate::reserved_args;

/// The machines that run the guest's API servers and etcd.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = conflict("has(self.audit)", "audit", "audit-policy-file"))]
#[x_kube(validation = conflict("has(self.auditWebhook)", "auditWebhook", "audit-webhook-config-file"))]
#[x_kube(validation = conflict("has(self.oidc)", "oidc", "authentication-config"))]
#[x_kube(validation = conflict("has(self.encryptionAtRest) && self.encryptionAtRest", "encryptionAtRest", "encryption-provider-config"))]
pub struct ControlPlane {
    /// Number of control-plane machines: 1, 3 or 5, each on a different host. Default: 3, or 1 with
    /// `profile: Lab`.
    #[serde(default = "three", skip_serializing_if = "is_default")]
    #[x_kube(validation = Rule::new("self in [1, 3, 5]")
        .message("replicas must be 1, 3 or 5: use 3 to survive one host failure, or 5 to survive two"))]
    pub replicas: i32,

    /// CPU, memory and disks of each machine.
    #[serde(default)]
    // kubeadm needs a MemTotal of 1700Mi, and the kernel keeps up to 135Mi of such a VM.
    #[x_kube(validation = Rule::new("int(self.cpu) >= 2 && (!isQuantity(self.memory) || quantity(self.memory).compareTo(quantity('1850Mi')) >= 0)")
        .message("the machine is too small for kubeadm: give a control plane at least 2 CPUs and 2Gi of memory"))]
    #[x_kube(validation = Rule::new("!has(self.cpuOvercommit)")
        .message("control-plane machines are always Guaranteed: remove cpuOvercommit"))]
    pub machine: Machine,

    /// Node settings for control-plane machines, merged over `spec.node`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node: NodeConfig,

    /// Hosts that the control-plane VMs may be scheduled on.
    #[serde(default)]
    pub placement: Placement,

    /// How the guest's API server is exposed.
    #[serde(default)]
    pub endpoint: Endpoint,

    /// Lifetime of a machine's certificates, in hours or minutes, such as `8760h` (kubeadm's
    /// `certificateValidityPeriod`). The machine is replaced when a third of it remains.
    #[serde(default = "a_year")]
    #[schemars(length(max = 10))]
    #[x_kube(validation = Rule::new("self.matches('^[1-9][0-9]*[hm]$') && duration(self) >= duration('2m') && duration(self) <= duration('87600h')")
        .message("certificateValidityPeriod must be in hours or minutes, from 2m to 87600h, such as 8760h"))]
    pub certificate_validity_period: String,

    /// Audit logging to `/var/log/kubernetes/audit/audit.log` on each control-plane machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit: Option<Audit>,

    /// A receiver that gets the audit events too, because a machine's log is deleted with it. Needs
    /// `audit` or `security.hardened`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit_webhook: Option<AuditWebhook>,

    /// Authentication with OpenID Connect tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oidc: Option<Oidc>,

    /// Encrypt the guest's Secrets in etcd with a generated key, which is stored in the Secret
    /// `<cluster>-encryption`. It can be turned on in a running guest, but not off. Default: true if
    /// `status.defaults` says so, as for a new guest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_at_rest: Option<bool>,

    /// Extra arguments of kube-apiserver.
    #[serde(default)]
    #[x_kube(validation = reserved_args::API_SERVER.rule())]
    #[x_kube(validation = Rule::new("!has(self.extraArgs) || !['anonymous-auth', 'enable-bootstrap-token-auth'].exists(k, k in self.extraArgs && !(self.extraArgs[k] in ['true', 'True', 'TRUE', 't', 'T', '1']))")
        .message("readiness probes and kubeadm join need anonymous-auth and enable-bootstrap-token-auth: remove them from extraArgs"))]
    pub api_server: Component,
    /// Extra arguments of kube-controller-manager.
    #[serde(default)]
    #[x_kube(validation = reserved_args::CONTROLLER_MANAGER.rule())]
    pub controller_manager: Component,
    /// Extra arguments of kube-scheduler.
    #[serde(default)]
    pub scheduler: Component,
    /// Extra arguments of etcd.
    #[serde(default)]
    #[x_kube(validation = reserved_args::ETCD.rule())]
    // Not in `reserved_args`, which would invalidate stored specs that have it.
    #[x_kube(validation = Rule::new("!has(self.extraArgs) || !('experimental-peer-skip-client-san-verification' in self.extraArgs)")
        .message("the operator manages experimental-peer-skip-client-san-verification: remove it from extraArgs"))]
    pub etcd: Component,

    /// Maximum time to wait for a guest Node to drain, in seconds. With 0, PodDisruptionBudgets can
    /// block the drain indefinitely.
    #[serde(default)]
    #[schemars(range(min = 0, max = 86_400))]
    pub drain_timeout_seconds: i32,
}

impl ControlPlane {
    /// Returns whether `encryptionAtRest` is true.
    pub const fn encrypts(&self) -> bool {
        matches!(self.encryption_at_rest, Some(true))
    }
}

impl Default for ControlPlane {
    fn default() -> Self {
        Self {
            replicas: three(),
            machine: Machine::default(),
            node: NodeConfig::default(),
            placement: Placement::default(),
            endpoint: Endpoint::default(),
            certificate_validity_period: a_year(),
            audit: None,
            audit_webhook: None,
            oidc: None,
            encryption_at_rest: None,
            api_server: Component::default(),
            controller_manager: Component::default(),
            scheduler: Component::default(),
            etcd: Component::default(),
            drain_timeout_seconds: 0,
        }
    }
}

/// A component of the control plane.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Component {
    /// Arguments by name, without leading dashes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(transform = crate::rules::extra_args)]
    pub extra_args: BTreeMap<String, String>,
}

/// Audit logging of the API server.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
pub struct Audit {
    /// An `audit.k8s.io/v1` Policy. `apiVersion` and `kind` may be omitted.
    #[schemars(schema_with = "audit_policy")]
    pub policy: serde_json::Map<String, serde_json::Value>,
}

/// A receiver of audit events.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct AuditWebhook {
    /// HTTPS URL that the events are posted to. They do not name their cluster, so `{namespace}` and
    /// `{name}` stand for the GuestCluster's.
    #[schemars(length(max = 1000))]
    #[x_kube(validation = Rule::new(URL_TEMPLATE)
        .message("url must be an HTTPS URL without credentials, a query or a trailing slash, such as \
                  https://audit.example.com/{namespace}/{name}"))]
    pub url: String,
    /// PEM certificates of the receiver's CA. Default: the machine's trust store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 65536), pattern(PEM_CERTIFICATE))]
    pub ca: Option<String>,
    /// Path of the entry of `controlPlane.node.files` that holds a bearer token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), pattern("^(/[-A-Za-z0-9_][-A-Za-z0-9._]*)+$"))]
    pub token_file: Option<String>,
}

/// Rejects an API server flag while `field` is in use.
fn conflict(is_set: &str, field: &str, flag: &str) -> kube::core::Rule {
    let rule = format!(
        "!({is_set} && has(self.apiServer.extraArgs) && '{flag}' in self.apiServer.extraArgs)"
    );
    let message = format!("{flag} conflicts with {field}: remove it from apiServer.extraArgs");
    kube::core::Rule::new(rule).message(message.as_str())
}

/// Lists every field, so that the policy is bounded and a typo is caught at admission.
fn audit_policy(_: &mut SchemaGenerator) -> Schema {
    let text = |description: &str| json_schema!({ "description": description, "type": "string", "maxLength": 253 });
    let one_of = |description: &str, values: &[&str]| json_schema!({ "description": description, "type": "string", "enum": values });
    let list = |description: &str, items: Schema| json_schema!({ "description": description, "type": "array", "maxItems": 32, "items": items });
    let names = |description| {
        list(
            description,
            json_schema!({ "type": "string", "maxLength": 253 }),
        )
    };
    let stage = one_of(
        "A stage.",
        &[
            "RequestReceived",
            "ResponseStarted",
            "ResponseComplete",
            "Panic",
        ],
    );
    let stages = list("Stages for which no event is logged.", stage);
    let omit = json_schema!({ "description": "Do not log managed fields.", "type": "boolean" });
    let resources = json_schema!({ "type": "object", "properties": {
        "group": text("API group."),
        "resources": names("Resources in the group."),
        "resourceNames": names("Object names."),
    }});
    let rule = json_schema!({ "type": "object", "required": ["level"], "properties": {
        "level": one_of("How much of a request is logged.", &["None", "Metadata", "Request", "RequestResponse"]),
        "users": names("Users to match."),
        "userGroups": names("Groups to match."),
        "verbs": names("Verbs to match."),
        "namespaces": names("Namespaces to match."),
        "nonResourceURLs": names("URL paths to match."),
        "resources": list("Resources to match.", resources),
        "omitStages": stages,
        "omitManagedFields": omit,
    }});
    json_schema!({ "type": "object", "required": ["rules"], "properties": {
        "apiVersion": one_of("Optional.", &["audit.k8s.io/v1"]),
        "kind": one_of("Optional.", &["Policy"]),
        "metadata": { "description": "Ignored.", "type": "object", "properties": { "name": text("Ignored.") } },
        "omitStages": stages,
        "omitManagedFields": omit,
        "rules": {
            "description": "Audit rules. The first match applies.",
            "type": "array", "minItems": 1, "maxItems": 64, "items": rule,
        },
    }})
}

/// An OpenID Connect provider.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Oidc {
    /// HTTPS URL of the provider, as in the `iss` claim.
    #[serde(rename = "issuerURL")]
    #[schemars(length(max = 1000), pattern(r"^https://[^\s?#@]+$"))]
    pub issuer_url: String,
    /// The audience that tokens must have.
    #[serde(rename = "clientID")]
    #[schemars(length(min = 1, max = 253))]
    pub client_id: String,
    /// Claim with the user name. Default: `sub`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub username_claim: Option<String>,
    /// Prefix of user names; `-` for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub username_prefix: Option<String>,
    /// Claim with the user's groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub groups_claim: Option<String>,
    /// Prefix of group names. Without one, the provider can make a user an administrator. Default:
    /// `oidc:` if `status.defaults` says so, as for a new guest. The empty string means none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub groups_prefix: Option<String>,
    /// PEM certificates of the provider's CA. Default: the machine's trust store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 65536), pattern(PEM_CERTIFICATE))]
    pub ca: Option<String>,
}

fn a_year() -> String {
    "8760h".to_owned()
}

const fn three() -> i32 {
    3
}
