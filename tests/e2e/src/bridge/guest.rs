//! A Cluster API guest under test, driven through kubectl.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use guestcluster_api::spec::GuestCluster;
use guestcluster_infra::node_image::NodeImage;
use k8s_openapi::api::core::v1::{Node, Secret};
use kube::api::ListParams;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config};
use serde_json::{Value, json};

use super::manifests::{EXTRA, Template};
use super::{Provider, STEP_TIMEOUT};
use crate::cluster::{Cluster, is_ready};
use crate::env::TestEnv;
use crate::wait::until;

/// Kinds to check for leftovers.
const KINDS: &str = "vm,vmi,dv,pvc,service,pod,clusters.cluster.x-k8s.io,machines.cluster.x-k8s.io,\
                     kubevirtclusters,kubevirtmachines,kubeadmconfigs,kubeadmcontrolplanes";

/// A guest with its own namespace.
pub(super) struct Guest<'a> {
    env: &'a TestEnv,
    namespace: &'a str,
    name: &'a str,
    provider: Provider,
    /// Namespace of the VMs on an external infrastructure cluster.
    external_namespace: Option<&'a str>,
}

impl<'a> Guest<'a> {
    pub(super) const fn new(
        env: &'a TestEnv,
        provider: Provider,
        namespace: &'a str,
        name: &'a str,
    ) -> Self {
        Self {
            env,
            namespace,
            name,
            provider,
            external_namespace: None,
        }
    }

    /// Runs the VMs in this namespace of an external infrastructure cluster.
    pub(super) const fn with_external_infra(mut self, namespace: &'a str) -> Self {
        self.external_namespace = Some(namespace);
        self
    }

    pub(super) const fn name(&self) -> &str {
        self.name
    }

    /// Applies the guest with one control-plane machine and no workers.
    pub(super) async fn apply(&self) -> anyhow::Result<()> {
        self.apply_all(self.objects()?).await
    }

    /// Builds the guest's manifests.
    pub(super) fn objects(&self) -> anyhow::Result<Vec<Value>> {
        let options = self.env.infra()?.options();
        let (version, image) = version_and_url(options.image.as_ref())?;
        self.template(&version, &image).objects()
    }

    /// Builds the namespace and CNI manifests.
    pub(super) fn prerequisites(&self) -> anyhow::Result<Vec<Value>> {
        let options = self.env.infra()?.options();
        let (version, image) = version_and_url(options.image.as_ref())?;
        Ok(self.template(&version, &image).prerequisites()?.to_vec())
    }

    /// Points flannel at the guest's endpoint, as in a GuestCluster. Through the `kubernetes`
    /// Service it fails until kube-proxy runs, and its backoff delays each Node.
    pub(super) async fn point_cni_at_endpoint(&self) -> anyhow::Result<()> {
        let object = format!("kubevirtcluster/{}", self.name);
        let ready = "--for=jsonpath={.status.ready}=true";
        self.kubectl(&["wait", &object, ready, "--timeout=120s"])
            .await?;
        let cluster = self.get(&object).await?;
        let host = cluster["spec"]["controlPlaneEndpoint"]["host"].as_str();
        let endpoint = (host.context("the cluster has no endpoint")?, 6443);
        let (version, image) = version_and_url(self.env.infra()?.options().image.as_ref())?;
        let manifests = self.template(&version, &image).pod_network(endpoint)?;
        self.apply_all(vec![manifests]).await
    }

    /// Starts an upgrade to the next minor and returns that version.
    pub(super) async fn upgrade(&self) -> anyhow::Result<String> {
        let options = self.env.infra()?.options();
        let (version, image) = version_and_url(options.next_image.as_ref())?;
        let (templates, patches) = self.template(&version, &image).upgrade("next");
        self.apply_all(templates).await?;
        for (object, patch) in patches {
            let patch = patch.to_string();
            self.kubectl(&["patch", &object, "--type=merge", "-p", &patch])
                .await?;
        }
        Ok(version)
    }

