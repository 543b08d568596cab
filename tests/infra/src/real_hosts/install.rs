//! Installs CDI and KubeVirt through their own operators.

use anyhow::{Result, bail};
use serde_json::{Value, json};
use tokio::process::Command;

use super::images::KUBEVIRT_REPOSITORY;
use super::registry::REGISTRY;
use super::{Accelerator, RealHosts};
use crate::addresses::host_pods;
use crate::hosts::Host;
use crate::kubectl::{APPLY, Kubectl};
use crate::kubevirt::namespace;
use crate::options::RunnerOptions;
use crate::process::run;
use crate::tools::KUBEVIRT_VERSION;

/// Installs the components of real hosts.
pub(crate) struct Installer<'a> {
    pub(crate) options: &'a RunnerOptions,
    pub(crate) real: &'a RealHosts,
    pub(crate) kubectl: &'a Kubectl,
}

impl Installer<'_> {
    /// Installs Cilium, if the hosts use it.
    pub(crate) async fn cilium(&self, hosts: &[Host]) -> Result<()> {
        let Some(cilium) = &self.real.cilium else {
            return Ok(());
        };
        for host in hosts {
            let node = format!("node/{}", host.name);
            self.kubectl
                .run(
                    &["wait", "--timeout=5m", "--for=create", &node],
                    String::new(),
                )
                .await?;
            let patch = json!({"spec": {"podCIDR": host_pods(host.address)}}).to_string();
            self.kubectl
                .run(&["patch", &node, "-p", &patch], String::new())
                .await?;
        }
        self.kubectl
            .apply_text(cilium.host_manifest(&self.options.binary("helm"))?)
            .await?;
        self.wait_for("Ready", "nodes --all").await
    }

    /// Installs CDI, or only its CRDs for the fake. KubeVirt's components look for them when they start.
    pub(crate) async fn cdi(&self) -> Result<()> {
        let Some(upstream) = self.real.upstream.as_ref().filter(|own| own.has_cdi()) else {
            let crds = self.options.cdi_crds.display().to_string();
            self.kubectl
                .run(&[&APPLY[..], &["-f", &crds]].concat(), String::new())
                .await?;
            return self.wait_for("Established", "crd --all").await;
        };
        self.kubectl.apply_text(upstream.cdi_manifest()?).await?;
        self.wait_for("Established", "crd/cdis.cdi.kubevirt.io")
            .await?;
        let cdi = json!({
            "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "CDI", "metadata": {"name": "cdi"},
            "spec": {"config": {
                "featureGates": ["HonorWaitForFirstConsumer", "WebhookPvcRendering"],
                "insecureRegistries": [REGISTRY],
            }},
        });
        self.kubectl.apply(vec![cdi]).await?;
        self.wait_for("Available", "cdi/cdi").await
    }

    /// Applies virt-operator and the KubeVirt object, and waits for KubeVirt.
    pub(crate) async fn kubevirt(&self) -> Result<()> {
        let mut objects = Command::new(self.options.binary("kubevirt-objects"));
        objects.args([
            "-repository",
            KUBEVIRT_REPOSITORY,
            "-version",
            KUBEVIRT_VERSION,
            "operator",
        ]);
        self.kubectl.apply(vec![namespace("kubevirt")]).await?;
        let mut manifest: Value = serde_json::from_str(&run(&mut objects).await?)?;
        // No host is a control-plane Node, which KubeVirt's default placement requires.
        for object in manifest["items"].as_array_mut().into_iter().flatten() {
            object
                .pointer_mut("/spec/template/spec/affinity")
                .map(Value::take);
        }
        self.kubectl.apply_text(manifest.to_string()).await?;
        self.wait_for("Established", "crd/kubevirts.kubevirt.io")
            .await?;
        let emulates = self.real.accelerator == Accelerator::Tcg;
        // Only what the manual asks for: the second is for guests' volumes.
        let mut gates = vec!["CPUManager"];
        gates.extend(
            self.real
                .upstream
                .as_ref()
                .map(|_| "DeclarativeHotplugVolumes"),
        );
        let kubevirt = json!({
            "apiVersion": "kubevirt.io/v1", "kind": "KubeVirt",
            "metadata": {"name": "kubevirt", "namespace": "kubevirt"},
            "spec": {
                "infra": {"replicas": 1, "nodePlacement": {}},
                "configuration": {
                    "developerConfiguration": {
                        "useEmulation": emulates,
                        "featureGates": gates,
                    },
                    // QEMU's translation cache counts against the launcher's memory limit.
                    "additionalGuestMemoryOverheadRatio": if emulates { "10" } else { "1" },
                    "commonInstancetypesDeployment": {"enabled": false},
                },
            },
        });
        self.kubectl.apply(vec![kubevirt]).await?;
        self.wait_for("Available", "--namespace=kubevirt kubevirt/kubevirt")
            .await
    }

    pub(super) async fn wait_for(&self, condition: &str, object: &str) -> Result<()> {
        let command = format!("wait --timeout=10m --for=condition={condition} {object}");
        let arguments: Vec<_> = command.split(' ').collect();
        let Err(error) = self.kubectl.wait(&arguments).await else {
            return Ok(());
        };
        // The cluster is stopped after a failed start, so nobody can ask it later.
        let mut list = Command::new(&self.kubectl.binary);
        list.args(["get", "pods", "--all-namespaces", "--request-timeout=10s"])
            .env("KUBECONFIG", &self.kubectl.kubeconfig);
        bail!("{error:#}\n{}", run(&mut list).await.unwrap_or_default())
    }
}
