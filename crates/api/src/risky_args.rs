//! Flags in `extraArgs` that end credentials or undo hardening. They are allowed, but `plan` warns
//! of them, and so does the chart, whose list is generated from this one.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::spec::GuestClusterSpec;

const CA: &str = "/etc/kubernetes/pki/ca.crt";
const CIPHERS: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,\
    TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384";
/// Stands for the guest's issuer of service account tokens.
const ISSUER: &str = "{issuer}";
/// Lists to which entries can be added without harm.
pub const ADDITIVE: [&str; 2] = ["api-audiences", "enable-admission-plugins"];

/// A component, one of its flags, and the value without `extraArgs`, which is empty if unset.
pub type Flag = (&'static str, &'static str, &'static str);

/// Flags with the same effect.
#[derive(Debug, Serialize)]
pub struct Risk {
    /// Completes "which may …".
    pub effect: &'static str,
    /// Whether the risk is another value in a hardened guest. Otherwise it is a change in a running one.
    pub hardening: bool,
    /// The flags.
    pub flags: &'static [Flag],
}

/// All risks.
#[rustfmt::skip]
pub const RISKS: &[Risk] = &[
    Risk { effect: "end all service account tokens, the CNI's too. Restart the Pods after the rollout", hardening: false, flags: &[
        ("apiServer", "api-audiences", ISSUER),
        ("apiServer", "service-account-issuer", ISSUER),
        ("apiServer", "service-account-key-file", "/etc/kubernetes/pki/sa.pub"),
        ("apiServer", "service-account-signing-key-file", "/etc/kubernetes/pki/sa.key"),
        ("controllerManager", "service-account-private-key-file", "/etc/kubernetes/pki/sa.key"),
    ]},
    Risk { effect: "lock out users, kubelets or the operator", hardening: false, flags: &[
        ("apiServer", "anonymous-auth", "true"),
        ("apiServer", "authentication-config", ""),
        ("apiServer", "authentication-token-webhook-config-file", ""),
        ("apiServer", "authorization-mode", "Node,RBAC"),
        ("apiServer", "client-ca-file", CA),
        ("apiServer", "enable-bootstrap-token-auth", "true"),
        ("apiServer", "oidc-client-id", ""),
        ("apiServer", "oidc-issuer-url", ""),
        ("apiServer", "requestheader-client-ca-file", "/etc/kubernetes/pki/front-proxy-ca.crt"),
        ("apiServer", "tls-cert-file", "/etc/kubernetes/pki/apiserver.crt"),
        ("apiServer", "token-auth-file", ""),
        ("controllerManager", "cluster-signing-cert-file", CA),
        ("controllerManager", "root-ca-file", CA),
        ("etcd", "trusted-ca-file", "/etc/kubernetes/pki/etcd/ca.crt"),
    ]},
    Risk { effect: "make stored objects unreadable", hardening: false, flags: &[
        ("apiServer", "encryption-provider-config", ""),
        ("apiServer", "etcd-prefix", "/registry"),
    ]},
    Risk { effect: "undo a control of spec.security.hardened", hardening: true, flags: &[
        ("apiServer", "admission-control-config-file", "/etc/kubernetes/pki/admission-config.json"),
        ("apiServer", "audit-log-maxage", "30"),
        ("apiServer", "audit-log-maxbackup", "10"),
        ("apiServer", "audit-log-maxsize", "100"),
        ("apiServer", "audit-log-path", "/var/log/kubernetes/audit/audit.log"),
        ("apiServer", "audit-policy-file", "/etc/kubernetes/pki/audit-policy.json"),
        ("apiServer", "authorization-config", ""),
        ("apiServer", "authorization-mode", "Node,RBAC"),
        ("apiServer", "disable-admission-plugins", ""),
        ("apiServer", "enable-admission-plugins", "NodeRestriction,DenyServiceExternalIPs"),
        ("apiServer", "kubelet-certificate-authority", CA),
        ("apiServer", "profiling", "false"),
        ("apiServer", "service-account-extend-token-expiration", "false"),
        ("apiServer", "service-account-lookup", "true"),
        ("apiServer", "tls-cipher-suites", CIPHERS),
        ("apiServer", "token-auth-file", ""),
        ("controllerManager", "bind-address", "127.0.0.1"),
        ("controllerManager", "profiling", "false"),
        ("controllerManager", "terminated-pod-gc-threshold", "1000"),
        ("controllerManager", "use-service-account-credentials", "true"),
        ("scheduler", "bind-address", "127.0.0.1"),
        ("scheduler", "profiling", "false"),
        ("etcd", "auto-tls", "false"),
        ("etcd", "peer-auto-tls", "false"),
        ("kubelet", "anonymous-auth", "false"),
        ("kubelet", "authorization-mode", "Webhook"),
        ("kubelet", "client-ca-file", CA),
        ("kubelet", "make-iptables-util-chains", "true"),
        ("kubelet", "pod-max-pids", "16384"),
        ("kubelet", "read-only-port", "0"),
        ("kubelet", "rotate-certificates", "true"),
        ("kubelet", "rotate-server-certificates", "true"),
        ("kubelet", "seccomp-default", "true"),
        ("kubelet", "tls-cipher-suites", CIPHERS),
    ]},
];

/// Returns the warnings for an edit. `old` is the spec of a guest that runs already.
pub fn warnings(old: Option<&GuestClusterSpec>, new: &GuestClusterSpec) -> Vec<String> {
    let warning = |risk: &Risk| {
        let applies = |flag: &&Flag| {
            if risk.hardening {
                undoes_hardening(old, new, flag)
            } else {
                old.is_some_and(|old| replaces_value(old, new, flag))
            }
        };
        let flags = risk.flags.iter().filter(applies);
        let names: Vec<_> = flags
            .map(|(component, name, _)| format!("{component} --{name}"))
            .collect();
        (!names.is_empty()).then(|| {
            format!(
                "extraArgs changes {}, which may {}",
                names.join(", "),
                risk.effect
            )
        })
    };
    RISKS.iter().filter_map(warning).collect()
}

fn undoes_hardening(old: Option<&GuestClusterSpec>, new: &GuestClusterSpec, flag: &Flag) -> bool {
    let known = old
        .filter(|old| old.security.hardened)
        .map(|old| values(old, flag));
    new.security.hardened
        && values(new, flag)
            .difference(&known.unwrap_or_default())
            .any(|value| !keeps(flag, flag.2, value))
}

fn replaces_value(old: &GuestClusterSpec, new: &GuestClusterSpec, flag: &Flag) -> bool {
    let [before, after] = [old, new].map(|spec| {
        let own = values(spec, flag).pop_first();
        own.map_or_else(|| flag.2.replace(ISSUER, &issuer(spec)), str::to_owned)
    });
    values(old, flag) != values(new, flag) && !before.is_empty() && !keeps(flag, &before, &after)
}

fn keeps((_, name, _): &Flag, before: &str, after: &str) -> bool {
    let is_kept = |entry| after.split(',').any(|other| other == entry);
    before == after || (ADDITIVE.contains(name) && before.split(',').all(is_kept))
}

fn issuer(spec: &GuestClusterSpec) -> String {
    let flag = spec
        .control_plane
        .api_server
        .extra_args
        .get("service-account-issuer");
    let own = flag.or(spec.security.service_account_issuer.as_ref());
    own.cloned()
        .unwrap_or_else(|| format!("https://kubernetes.default.svc.{}", spec.network.dns_domain))
}

/// A kubelet flag can have a value for each pool.
fn values<'a>(spec: &'a GuestClusterSpec, &(component, name, _): &Flag) -> BTreeSet<&'a str> {
    let plane = &spec.control_plane;
    let nodes = spec
        .workers
        .iter()
        .map(|pool| &pool.node)
        .chain([&spec.node, &plane.node]);
    let all = nodes
        .map(|node| ("kubelet", &node.kubelet.extra_args))
        .chain([
            ("apiServer", &plane.api_server.extra_args),
            ("controllerManager", &plane.controller_manager.extra_args),
            ("scheduler", &plane.scheduler.extra_args),
            ("etcd", &plane.etcd.extra_args),
        ]);
    all.filter(|(own, _)| *own == component)
        .filter_map(|(_, flags)| flags.get(name).map(String::as_str))
        .collect()
}
