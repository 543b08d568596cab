//! What a hardened guest adds to kubeadm's defaults. `docs/reference/hardening.md` lists the controls.

use serde_json::{Value, json};

use crate::NodeFile;
use crate::cloud_config::File;

const ADMISSION_CONFIG: &str = "/etc/kubernetes/pki/admission-config.json";
const FILE_MODES: &str = "/usr/local/lib/guestcluster/file-modes";
/// For TLS 1.2. Those of TLS 1.3 are not configurable.
const CIPHERS: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,\
    TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384";

pub(crate) type Flags = &'static [(&'static str, &'static str)];

pub(crate) const API_SERVER: Flags = &[
    ("admission-control-config-file", ADMISSION_CONFIG),
    ("audit-log-maxage", "30"),
    ("audit-log-maxbackup", "10"),
    (
        "enable-admission-plugins",
        "NodeRestriction,DenyServiceExternalIPs",
    ),
    ("profiling", "false"),
    ("service-account-extend-token-expiration", "false"),
    ("tls-cipher-suites", CIPHERS),
];
pub(crate) const CONTROLLER_MANAGER: Flags = &[
    ("profiling", "false"),
    ("terminated-pod-gc-threshold", "1000"),
];
pub(crate) const SCHEDULER: Flags = &[("profiling", "false")];

/// Returns fields of a KubeletConfiguration.
pub(crate) fn kubelet() -> Value {
    json!({
        "enableProfilingHandler": false,
        "podPidsLimit": 16384,
        "seccompDefault": true,
        "tlsCipherSuites": CIPHERS.split(',').collect::<Value>(),
    })
}

/// Logs every change, and reads of credentials and containers. Bodies could hold secrets.
pub(crate) fn audit_policy() -> Value {
    let sensitive = [
        "secrets",
        "configmaps",
        "pods/attach",
        "pods/exec",
        "pods/log",
        "pods/portforward",
        "pods/proxy",
        "services/proxy",
        "nodes/proxy",
    ];
    let noisy = json!([
        { "group": "", "resources": ["events"] },
        { "group": "events.k8s.io" },
        { "group": "coordination.k8s.io" },
    ]);
    json!({ "omitStages": ["RequestReceived"], "rules": [
        { "level": "Metadata", "resources": [{ "group": "", "resources": sensitive }] },
        { "level": "None", "verbs": ["get", "list", "watch"] },
        { "level": "None", "resources": noisy },
        { "level": "Metadata" },
    ]})
}

pub(crate) fn admission_config() -> NodeFile {
    let config = json!({
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "AdmissionConfiguration",
        "plugins": [{ "name": "PodSecurity", "configuration": {
            "apiVersion": "pod-security.admission.config.k8s.io/v1",
            "kind": "PodSecurityConfiguration",
            "defaults": { "enforce": "baseline", "audit": "restricted" },
            "exemptions": { "namespaces": ["kube-system"] },
        }}],
    });
    NodeFile::new(ADMISSION_CONFIG, "0600", config.to_string())
}

/// Runs before every start of the kubelet, because a package update resets the modes.
pub(crate) fn file_modes() -> [File; 2] {
    let drop_in = "/etc/systemd/system/kubelet.service.d/40-guestcluster-file-modes.conf";
    [
        File::public(FILE_MODES, include_str!("scripts/file-modes.sh")),
        File::public(
            drop_in,
            &format!("[Service]\nExecStartPre=-/bin/sh {FILE_MODES}\n"),
        ),
    ]
}
