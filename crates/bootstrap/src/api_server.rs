//! Audit logging, OIDC and encryption at rest, as flags and files of kube-apiserver.

use std::collections::BTreeMap;

use guestcluster_api::spec::AuditWebhook;
use guestcluster_pki::EncryptionKey;
use serde_json::{Map, Value, json};

use crate::patches::{SUFFIX, patch_file};
use crate::{NodeFile, hardening};

/// Where the public keys are, below the URL of a service account issuer.
pub const JWKS_PATH: &str = "/openid/v1/jwks";

// kubeadm already mounts the PKI directory into the API server.
const AUDIT_POLICY: &str = "/etc/kubernetes/pki/audit-policy.json";
const AUDIT_WEBHOOK: &str = "/etc/kubernetes/pki/audit-webhook.json";
const AUDIT_WEBHOOK_CA: &str = "/etc/kubernetes/pki/audit-webhook-ca.crt";
const OIDC_CA: &str = "/etc/kubernetes/pki/oidc-ca.crt";
pub(crate) const ENCRYPTION_CONFIG: &str = "/etc/kubernetes/pki/encryption-config.json";
const AUDIT_LOGS: &str = "/var/log/kubernetes/audit";

/// Optional features of the API server.
#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct ApiServerOptions {
    /// Fields of an audit Policy.
    pub audit_policy: Option<Map<String, Value>>,
    /// The receiver of audit events, with its URL expanded.
    pub audit_webhook: Option<AuditWebhook>,
    /// The `oidc-*` flags, except the CA file.
    pub oidc_args: BTreeMap<String, String>,
    /// PEM certificates of the OIDC provider's CA.
    pub oidc_ca: Option<String>,
    /// Secrets are encrypted in etcd.
    pub encryption_at_rest: bool,
    /// With `encryption_at_rest`: other API servers may lack the key, so Secrets are written without it.
    pub only_decrypts: bool,
    /// Required to render user-data with `encryption_at_rest`.
    pub encryption_key: Option<EncryptionKey>,
    /// Keys of other generations, which only decrypt.
    pub decryption_keys: Vec<EncryptionKey>,
    /// Harden the control plane. Without an `audit_policy`, a default one applies.
    pub hardened: bool,
    /// Accept only kubelet certificates of the cluster's CA.
    pub verifies_kubelets: bool,
    /// No other API server could take its clients, so it stays ready while etcd is slow.
    pub is_only_server: bool,
    /// The issuer of service account tokens. Default: kubeadm's.
    pub issuer: Option<String>,
    /// An issuer whose tokens are accepted too.
    pub other_issuer: Option<String>,
}

impl ApiServerOptions {
    /// Returns the flags by name. The user's `extraArgs` override them.
    pub fn args(&self) -> BTreeMap<String, String> {
        let mut args = self.oidc_args.clone();
        let mut set = |name: &str, value: &str| args.insert(name.to_owned(), value.to_owned());
        if self.policy().is_some() {
            set("audit-policy-file", AUDIT_POLICY);
            set("audit-log-path", &format!("{AUDIT_LOGS}/audit.log"));
            // Unrotated logs would fill the root disk.
            set("audit-log-maxsize", "100");
            set("audit-log-maxbackup", "5");
        }
        if self.audit_webhook.is_some() {
            // In the default mode, `batch`, no request waits for the receiver.
            set("audit-webhook-config-file", AUDIT_WEBHOOK);
            // Open connections write until the machine stops, which would lose the default's 30 s.
            set("audit-webhook-batch-max-wait", "250ms");
        }
        if self.oidc_ca.is_some() {
            set("oidc-ca-file", OIDC_CA);
        }
        if self.encryption_at_rest {
            set("encryption-provider-config", ENCRYPTION_CONFIG);
        }
        if self.verifies_kubelets {
            set(
                "kubelet-certificate-authority",
                "/etc/kubernetes/pki/ca.crt",
            );
        }
        if let Some(issuer) = &self.issuer {
            set("service-account-issuer", issuer);
            set("service-account-jwks-uri", &format!("{issuer}{JWKS_PATH}"));
        }
        for (name, value) in hardening::API_SERVER.iter().filter(|_| self.hardened) {
            set(name, value);
        }
        args
    }

