//! Audit logging, OIDC and encryption at rest, as flags and files of kube-apiserver.

use std::collections::BTreeMap;

use guestcluster_pki::EncryptionKey;
use serde_json::{Map, Value, json};

use crate::NodeFile;

// kubeadm already mounts the PKI directory into the API server.
const AUDIT_POLICY: &str = "/etc/kubernetes/pki/audit-policy.json";
const OIDC_CA: &str = "/etc/kubernetes/pki/oidc-ca.crt";
const ENCRYPTION_CONFIG: &str = "/etc/kubernetes/pki/encryption-config.json";
const AUDIT_LOGS: &str = "/var/log/kubernetes/audit";

/// Optional features of the API server.
#[derive(Clone, Debug, Default)]
pub struct ApiServerOptions {
    /// Fields of an audit Policy.
    pub audit_policy: Option<Map<String, Value>>,
    /// The `oidc-*` flags, except the CA file.
    pub oidc_args: BTreeMap<String, String>,
    /// PEM certificates of the OIDC provider's CA.
    pub oidc_ca: Option<String>,
    /// Secrets are encrypted in etcd.
    pub encryption_at_rest: bool,
    /// Required to render user-data with `encryption_at_rest`.
    pub encryption_key: Option<EncryptionKey>,
    /// Keys of other generations, which only decrypt.
    pub decryption_keys: Vec<EncryptionKey>,
}

impl ApiServerOptions {
    /// Returns the flags by name. The user's `extraArgs` override them.
    pub fn args(&self) -> BTreeMap<String, String> {
        let mut args = self.oidc_args.clone();
        let mut set = |name: &str, value: &str| args.insert(name.to_owned(), value.to_owned());
        if self.audit_policy.is_some() {
            set("audit-policy-file", AUDIT_POLICY);
            set("audit-log-path", &format!("{AUDIT_LOGS}/audit.log"));
            // Unrotated logs would fill the root disk.
            set("audit-log-maxsize", "100");
            set("audit-log-maxbackup", "5");
        }
        if self.oidc_ca.is_some() {
            set("oidc-ca-file", OIDC_CA);
        }
        if self.encryption_at_rest {
            set("encryption-provider-config", ENCRYPTION_CONFIG);
        }
        args
    }

    /// Returns kubeadm's `apiServer.extraVolumes`, if any are needed.
    pub fn volumes(&self) -> Option<Value> {
        self.audit_policy.as_ref().map(|_| {
            json!([{
                "name": "audit-logs",
                "hostPath": AUDIT_LOGS,
                "mountPath": AUDIT_LOGS,
                "pathType": "DirectoryOrCreate",
            }])
        })
    }

    /// Returns the files that the flags refer to.
    pub fn files(&self) -> Vec<NodeFile> {
        let mut files = Vec::new();
        if let Some(policy) = &self.audit_policy {
            let mut policy = json!(policy);
            policy["apiVersion"] = json!("audit.k8s.io/v1");
            policy["kind"] = json!("Policy");
            files.push(NodeFile::new(AUDIT_POLICY, "0644", policy.to_string()));
        }
        if let Some(ca) = &self.oidc_ca {
            files.push(NodeFile::new(OIDC_CA, "0644", ca.as_str()));
        }
        if let Some(key) = &self.encryption_key {
            // secretbox, unlike aesgcm, needs no rotation after a number of writes.
            // All keys have one name, so that the current one is enough to read rewritten Secrets.
            let providers = std::iter::once(key).chain(&self.decryption_keys).map(|key| {
                json!({ "secretbox": { "keys": [{ "name": "key1", "secret": key.expose_base64().as_str() }] } })
            });
            let providers: Value = providers.chain([json!({ "identity": {} })]).collect();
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