    fn template<'t>(&'t self, version: &'t str, image: &'t str) -> Template<'t> {
        Template {
            namespace: self.namespace,
            name: self.name,
            version,
            image,
            // The operator adds both by default.
            explicit_defaults: self.provider == Provider::Capk,
            external_namespace: self.external_namespace,
        }
    }

    pub(super) async fn apply_all(&self, objects: Vec<Value>) -> anyhow::Result<()> {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        let apply = ["apply", "--server-side", "-f", "-"];
        self.env
            .kubectl_with(&apply, &list.to_string())
            .await
            .map(drop)
    }

    /// Lists the names of the VMs that match a label selector.
    pub(super) async fn machines(&self, selector: &str) -> anyhow::Result<Vec<String>> {
        let names = "jsonpath={.items[*].metadata.name}";
        let names = self
            .kubectl(&["get", "vm", "-l", selector, "-o", names])
            .await?;
        Ok(names.split_whitespace().map(str::to_owned).collect())
    }

    /// Lists the hosts of the matching VMIs, ordered by VMI name.
    pub(super) async fn hosts(&self, selector: &str) -> anyhow::Result<Vec<String>> {
        let hosts = "jsonpath={.items[*].status.nodeName}";
        let hosts = self
            .kubectl(&["get", "vmi", "-l", selector, "-o", hosts])
            .await?;
        Ok(hosts.split_whitespace().map(str::to_owned).collect())
    }

    /// Returns the host of a running machine.
    pub(super) async fn host_of(&self, machine: &str) -> anyhow::Result<String> {
        let vmi = self.get(&format!("vmi/{machine}")).await?;
        let host = vmi["status"]["nodeName"].as_str().unwrap_or_default();
        anyhow::ensure!(
            vmi["status"]["phase"] == "Running",
            "the VMI is not running"
        );
        Ok(host.to_owned())
    }

    /// Lists the kubelet versions.
    pub(super) async fn kubelet_versions(&self) -> anyhow::Result<Vec<String>> {
        let nodes = self.nodes().await?.into_iter();
        let versions = nodes.filter_map(|node| Some(node.status?.node_info?.kubelet_version));
        Ok(versions.collect())
    }

    pub(super) async fn node_names(&self) -> anyhow::Result<Vec<String>> {
        let nodes = self.nodes().await?.into_iter();
        Ok(nodes.filter_map(|node| node.metadata.name).collect())
    }

    /// Lists the cordoned Nodes.
    pub(super) async fn cordoned(&self) -> anyhow::Result<Vec<String>> {
        let nodes = self.nodes().await?.into_iter();
        let cordoned = nodes
            .filter(|node| node.spec.as_ref().and_then(|spec| spec.unschedulable) == Some(true));
        Ok(cordoned.filter_map(|node| node.metadata.name).collect())
    }

    /// Sets the replica counts.
    pub(super) async fn scale(&self, control_plane: u32, workers: u32) -> anyhow::Result<()> {
        let cluster = self.get(&format!("cluster/{}", self.name)).await?;
        let pools = [
            (control_plane_of(&cluster)?, control_plane),
            (format!("machinedeployment/{}-workers", self.name), workers),
        ];
        for (object, count) in pools {
            let replicas = format!("--replicas={count}");
            self.kubectl(&["scale", &object, &replicas]).await?;
        }
        Ok(())
    }

    /// Waits until Cluster API reports these replica counts as available and all Nodes are Ready.
    pub(super) async fn wait_for_machines(
        &self,
        control_plane: u32,
        workers: u32,
    ) -> anyhow::Result<()> {
        let what = format!("{control_plane} + {workers} machines");
        until(&what, STEP_TIMEOUT, || async {
            let cluster = self.get(&format!("cluster/{}", self.name)).await?;
            let kcp = self.get(&control_plane_of(&cluster)?).await?;
            ensure_available(&kcp, control_plane)?;
            anyhow::ensure!(
                has_condition(&kcp, "Available"),
                "{}",
                format_conditions(&kcp)
            );
            let object = format!("machinedeployment/{}-workers", self.name);
            ensure_available(&self.get(&object).await?, workers)?;
            anyhow::ensure!(
                has_condition(&cluster, "Available"),
                "{}",
                format_conditions(&cluster)
            );
            let nodes = self.nodes().await?;
            let ready = nodes.iter().filter(|node| is_ready(node)).count();
            let desired = usize::try_from(control_plane + workers)?;
            anyhow::ensure!(
                ready == desired && nodes.len() == desired,
                "{ready} of {} Nodes are Ready",
                nodes.len()
            );
            Ok(Some(()))
        })
        .await
    }

    /// Waits until the adoption checks pass, then dry-runs the resulting GuestCluster.
    pub(super) async fn wait_until_adoptable(&self) -> anyhow::Result<()> {
        until(
            "the adoption checks pass",
            Duration::from_secs(60),
            || async { self.adopt(&[]).await.map(Some) },
        )
        .await?;
        let guest_cluster = self.adopt(&["--guest-cluster"]).await?;
        let check = ["create", "--dry-run=server", "-f", "-"];
        self.env
            .kubectl_with(&check, &guest_cluster)
            .await
            .map(drop)
    }

    /// Runs `kubectl guestcluster adopt`.
    pub(super) async fn adopt(&self, flags: &[&str]) -> anyhow::Result<String> {
        let adopt = ["adopt", self.name, "--namespace", self.namespace];
        self.env.plugin(&[&adopt[..], flags].concat()).await
    }

    /// Fails unless `adopt` refuses with this advice.
    pub(super) async fn ensure_refused(&self, advice: &str) -> anyhow::Result<()> {
        // The plugin prints its blockers to stdout, and fails.
        let plugin = std::env::current_exe()?.with_file_name("kubectl-guestcluster");
        let script = [
            "-c",
            r#"! "$0" adopt "$1" -n "$2" -o json"#,
            &plugin.to_string_lossy(),
            self.name,
            self.namespace,
        ];
        let report = self.env.run("sh".as_ref(), &script, "").await?;
        anyhow::ensure!(report.contains(advice), "{report}");
        Ok(())
    }

    /// Waits until the adopted GuestCluster passes `check`.
    pub(super) async fn wait_for_guest_cluster(
        &self,
        what: &str,
        check: impl Fn(GuestCluster) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let cluster = Cluster::new(self.env, self.namespace, self.name);
        until(what, STEP_TIMEOUT, || async {
            check(cluster.get().await?)?;
            Ok(Some(()))
        })
        .await
    }

    /// Returns the boot ID of each Node.
    pub(super) async fn boot_ids(&self) -> anyhow::Result<BTreeMap<String, String>> {
        let nodes = self.nodes().await?.into_iter();
        let boot_ids = nodes.filter_map(|node| {
            let boot = node.status?.node_info?.boot_id;
            Some((node.metadata.name?, boot))
        });
        Ok(boot_ids.collect())
    }

    /// Deletes the Cluster and waits until it is gone.
    pub(super) async fn delete(&self) -> anyhow::Result<()> {
        let cluster = format!("clusters.cluster.x-k8s.io/{}", self.name);
        self.kubectl(&["delete", &cluster, "--timeout=240s"])
            .await
            .map(drop)
    }

    /// Fails if generated objects remain, then deletes the namespace.
    pub(super) async fn ensure_no_leftovers(&self) -> anyhow::Result<()> {
        // The provider does not wait for its VMs.
        until("nothing is left", Duration::from_secs(60), || async {
            let mut left = self.kubectl(&["get", KINDS, "-o", "name"]).await?;
            left += &self.kubectl(&["get", "secret", "-o", "name"]).await?;
            let extra = ["get", "configmap", "-l", EXTRA, "-o", "name"];
            left += &self.kubectl(&extra).await?;
            let left: Vec<_> = left.lines().collect();
            anyhow::ensure!(left.is_empty(), "{} are left", left.join(" "));
            Ok(Some(()))
        })
        .await?;
        let arguments = ["delete", "namespace", self.namespace, "--timeout=120s"];
        self.env.kubectl(&arguments).await.map(drop)
    }

    pub(super) async fn nodes(&self) -> anyhow::Result<Vec<Node>> {
        let nodes = Api::<Node>::all(Client::try_from(self.config().await?)?);
        Ok(nodes.list(&ListParams::default()).await?.items)
    }

    /// Returns the guest's admin client config.
    pub(super) async fn config(&self) -> anyhow::Result<Config> {
        let secrets = Api::<Secret>::namespaced(self.env.client(), self.namespace);
        let secret = secrets.get(&format!("{}-kubeconfig", self.name)).await?;
        let value = secret.data.unwrap_or_default().remove("value");
        let text = String::from_utf8(value.context("the kubeconfig Secret has no `value` key")?.0)?;
        let kubeconfig = Kubeconfig::from_yaml(&text)?;
        let options = KubeConfigOptions::default();
        let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await?;
        config.connect_timeout = Some(Duration::from_secs(3));
        config.read_timeout = Some(Duration::from_secs(10));
        Ok(config)
    }

    pub(super) async fn get(&self, object: &str) -> anyhow::Result<Value> {
        let text = self.kubectl(&["get", object, "-o", "json"]).await?;
        Ok(serde_json::from_str(&text)?)
    }

    pub(super) async fn kubectl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let arguments = [&["--namespace", self.namespace], arguments].concat();
        self.env.kubectl(&arguments).await
    }
}

