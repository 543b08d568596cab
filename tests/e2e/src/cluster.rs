//! A GuestCluster under test, driven through kubectl.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context as _;
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::{labels, names};
use guestcluster_external_apis::kubevirt::{VirtualMachine, VirtualMachineInstance};
use guestcluster_infra::faults::Target;
use k8s_openapi::api::core::v1::{Node, Pod, Secret};
use kube::api::ListParams;
use kube::config::Kubeconfig;
use kube::{Api, Client, Config, ResourceExt};

use crate::env::TestEnv;
use crate::wait::until;

/// Timeout from apply to Ready. A 3 + 3 guest takes under a minute on two idle cores.
pub const READY_TIMEOUT: Duration = Duration::from_secs(300);

/// Timeout for a condition to change. Kubernetes takes a minute to mark a host unreachable.
const STATUS_TIMEOUT: Duration = Duration::from_secs(100);

/// A GuestCluster by name.
pub struct Cluster<'a> {
    /// The test environment.
    pub env: &'a TestEnv,
    /// Namespace.
    pub namespace: &'a str,
    /// Name.
    pub name: &'a str,
}

impl<'a> Cluster<'a> {
    /// Creates a handle. The cluster need not exist yet.
    pub const fn new(env: &'a TestEnv, namespace: &'a str, name: &'a str) -> Self {
        Self {
            env,
            namespace,
            name,
        }
    }

