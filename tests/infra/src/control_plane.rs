//! etcd, kube-apiserver, kube-controller-manager, kube-scheduler and kube-proxy of the
//! infrastructure cluster.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use kube::Client;

use crate::addresses::{API_PORT, KUBERNETES_SERVICE, POD_CIDR, ROUTER, SERVICE_CIDR};
use crate::hosts::Host;
use crate::identity::{Identity, Tokens};
use crate::options::RunnerOptions;
use crate::pki::{Ca, api_server_sans, service_account_keys};
use crate::process::{ProcessSpec, Supervisor};
use crate::real_hosts::registry::REGISTRY;
use crate::run_dir::RunDir;

/// The API server's process name in the supervisor.
pub const API_SERVER: &str = "kube-apiserver";

/// Logs writes at Metadata level. Leases and Events are excluded, because write counts ignore them.
const AUDIT_POLICY: &str = r#"apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- level: None
  verbs: [get, list, watch]
- level: None
  resources:
  - {group: coordination.k8s.io, resources: [leases]}
  - {group: "", resources: [events]}
  - {group: events.k8s.io, resources: [events]}
- level: Metadata
  verbs: [create, update, patch, delete, deletecollection]
- level: None
"#;

/// Starts the control-plane components.
pub struct ControlPlane<'a> {
    /// The run directory.
    pub run: &'a RunDir,
    /// The binaries and the site.
    pub options: &'a RunnerOptions,
    /// The run's CA.
    pub ca: &'a Ca,
    /// The bearer tokens of the run.
    pub tokens: &'a Tokens,
    /// The process supervisor.
    pub supervisor: &'a Supervisor,
}

impl ControlPlane<'_> {
    /// Starts etcd and the API server and returns once it is ready.
    pub async fn start_api(&self, admin: &Client) -> anyhow::Result<()> {
        let (signing, public) = service_account_keys(&self.run.pki())?;
        self.start("etcd", self.etcd_arguments())?;
        let arguments = self.api_server_arguments(&signing, &public)?;
        self.start(API_SERVER, arguments)?;
        wait_ready(admin, Duration::from_secs(120)).await
    }

    /// Starts kube-controller-manager and kube-scheduler.
    pub fn start_controllers(&self) -> anyhow::Result<()> {
        let signing = self.run.pki().join("sa.key");
        self.start(
            "kube-controller-manager",
            flags(&[
                ("kubeconfig", &self.kubeconfig(Identity::ControllerManager)),
                (
                    "authentication-kubeconfig",
                    &self.kubeconfig(Identity::ControllerManager),
                ),
                (
                    "authorization-kubeconfig",
                    &self.kubeconfig(Identity::ControllerManager),
                ),
                ("bind-address", "127.0.0.1"),
                ("leader-elect", "false"),
                ("use-service-account-credentials", "true"),
                ("service-account-private-key-file", &path_string(&signing)),
                ("root-ca-file", &path_string(&self.ca.file())),
                ("allocate-node-cidrs", "false"),
            ]),
        )?;
        self.start(
            "kube-scheduler",
            flags(&[
                ("kubeconfig", &self.kubeconfig(Identity::Scheduler)),
                (
                    "authentication-kubeconfig",
                    &self.kubeconfig(Identity::Scheduler),
                ),
                (
                    "authorization-kubeconfig",
                    &self.kubeconfig(Identity::Scheduler),
                ),
                ("bind-address", "127.0.0.1"),
                ("leader-elect", "false"),
            ]),
        )
    }

    /// Starts kube-proxy as the first of `hosts`.
    ///
    /// Fake hosts share the router's network namespace, so they need no other. Conntrack tuning is
    /// disabled, because those limits are writable only in the initial network namespace.
    pub fn start_proxy(&self, hosts: &[Host]) -> anyhow::Result<()> {
        let file = self.run.root().join("kube-proxy.yaml");
        let host = hosts.first().context("there is no host")?;
        std::fs::write(
            &file,
            proxy_config(&host.name, &self.kubeconfig(Identity::Proxy)),
        )?;
        self.start("kube-proxy", flags(&[("config", &path_string(&file))]))
    }

    /// Starts the DNS server for Pods and machines, which serves Services and
    /// [`RunDir::site_hosts`]. For real hosts it also serves the registry.
    ///
    /// Without it, lookups would hang for seconds, because the kernel rate-limits ICMP errors.
    pub fn start_dns(&self, has_real_hosts: bool) -> anyhow::Result<()> {
        let file = self.run.root().join("Corefile");
        std::fs::write(self.run.site_hosts(), "")?;
        let hosts = path_string(&self.run.site_hosts());
        let kubeconfig = self.kubeconfig(Identity::Admin);
        let mut config = format!(
            "cluster.local {{\n    bind {ROUTER}\n    kubernetes {{\n        kubeconfig {kubeconfig}\n    }}\n}}\n\
             site.test {{\n    bind {ROUTER}\n    hosts {hosts} {{\n        reload 1s\n    }}\n}}\n\
             . {{\n    bind {ROUTER}\n    template ANY ANY {{\n        rcode NXDOMAIN\n    }}\n}}\n"
        );
        if has_real_hosts {
            config = format!(
                "{config}{REGISTRY} {{\n    bind {ROUTER}\n    hosts /dev/null {{\n        {ROUTER} {REGISTRY}\n    }}\n}}\n"
            );
        }
        std::fs::write(&file, config)?;
        let conf = path_string(&file);
        self.start("coredns", vec!["-conf".to_owned(), conf])
    }

    fn start(&self, name: &'static str, arguments: Vec<String>) -> anyhow::Result<()> {
        self.supervisor.start(ProcessSpec {
            name,
            executable: self.options.binary(name),
            arguments,
            log: self.run.logs().join(format!("{name}.log")),
        })
    }

    fn kubeconfig(&self, identity: Identity) -> String {
        path_string(&kubeconfig_path(self.run, identity))
    }

    fn etcd_arguments(&self) -> Vec<String> {
        let mut arguments = flags(&[
            ("data-dir", &path_string(&self.run.root().join("etcd"))),
            ("listen-client-urls", "http://127.0.0.1:2379"),
            ("advertise-client-urls", "http://127.0.0.1:2379"),
            ("listen-peer-urls", "http://127.0.0.1:2380"),
            ("initial-advertise-peer-urls", "http://127.0.0.1:2380"),
            ("initial-cluster", "default=http://127.0.0.1:2380"),
        ]);
        // The data is discarded after the run.
        arguments.push("--unsafe-no-fsync".to_owned());
        arguments
    }

    fn api_server_arguments(&self, signing: &Path, public: &Path) -> anyhow::Result<Vec<String>> {
        let issuer = self.ca;
        let serving = issuer.issue("api-server", "kube-apiserver", api_server_sans())?;
        let kubelet = issuer.issue("kubelet-client", "kube-apiserver-kubelet-client", vec![])?;
        let proxy = issuer.issue("front-proxy", "front-proxy-client", vec![])?;
        let (policy, tokens) = (
            self.run.root().join("audit-policy.yaml"),
            self.run.pki().join("tokens.csv"),
        );
        std::fs::write(&policy, AUDIT_POLICY)?;
        std::fs::write(&tokens, self.tokens.auth_file())?;
        let mut plugins = self.options.site.admission_plugins.clone();
        plugins.push("OwnerReferencesPermissionEnforcement".to_owned());
        let ca = path_string(&issuer.file());
        Ok(flags(&[
            ("etcd-servers", "http://127.0.0.1:2379"),
            ("secure-port", &API_PORT.to_string()),
            ("advertise-address", &ROUTER.to_string()),
            ("tls-cert-file", &path_string(&serving.certificate)),
            ("tls-private-key-file", &path_string(&serving.key)),
            ("client-ca-file", &ca),
            ("token-auth-file", &path_string(&tokens)),
            ("authorization-mode", "RBAC"),
            ("enable-admission-plugins", &plugins.join(",")),
            ("allow-privileged", "true"),
            ("service-cluster-ip-range", SERVICE_CIDR),
            ("service-account-issuer", "https://kubernetes.default.svc"),
            ("service-account-key-file", &path_string(public)),
            ("service-account-signing-key-file", &path_string(signing)),
            ("requestheader-client-ca-file", &ca),
            ("requestheader-allowed-names", "front-proxy-client"),
            ("requestheader-username-headers", "X-Remote-User"),
            ("requestheader-group-headers", "X-Remote-Group"),
            ("requestheader-extra-headers-prefix", "X-Remote-Extra-"),
            ("proxy-client-cert-file", &path_string(&proxy.certificate)),
            ("proxy-client-key-file", &path_string(&proxy.key)),
            ("kubelet-certificate-authority", &ca),
            (
                "kubelet-client-certificate",
                &path_string(&kubelet.certificate),
            ),
            ("kubelet-client-key", &path_string(&kubelet.key)),
            ("kubelet-preferred-address-types", "InternalIP"),
            ("audit-policy-file", &path_string(&policy)),
            ("audit-log-path", &path_string(&self.run.audit_log())),
        ]))
    }
}

