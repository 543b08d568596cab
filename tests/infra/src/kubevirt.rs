//! Runs the real virt-controller and virt-api, and installs the CRDs, RBAC, webhooks and
//! subresource API in place of virt-operator.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::control_plane::{flags, kubeconfig_path};
use crate::identity::Identity;
use crate::kubectl::{APPLY, Kubectl};
use crate::pki::Ca;
use crate::process::{ProcessSpec, Supervisor, run};
use crate::run_dir::RunDir;

/// virt-api's process name in the supervisor.
pub const VIRT_API: &str = "virt-api";
/// Image of the launcher Pods, which the fake kubelet simulates.
pub const LAUNCHER_IMAGE: &str = "registry.local/kubevirt/virt-launcher:v1.8.4";
/// Image of the placeholder virt-handler DaemonSet.
pub const HANDLER_IMAGE: &str = "registry.local/kubevirt/virt-handler:v1.8.4";
const EXPORTER_IMAGE: &str = "registry.local/kubevirt/virt-exportserver:v1.8.4";

const VIRT_API_PORT: u16 = 28443;
const VIRT_API_CONSOLE_PORT: u16 = 28186;
const VIRT_CONTROLLER_PORT: u16 = 28182;

/// Installer for KubeVirt.
pub struct KubeVirt<'a> {
    /// The run directory.
    pub run: &'a RunDir,
    /// Directory of the binaries.
    pub bin_dir: &'a Path,
    /// Directory of the CDI CRDs.
    pub cdi_crds: &'a Path,
    /// The run's CA.
    pub ca: &'a Ca,
    /// The process supervisor.
    pub supervisor: &'a Supervisor,
    /// kubectl as administrator.
    pub kubectl: &'a Kubectl,
}

impl KubeVirt<'_> {
    /// Installs the KubeVirt and CDI CRDs. virt-controller and virt-api exit if the CDI CRDs appear
    /// after they start.
    pub async fn install_crds(&self) -> anyhow::Result<()> {
        let kubevirt_crds = self.objects(&["crds"]).await?;
        let cdi_crds = self.cdi_crds.display().to_string();
        let apply = [&APPLY[..], &["-f", &cdi_crds]].concat();
        tokio::try_join!(
            self.kubectl.run(&apply, String::new()),
            self.kubectl.apply_text(kubevirt_crds)
        )?;
        let wait = [
            "wait",
            "--for=condition=Established",
            "crd",
            "--all",
            "--timeout=60s",
        ];
        self.kubectl.wait(&wait).await
    }

    /// Installs KubeVirt's RBAC and the objects that its components read at start-up.
    pub async fn install_objects(&self, version: &str) -> anyhow::Result<()> {
        let namespaces = ["kube-system", "kubevirt", "cdi"].map(namespace);
        self.kubectl.apply(namespaces.into()).await?;
        let mut objects = static_objects();
        objects.push(front_proxy(&std::fs::read_to_string(self.ca.file())?));
        let (rbac, priority) =
            tokio::try_join!(self.objects(&["rbac"]), self.objects(&["priority-class"]))?;
        tokio::try_join!(
            self.kubectl.apply_text(rbac),
            self.kubectl.apply_text(priority),
            self.kubectl.apply(objects),
        )?;
        // KubeVirt's components treat a CR without a phase as not yet installed.
        let status = json!({"status": {
            "phase": "Deployed",
            "defaultArchitecture": "amd64",
            "observedKubeVirtVersion": version,
            "targetKubeVirtVersion": version,
            "operatorVersion": version,
        }})
        .to_string();
        let patch = [
            "patch",
            "--namespace=kubevirt",
            "kubevirt/kubevirt",
            "--subresource=status",
            "--type=merge",
            "--patch",
            &status,
        ];
        self.kubectl.run(&patch, String::new()).await
    }

    /// Starts virt-controller and virt-api, and waits for the webhooks and the subresource API.
    pub async fn start(&self) -> anyhow::Result<()> {
        let controller = self.ca.issue(
            "virt-controller",
            "virt-controller",
            vec!["127.0.0.1".to_owned()],
        )?;
        let api = self.ca.issue(
            VIRT_API,
            "virt-api.kubevirt.svc",
            ["virt-api.kubevirt.svc", "localhost", "127.0.0.1"]
                .map(str::to_owned)
                .into(),
        )?;
        let (certificate, key) = (
            controller.certificate.display().to_string(),
            controller.key.display().to_string(),
        );
        self.launch(
            "virt-controller",
            &[
                ("kubeconfig", &self.kubeconfig(Identity::VirtController)),
                ("launcher-image", LAUNCHER_IMAGE),
                ("exporter-image", EXPORTER_IMAGE),
                ("listen", "127.0.0.1"),
                ("port", &VIRT_CONTROLLER_PORT.to_string()),
                ("prom-cert-file", &certificate),
                ("prom-key-file", &key),
                // virt-controller exits if it loses its Lease, so allow for slow machines.
                ("leader-elect-lease-duration", "60s"),
                ("leader-elect-renew-deadline", "45s"),
                ("leader-elect-retry-period", "5s"),
            ],
        )?;
        self.launch(
            VIRT_API,
            &[
                ("kubeconfig", &self.kubeconfig(Identity::VirtApi)),
                ("listen", "127.0.0.1"),
                ("port", &VIRT_API_PORT.to_string()),
                ("console-server-port", &VIRT_API_CONSOLE_PORT.to_string()),
                ("tls-cert-file", &api.certificate.display().to_string()),
                ("tls-key-file", &api.key.display().to_string()),
                ("handler-cert-file", &certificate),
                ("handler-key-file", &key),
            ],
        )?;
        wait_for_port(VIRT_API_PORT, Duration::from_secs(60)).await?;
        self.install_endpoints().await
    }

    /// Registers the webhooks and the subresource API. virt-api must be up, because an unavailable
    /// APIService blocks namespace deletion.
    async fn install_endpoints(&self) -> anyhow::Result<()> {
        let ca = self.ca.file().display().to_string();
        let port = VIRT_API_PORT.to_string();
        let services = ["-ca", &ca, "-port", &port, "api-services"];
        let webhooks = ["-ca", &ca, "-port", &port, "webhooks"];
        let (services, webhooks) =
            tokio::try_join!(self.objects(&services), self.objects(&webhooks))?;
        tokio::try_join!(
            self.kubectl.apply_text(services),
            self.kubectl.apply_text(webhooks)
        )?;
        let wait = [
            "wait",
            "--for=condition=Available",
            "apiservice/v1.subresources.kubevirt.io",
            "--timeout=60s",
        ];
        self.kubectl.run(&wait, String::new()).await
    }

    async fn objects(&self, arguments: &[&str]) -> anyhow::Result<String> {
        run(Command::new(self.bin_dir.join("kubevirt-objects")).args(arguments)).await
    }

    fn launch(&self, name: &'static str, pairs: &[(&str, &str)]) -> anyhow::Result<()> {
        self.supervisor.start(ProcessSpec {
            name,
            executable: self.bin_dir.join(name),
            arguments: flags(pairs),
            log: self.run.logs().join(format!("{name}.log")),
        })
    }

    fn kubeconfig(&self, identity: Identity) -> String {
        kubeconfig_path(self.run, identity).display().to_string()
    }
}

