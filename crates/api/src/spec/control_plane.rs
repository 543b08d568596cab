//! The control plane and the settings of its components.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::schema::is_default;
use super::{Endpoint, Machine, NodeConfig, Placement};
use crate::reserved_args;

/// The machines that run the guest's API servers and etcd.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[x_kube(validation = Rule::new("(has(self.encryptionAtRest) && self.encryptionAtRest) == (has(oldSelf.encryptionAtRest) && oldSelf.encryptionAtRest)")
    .message("encryptionAtRest is immutable, because API servers without the key could not read Secrets during the rollout: create a new cluster"))]
#[serde(rename_all = "camelCase")]
pub struct ControlPlane {
    /// Number of control-plane machines: 1, 3 or 5, each on a different host. Default: 3, or 1 with
    /// `profile: Lab`.
    #[serde(default = "three")]
    #[x_kube(validation = Rule::new("self in [1, 3, 5]")
        .message("replicas must be 1, 3 or 5: use 3 to survive one host failure, or 5 to survive two"))]
    pub replicas: i32,

    /// CPU, memory and disks of each machine.
    #[serde(default)]
    // kubeadm needs 1700Mi after the kernel's share. Sizes just under 2Gi, such as 2G, work.
    #[x_kube(validation = Rule::new("int(self.cpu) >= 2 && (!isQuantity(self.memory) || quantity(self.memory).compareTo(quantity('1750Mi')) >= 0)")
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

    /// Authentication with OpenID Connect tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oidc: Option<Oidc>,

    /// Encrypt the guest's Secrets in etcd with a generated key, which is stored in the Secret
    /// `<cluster>-encryption`. Immutable.
    #[serde(default, skip_serializing_if = "is_default")]
    pub encryption_at_rest: bool,

    /// Extra arguments of kube-apiserver.
    #[serde(default)]
    #[x_kube(validation = reserved_args::API_SERVER.rule())]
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
    pub etcd: Component,

    /// Maximum time to wait for a guest Node to drain, in seconds. With 0, PodDisruptionBudgets can
    /// block the drain indefinitely.
    #[serde(default)]
    #[schemars(range(min = 0, max = 86_400))]
    pub drain_timeout_seconds: i32,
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
            oidc: None,
            encryption_at_rest: false,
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
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(validation = Rule::new("!self.exists(k, k.startsWith('-'))")
        .message("extraArgs keys must not have leading dashes: use v instead of --v"))]
    pub extra_args: BTreeMap<String, String>,
}

/// Audit logging of the API server.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
pub struct Audit {
    /// An `audit.k8s.io/v1` Policy. `apiVersion` and `kind` may be omitted.
    #[schemars(schema_with = "audit_policy")]
    pub policy: serde_json::Map<String, serde_json::Value>,
}

/// Catches the usual mistakes that would keep kube-apiserver from starting.
fn audit_policy(_: &mut SchemaGenerator) -> Schema {
    let stages = json_schema!({
        "description": "Stages for which no event is logged.",
        "type": "array",
        "items": { "type": "string", "enum": ["RequestReceived", "ResponseStarted", "ResponseComplete", "Panic"] },
    });
    let level = json_schema!({
        "description": "How much of a matching request is logged.",
        "type": "string",
        "enum": ["None", "Metadata", "Request", "RequestResponse"],
    });
    json_schema!({
        "type": "object",
        "x-kubernetes-preserve-unknown-fields": true,
        "required": ["rules"],
        "properties": {
            "omitStages": stages,
            "rules": {
                "description": "Audit rules. The first match applies.",
                "type": "array",
                "minItems": 1,
                "items": {
                    "type": "object",
                    "x-kubernetes-preserve-unknown-fields": true,
                    "required": ["level"],
                    "properties": { "level": level, "omitStages": stages },
                },
            },
        },
    })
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
    /// Prefix of group names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub groups_prefix: Option<String>,
    /// PEM certificates of the provider's CA. Default: the machine's trust store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 65536))]
    pub ca: Option<String>,
}

fn a_year() -> String {
    "8760h".to_owned()
}

const fn three() -> i32 {
    3
}