/// Renders kube-proxy's configuration for the Node `host`.
pub fn proxy_config(host: &str, kubeconfig: &str) -> String {
    format!(
        "apiVersion: kubeproxy.config.k8s.io/v1alpha1\nkind: KubeProxyConfiguration\n\
         mode: iptables\nclusterCIDR: {POD_CIDR}\nhostnameOverride: {host}\n\
         clientConnection: {{kubeconfig: \"{kubeconfig}\"}}\n\
         conntrack: {{maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}}\n\
         iptables: {{syncPeriod: 60s, minSyncPeriod: 100ms}}\n\
         healthzBindAddress: 127.0.0.1:10256\nmetricsBindAddress: 127.0.0.1:10249\n"
    )
}

/// Returns the path of the kubeconfig for `identity`.
pub fn kubeconfig_path(run: &RunDir, identity: Identity) -> PathBuf {
    match identity {
        Identity::Admin => run.kubeconfig(),
        other => run.kubeconfigs().join(other.file_name()),
    }
}

/// Waits until `/readyz` succeeds.
pub async fn wait_ready(client: &Client, timeout: Duration) -> anyhow::Result<()> {
    let ready = async {
        loop {
            let request = http::Request::get("/readyz").body(Vec::new())?;
            match client.request_text(request).await {
                Ok(_) => return anyhow::Ok(()),
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    };
    tokio::time::timeout(timeout, ready)
        .await
        .with_context(|| format!("the API server at {KUBERNETES_SERVICE} is not ready"))?
}

/// Formats each pair as `--name=value`.
pub fn flags(pairs: &[(&str, &str)]) -> Vec<String> {
    pairs
        .iter()
        .map(|(name, value)| format!("--{name}={value}"))
        .collect()
}

fn path_string(path: &Path) -> String {
    path.display().to_string()
}