    /// Creates the namespace and labels it for guests.
    pub async fn create_namespace(&self) -> anyhow::Result<()> {
        let manifest = serde_json::json!({
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": {
                "name": self.namespace,
                "labels": { labels::GUESTS_NAMESPACE: "true" },
            },
        });
        self.env
            .kubectl_with(&["apply", "-f", "-"], &manifest.to_string())
            .await?;
        Ok(())
    }

    /// Builds a minimal, unprotected manifest with `extra` merged into its spec.
    pub fn manifest(&self, workers: u32, extra: &serde_json::Value) -> anyhow::Result<String> {
        let mut spec = serde_json::json!({
            "version": self.env.release().version(),
            "image": { "registry": self.env.image()? },
            "workers": [{ "name": "general", "replicas": workers }],
            "deletion": { "protected": false },
        });
        merge(&mut spec, extra);
        let manifest = serde_json::json!({
            "apiVersion": "guestcluster.dev/v1alpha1",
            "kind": "GuestCluster",
            "metadata": { "name": self.name, "namespace": self.namespace },
            "spec": spec,
        });
        Ok(manifest.to_string())
    }

    /// Applies the namespace and the manifest.
    pub async fn apply(&self, workers: u32, extra: &serde_json::Value) -> anyhow::Result<()> {
        self.create_namespace().await?;
        let manifest = self.manifest(workers, extra)?;
        self.env
            .kubectl_with(&["apply", "-f", "-"], &manifest)
            .await?;
        Ok(())
    }

    /// Deletes the cluster, even a protected one, and waits until it is gone.
    pub async fn delete(&self) -> anyhow::Result<()> {
        if self.get().await?.is_protected() {
            let lift = serde_json::json!({ "deletion": { "protected": false } });
            self.edit(&lift).await?;
        }
        // In the first release, the singular is also a category.
        let arguments = ["-n", self.namespace, "delete", "guestclusters", self.name];
        let arguments = [&arguments[..], &["--timeout=240s"]].concat();
        self.env.kubectl(&arguments).await.map(drop)
    }

    /// Fetches the GuestCluster.
    pub async fn get(&self) -> anyhow::Result<GuestCluster> {
        let api = Api::<GuestCluster>::namespaced(self.env.client(), self.namespace);
        api.get(self.name)
            .await
            .with_context(|| format!("no GuestCluster {}", self.name))
    }

    /// Waits for Ready with `kubectl wait`.
    pub async fn wait_until_ready(&self) -> anyhow::Result<()> {
        let timeout = format!("--timeout={}s", READY_TIMEOUT.as_secs());
        let object = format!("guestcluster/{}", self.name);
        let arguments = [
            "-n",
            self.namespace,
            "wait",
            "--for=condition=Ready",
            &object,
            &timeout,
        ];
        self.env.kubectl(&arguments).await.map(drop)
    }

    /// Fails unless the status is current, Ready, up to date and not reconciling.
    pub async fn ensure_settled(&self) -> anyhow::Result<()> {
        let cluster = self.get().await?;
        let status = cluster.status.unwrap_or_default();
        anyhow::ensure!(
            status.observed_generation == cluster.metadata.generation,
            "status.observedGeneration is stale"
        );
        for (type_, expected) in [
            ("Ready", "True"),
            ("Reconciling", "False"),
            ("UpToDate", "True"),
        ] {
            let found = status.conditions.iter().find(|c| c.type_ == type_);
            anyhow::ensure!(
                found.is_some_and(|c| c.status == expected),
                "{type_} is {:?}",
                found.map(|c| (&c.status, &c.reason, &c.message))
            );
        }
        Ok(())
    }

    /// Waits until a condition has a status and reason.
    pub async fn wait_for_condition(
        &self,
        type_: &str,
        status: &str,
        reason: &str,
    ) -> anyhow::Result<()> {
        self.wait_for_message(type_, status, reason, &[""]).await
    }

    /// Waits until a condition has a status and reason, and its message contains all `fragments`.
    pub async fn wait_for_message(
        &self,
        type_: &str,
        status: &str,
        reason: &str,
        fragments: &[&str],
    ) -> anyhow::Result<()> {
        let what = format!("{type_}={status} {reason} containing {fragments:?}");
        until(&what, STATUS_TIMEOUT, || async {
            let cluster = self.get().await?;
            let conditions = cluster.status.unwrap_or_default().conditions;
            let found = conditions
                .iter()
                .find(|c| c.type_ == type_)
                .context("no such condition")?;
            let matches = fragments.iter().all(|word| found.message.contains(word));
            if found.status == status && found.reason == reason && matches {
                return Ok(Some(()));
            }
            anyhow::bail!("found {} {}: {}", found.status, found.reason, found.message)
        })
        .await
    }

    fn selector(&self) -> ListParams {
        ListParams::default().labels(&format!("{}={}", labels::CLUSTER, self.name))
    }

    /// Returns the VMs by name.
    pub async fn vms(&self) -> anyhow::Result<BTreeMap<String, VirtualMachine>> {
        let api = Api::<VirtualMachine>::namespaced(self.env.client(), self.namespace);
        Ok(by_name(api.list(&self.selector()).await?.items))
    }

    /// Returns the VMIs by name.
    pub async fn vmis(&self) -> anyhow::Result<BTreeMap<String, VirtualMachineInstance>> {
        let api = Api::<VirtualMachineInstance>::namespaced(self.env.client(), self.namespace);
        Ok(by_name(api.list(&self.selector()).await?.items))
    }

    /// Returns the active launcher Pods by machine.
    pub async fn launchers(&self) -> anyhow::Result<BTreeMap<String, Pod>> {
        let api = Api::<Pod>::namespaced(self.env.client(), self.namespace);
        let pods = api.list(&self.selector()).await?.items.into_iter();
        let active = pods.filter(|pod| {
            let phase = pod.status.as_ref().and_then(|s| s.phase.as_deref());
            !matches!(phase, Some("Succeeded" | "Failed"))
        });
        Ok(active
            .filter_map(|pod| {
                let machine = pod.metadata.labels.as_ref()?.get(labels::MACHINE)?.clone();
                Some((machine, pod))
            })
            .collect())
    }

    /// Returns the names of the control-plane machines.
    pub async fn control_plane(&self) -> anyhow::Result<Vec<String>> {
        let is_control_plane = |vm: &VirtualMachine| {
            let role = vm.labels().get(labels::ROLE);
            role.is_some_and(|role| role == labels::Role::ControlPlane.as_str())
        };
        let machines = self.vms().await?.into_iter();
        let machines = machines.filter(|(_, vm)| is_control_plane(vm));
        Ok(machines.map(|(name, _)| name).collect())
    }

    /// Returns the hosts of the control-plane machines.
    pub async fn control_plane_hosts(&self) -> anyhow::Result<BTreeSet<String>> {
        let machines = self.control_plane().await?;
        let vmis = self.vmis().await?;
        let host = |name: &String| vmis.get(name)?.status.as_ref()?.node_name.clone();
        Ok(machines.iter().filter_map(host).collect())
    }

    /// Returns the host that a machine runs on.
    pub async fn host_of(&self, machine: &str) -> anyhow::Result<String> {
        let vmis = self.vmis().await?;
        let host = vmis
            .get(machine)
            .and_then(|i| i.status.as_ref()?.node_name.clone());
        host.with_context(|| format!("{machine} has no host"))
    }

    /// Returns a machine as a fault-injection target.
    pub fn target(&self, machine: &str) -> Target {
        Target::new(self.namespace, machine)
    }

    /// Reads the admin kubeconfig from its Secret.
    pub async fn kubeconfig(&self) -> anyhow::Result<Kubeconfig> {
        let api = Api::<Secret>::namespaced(self.env.client(), self.namespace);
        let secret = api.get(&names::secrets::kubeconfig(self.name)).await?;
        let value = secret
            .data
            .unwrap_or_default()
            .remove("value")
            .context("the kubeconfig Secret has no `value` key")?;
        Ok(Kubeconfig::from_yaml(&String::from_utf8(value.0)?)?)
    }

    /// Returns the guest's admin client config.
    pub async fn guest_config(&self) -> anyhow::Result<Config> {
        let kubeconfig = self.kubeconfig().await?;
        let mut config = guestcluster_runtime::kubeconfig::resolve(&kubeconfig, None)?;
        config.connect_timeout = Some(Duration::from_secs(3));
        config.read_timeout = Some(Duration::from_secs(10));
        Ok(config)
    }

    /// Returns an admin client for the guest.
    pub async fn guest(&self) -> anyhow::Result<Client> {
        Ok(Client::try_from(self.guest_config().await?)?)
    }

    /// Returns the guest's Nodes by name.
    pub async fn nodes(&self) -> anyhow::Result<BTreeMap<String, Node>> {
        let api = Api::<Node>::all(self.guest().await?);
        Ok(by_name(api.list(&ListParams::default()).await?.items))
    }

    /// Waits until exactly `count` Nodes are Ready.
    pub async fn wait_for_nodes(&self, count: usize) -> anyhow::Result<()> {
        until(
            &format!("{count} Nodes are Ready"),
            READY_TIMEOUT,
            || async {
                let nodes = self.nodes().await?;
                let ready = nodes.values().filter(|node| is_ready(node)).count();
                anyhow::ensure!(ready == count, "{ready} of {} are Ready", nodes.len());
                Ok(Some(()))
            },
        )
        .await
    }
}

/// Whether a Node is Ready.
pub fn is_ready(node: &Node) -> bool {
    let conditions = node
        .status
        .iter()
        .filter_map(|status| status.conditions.as_ref())
        .flatten();
    conditions
        .into_iter()
        .any(|c| c.type_ == "Ready" && c.status == "True")
}

fn by_name<K: ResourceExt>(items: Vec<K>) -> BTreeMap<String, K> {
    items
        .into_iter()
        .map(|item| (item.name_any(), item))
        .collect()
}

/// Merges `extra` into `base` recursively.
pub fn merge(base: &mut serde_json::Value, extra: &serde_json::Value) {
    match (base, extra) {
        (serde_json::Value::Object(base), serde_json::Value::Object(extra)) => {
            for (key, value) in extra {
                merge(
                    base.entry(key.clone()).or_insert(serde_json::Value::Null),
                    value,
                );
            }
        }
        (base, extra) => *base = extra.clone(),
    }
}
