//! Flags that the operator sets or relies on, and that `extraArgs` must not override.

use kube::core::Rule;

/// The reserved flags of one component.
#[derive(Debug)]
pub struct ReservedArgs {
    /// Name of the binary.
    pub component: &'static str,
    /// Flag names without leading dashes.
    pub names: &'static [&'static str],
}

impl ReservedArgs {
    /// Builds the CEL rule that rejects these flags at admission.
    pub(crate) fn rule(&self) -> Rule {
        let (quoted, names) = (self.names.join("', '"), self.names.join(", "));
        let rule = format!("!has(self.extraArgs) || !self.extraArgs.exists(k, k in ['{quoted}'])");
        let message =
            format!("the operator manages these arguments, remove them from extraArgs: {names}");
        Rule::new(rule).message(message.as_str())
    }
}

/// The API server's addresses, port and service CIDR.
pub const API_SERVER: ReservedArgs = ReservedArgs {
    component: "kube-apiserver",
    names: &[
        "advertise-address",
        "bind-address",
        "etcd-servers",
        "secure-port",
        "service-cluster-ip-range",
    ],
};

/// CIDR settings, which come from `spec.network`.
pub const CONTROLLER_MANAGER: ReservedArgs = ReservedArgs {
    component: "kube-controller-manager",
    names: &[
        "allocate-node-cidrs",
        "cluster-cidr",
        "service-cluster-ip-range",
    ],
};

/// The scheduler has no reserved flags.
pub const SCHEDULER: ReservedArgs = ReservedArgs {
    component: "kube-scheduler",
    names: &[],
};

/// The identity, addresses and peer authentication that let an etcd member survive a restart.
pub const ETCD: ReservedArgs = ReservedArgs {
    component: "etcd",
    names: &[
        "client-cert-auth",
        "peer-client-cert-auth",
        "listen-client-urls",
        "listen-peer-urls",
        "advertise-client-urls",
        "initial-advertise-peer-urls",
        "initial-cluster",
        "initial-cluster-state",
        "name",
        "data-dir",
        "peer-skip-client-san-verification",
        "peer-client-cert-file",
        "peer-client-key-file",
    ],
};

/// Flags that determine a Node's identity.
pub const KUBELET: ReservedArgs = ReservedArgs {
    component: "kubelet",
    names: &[
        "bootstrap-kubeconfig",
        "config",
        "hostname-override",
        "kubeconfig",
        "node-ip",
        "node-labels",
        "provider-id",
        "register-with-taints",
    ],
};