    fn policy(&self) -> Option<Value> {
        let own = self.audit_policy.clone().map(Value::Object);
        own.or_else(|| self.hardened.then(hardening::audit_policy))
    }

    /// Returns kubeadm's `apiServer.extraVolumes`, if any are needed.
    pub fn volumes(&self) -> Option<Value> {
        let logs = self.policy().map(|_| {
            json!({
                "name": "audit-logs",
                "hostPath": AUDIT_LOGS,
                "mountPath": AUDIT_LOGS,
                "pathType": "DirectoryOrCreate",
            })
        });
        let token = self.audit_webhook.iter().flat_map(|own| &own.token_file);
        let token = token.map(|path| {
            json!({ "name": "audit-token", "hostPath": path, "mountPath": path, "pathType": "File", "readOnly": true })
        });
        let volumes: Vec<_> = logs.into_iter().chain(token).collect();
        (!volumes.is_empty()).then(|| volumes.into())
    }

    /// Returns the files that the flags refer to.
    pub fn files(&self) -> Vec<NodeFile> {
        let mut files = Vec::new();
        files.extend(self.hardened.then(hardening::admission_config));
        if let Some(mut policy) = self.policy() {
            policy["apiVersion"] = json!("audit.k8s.io/v1");
            policy["kind"] = json!("Policy");
            files.push(NodeFile::new(AUDIT_POLICY, "0644", policy.to_string()));
        }
        files.extend(self.audit_webhook.iter().flat_map(webhook_files));
        if let Some(ca) = &self.oidc_ca {
            files.push(NodeFile::new(OIDC_CA, "0644", ca.as_str()));
        }
        files.extend(self.other_issuer.as_deref().map(accept_issuer));
        if let Some(key) = &self.encryption_key {
            // secretbox, unlike aesgcm, needs no rotation after a number of writes.
            // All keys have one name, so that the current one is enough to read rewritten Secrets.
            let providers = std::iter::once(key).chain(&self.decryption_keys).map(|key| {
                json!({ "secretbox": { "keys": [{ "name": "key1", "secret": key.expose_base64().as_str() }] } })
            });
            let mut providers: Vec<_> = providers.chain([json!({ "identity": {} })]).collect();
            providers.rotate_right(self.only_decrypts.into());
            let config = json!({
                "apiVersion": "apiserver.config.k8s.io/v1",
                "kind": "EncryptionConfiguration",
                "resources": [{
                    "resources": ["secrets"],
                    "providers": providers,
                }],
            });
            files.push(NodeFile::new(ENCRYPTION_CONFIG, "0600", config.to_string()));
        }
        files
    }
}

/// The first issuer signs, and some releases of kubeadm sort repeated flags by value.
fn accept_issuer(issuer: &str) -> NodeFile {
    let flag = format!("--service-account-issuer={issuer}");
    let patch = json!([{ "op": "add", "path": "/spec/containers/0/command/-", "value": flag }]);
    patch_file(&format!("kube-apiserver-issuer{SUFFIX}+json.json"), &patch)
}

fn webhook_files(webhook: &AuditWebhook) -> Vec<NodeFile> {
    let mut files = Vec::new();
    let (mut cluster, mut user) = (json!({ "server": webhook.url }), json!({}));
    if let Some(ca) = &webhook.ca {
        cluster["certificate-authority"] = json!(AUDIT_WEBHOOK_CA);
        files.push(NodeFile::new(AUDIT_WEBHOOK_CA, "0644", ca.as_str()));
    }
    if let Some(path) = &webhook.token_file {
        user["tokenFile"] = json!(path);
    }
    let kubeconfig = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{ "name": "audit", "cluster": cluster }],
        "users": [{ "name": "audit", "user": user }],
        "contexts": [{ "name": "audit", "context": { "cluster": "audit", "user": "audit" } }],
        "current-context": "audit",
    });
    files.push(NodeFile::new(AUDIT_WEBHOOK, "0600", kubeconfig.to_string()));
    files
}