/// Returns an image's Kubernetes version and import URL.
pub(super) fn version_and_url(image: Option<&NodeImage>) -> anyhow::Result<(String, String)> {
    let image = image.context("the infrastructure lacks this node image")?;
    let (repository, _) = image
        .reference
        .rsplit_once(':')
        .context("the image has no tag")?;
    let repository = repository
        .split_once(':')
        .map_or(repository, |(repository, _)| repository);
    Ok((
        image.kubernetes.clone(),
        format!("docker://{repository}@{}", image.digest),
    ))
}

/// Resolves a Cluster's `controlPlaneRef`.
fn control_plane_of(cluster: &Value) -> anyhow::Result<String> {
    let name = cluster["spec"]["controlPlaneRef"]["name"].as_str();
    let name = name.context("the Cluster has no control plane")?;
    Ok(format!("kubeadmcontrolplane/{name}"))
}

/// Fails unless the status is current and reports `count` available replicas.
fn ensure_available(object: &Value, count: u32) -> anyhow::Result<()> {
    let status = &object["status"];
    let number = |field: &str| status[field].as_u64().unwrap_or_default();
    let counts = ["replicas", "readyReplicas", "availableReplicas"].map(number);
    anyhow::ensure!(
        status["observedGeneration"] == object["metadata"]["generation"]
            && counts == [u64::from(count); 3],
        "{}: {counts:?} replicas, ready, available; {}",
        object["kind"],
        format_conditions(object)
    );
    Ok(())
}

pub(super) fn has_condition(object: &Value, kind: &str) -> bool {
    condition(object, kind)["status"] == "True"
}

/// Returns a condition, or null if it is absent.
pub(super) fn condition(object: &Value, kind: &str) -> Value {
    let conditions = object["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    let found = conditions.find(|condition| condition["type"] == kind);
    found.cloned().unwrap_or_default()
}

fn format_conditions(object: &Value) -> String {
    let conditions = object["status"]["conditions"].as_array();
    let lines = conditions.into_iter().flatten().map(|condition| {
        let field = |name: &str| condition[name].as_str().unwrap_or_default();
        format!("{}={} {}", field("type"), field("status"), field("message"))
    });
    lines.collect::<Vec<_>>().join("; ")
}