/// Builds a Namespace.
pub fn namespace(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
}

/// Builds the KubeVirt CR, the virt-handler DaemonSet and the virt-api Service.
///
/// virt-controller fails the VMIs of a dead host only if it finds exactly one virt-handler
/// DaemonSet. The Service is an ExternalName, because endpoints cannot point to loopback.
fn static_objects() -> Vec<Value> {
    let labels = json!({"kubevirt.io": "virt-handler"});
    vec![
        json!({
            "apiVersion": "kubevirt.io/v1", "kind": "KubeVirt",
            "metadata": {"name": "kubevirt", "namespace": "kubevirt"},
            "spec": {"configuration": {
                "developerConfiguration": {"featureGates": ["CPUManager"]}
            }},
        }),
        json!({
            "apiVersion": "apps/v1", "kind": "DaemonSet",
            "metadata": {"name": "virt-handler", "namespace": "kubevirt", "labels": labels},
            "spec": {
                "selector": {"matchLabels": labels},
                "template": {
                    "metadata": {"labels": labels},
                    "spec": {
                        "hostNetwork": true,
                        "automountServiceAccountToken": false,
                        "tolerations": [{"operator": "Exists"}],
                        "containers": [{"name": "virt-handler", "image": HANDLER_IMAGE}],
                    },
                },
            },
        }),
        json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": {"name": "virt-api", "namespace": "kubevirt"},
            "spec": {"type": "ExternalName", "externalName": "localhost"},
        }),
    ]
}

/// Builds the front-proxy ConfigMap, without which virt-api exits.
///
/// The API server also writes it, but takes a minute to retry if its first attempt fails.
fn front_proxy(ca: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "extension-apiserver-authentication", "namespace": "kube-system"},
        "data": {
            "client-ca-file": ca,
            "requestheader-client-ca-file": ca,
            "requestheader-allowed-names": r#"["front-proxy-client"]"#,
            "requestheader-username-headers": r#"["X-Remote-User"]"#,
            "requestheader-group-headers": r#"["X-Remote-Group"]"#,
            "requestheader-extra-headers-prefix": r#"["X-Remote-Extra-"]"#,
        },
    })
}

/// Waits until a port on loopback accepts connections.
pub async fn wait_for_port(port: u16, timeout: Duration) -> anyhow::Result<()> {
    let listening = async {
        while tokio::net::TcpStream::connect(("127.0.0.1", port))
            .await
            .is_err()
        {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(timeout, listening)
        .await
        .with_context(|| format!("timed out waiting for port {port}"))
}
