//! The test environment: a KubeVirt cluster, kubectl, Helm and fault injection.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use guestcluster_infra::faults::{Fault, Target};
use guestcluster_infra::tools::Release;
use guestcluster_infra::up::Infra;
use guestcluster_runtime::client::connect;
use kube::config::Kubeconfig;
use kube::{Client, Config};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// Namespace of the operator.
pub const SYSTEM: &str = "guestcluster-system";
/// Helm release and name of the operator's objects.
pub const RELEASE: &str = "guestcluster-operator";

/// The cluster that the tests run on.
pub enum Backend {
    /// The local infrastructure, from inside its network namespace.
    Local(Box<Infra>),
    /// Any cluster with KubeVirt.
    Real {
        /// An admin kubeconfig.
        kubeconfig: PathBuf,
        /// Guest node image.
        image: String,
    },
}

/// Re-executes this binary in the infrastructure's network namespace, so that test traffic stays
/// inside it.
pub fn reexec_inside(infra: &Infra) -> anyhow::Result<std::process::ExitStatus> {
    infra
        .command(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .arg("--inside")
        .status()
        .context("cannot enter the infrastructure's network")
}

/// Everything that a scenario needs.
pub struct TestEnv {
    backend: Backend,
    project: PathBuf,
    config: Config,
    client: Client,
    /// Whether to run the longer variants of scenarios.
    pub full: bool,
}

impl TestEnv {
    /// Connects to the cluster.
    pub async fn connect(backend: Backend, project: &Path, full: bool) -> anyhow::Result<Self> {
        let file = match &backend {
            Backend::Local(infra) => infra.run_dir().kubeconfig(),
            Backend::Real { kubeconfig, .. } => kubeconfig.clone(),
        };
        let kubeconfig = tokio::task::spawn_blocking(|| Kubeconfig::read_from(file)).await??;
        let config = guestcluster_runtime::kubeconfig::resolve(&kubeconfig, None)?;
        let client = connect(&config)?;
        Ok(Self {
            backend,
            project: project.to_owned(),
            config,
            client,
            full,
        })
    }

    /// Drops pooled connections. The API server closes them after 90 idle seconds, which can race
    /// with a request.
    pub fn reconnect(&mut self) {
        // This config has worked before.
        if let Ok(client) = connect(&self.config) {
            self.client = client;
        }
    }

    /// Returns an admin client for the infrastructure cluster.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns the local infrastructure, or an error on a real cluster.
    pub fn infra(&self) -> anyhow::Result<&Infra> {
        match &self.backend {
            Backend::Local(infra) => Ok(infra),
            Backend::Real { .. } => anyhow::bail!("not on the local infrastructure"),
        }
    }

    /// Injects or clears a fault.
    pub async fn fault(&self, fault: Fault) -> anyhow::Result<()> {
        self.infra()?.fault(fault).await
    }

    /// Runs a command in a machine and returns its stdout.
    pub async fn exec(&self, target: Target, argv: &[&str]) -> anyhow::Result<String> {
        let output = self.infra()?.machine_exec(target, argv).await?;
        anyhow::ensure!(output.code == Some(0), "{argv:?}: {}", output.stderr);
        Ok(output.stdout)
    }

    /// Returns the Kubernetes release of [`Self::image`].
    pub fn release(&self) -> Release {
        self.infra()
            .map_or(Release::Current, |infra| infra.options().release)
    }

    /// Returns the node image, for `spec.image.registry`.
    pub fn image(&self) -> anyhow::Result<String> {
        match &self.backend {
            Backend::Local(infra) => {
                let image = infra.options().image.as_ref();
                Ok(image
                    .context("the infrastructure has no node image")?
                    .reference
                    .clone())
            }
            Backend::Real { image, .. } => Ok(image.clone()),
        }
    }

    /// Returns the version and node image of the next minor.
    pub fn next_image(&self) -> anyhow::Result<(String, String)> {
        let next = self.infra()?.options().next_image.as_ref();
        let next = next.context("the infrastructure has no image of the next minor")?;
        Ok((next.kubernetes.clone(), next.reference.clone()))
    }

    /// Resolves a path within the project.
    pub fn file(&self, path: &str) -> PathBuf {
        self.project.join(path)
    }

    /// Runs kubectl and returns its stdout. Errors include its stderr.
    pub async fn kubectl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        self.run_tool("kubectl", arguments, "").await
    }

    /// Runs kubectl with a document on its standard input.
    pub async fn kubectl_with(&self, arguments: &[&str], input: &str) -> anyhow::Result<String> {
        self.run_tool("kubectl", arguments, input).await
    }

    /// Runs helm.
    pub async fn helm(&self, arguments: &[&str]) -> anyhow::Result<String> {
        self.run_tool("helm", arguments, "").await
    }

    /// Runs the kubectl plugin from this binary's directory.
    pub async fn plugin(&self, arguments: &[&str]) -> anyhow::Result<String> {
        self.plugin_with(arguments, "").await
    }

    /// Runs the plugin with a document on its standard input.
    pub async fn plugin_with(&self, arguments: &[&str], input: &str) -> anyhow::Result<String> {
        let binary = std::env::current_exe()?.with_file_name("kubectl-guestcluster");
        self.run(&binary, arguments, input).await
    }

    async fn run_tool(
        &self,
        name: &str,
        arguments: &[&str],
        input: &str,
    ) -> anyhow::Result<String> {
        let binary = match &self.backend {
            Backend::Local(infra) => infra.options().binary(name),
            Backend::Real { .. } => PathBuf::from(name),
        };
        self.run(&binary, arguments, input).await
    }

    /// Runs a binary with `KUBECONFIG` set and `input` on its standard input.
    pub async fn run(
        &self,
        binary: &Path,
        arguments: &[&str],
        input: &str,
    ) -> anyhow::Result<String> {
        let mut command = Command::new(binary);
        match &self.backend {
            Backend::Local(infra) => {
                let tools = infra.options().programs.display().to_string();
                command
                    .env("PATH", format!("{tools}:/usr/sbin:/usr/bin:/sbin:/bin"))
                    .env("KUBECONFIG", infra.run_dir().kubeconfig());
            }
            Backend::Real { kubeconfig, .. } => {
                command.env("KUBECONFIG", kubeconfig);
            }
        }
        command
            .args(arguments)
            .kill_on_drop(true)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let name = binary.display();
        let mut child = command
            .spawn()
            .with_context(|| format!("cannot start {name}"))?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(input.as_bytes()).await?;
        }
        // `helm --wait` waits for Pods, which take minutes to start in an emulated machine.
        let is_emulated = self.infra().is_ok_and(|own| own.options().real.is_some());
        let limit = Duration::from_secs(if is_emulated { 1200 } else { 300 });
        let waited = tokio::time::timeout(limit, child.wait_with_output());
        let output = waited
            .await
            .with_context(|| format!("{name} {arguments:?} timed out"))??;
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(
            output.status.success(),
            "{name} {}: {} {stdout}",
            arguments.join(" "),
            stderr.trim()
        );
        Ok(stdout)
    }

    /// Lists all GuestClusters, Clusters and HostMaintenances as kind, namespace and name. Returns
    /// `None` if the API is unreachable.
    pub async fn inventory(&self) -> Option<BTreeSet<[String; 3]>> {
        let kinds = [
            "hostmaintenances.guestcluster.dev",
            "guestclusters.guestcluster.dev",
            "clusters.cluster.x-k8s.io",
        ];
        let names = "jsonpath={range .items[*]}{.metadata.namespace}/{.metadata.name}{'\\n'}{end}";
        let mut inventory = BTreeSet::new();
        for kind in kinds {
            let defined = ["get", "crd", kind, "--ignore-not-found", "-o", "name"];
            if self.kubectl(&defined).await.ok()?.is_empty() {
                continue;
            }
            let all = self.kubectl(&["get", kind, "-A", "-o", names]).await.ok()?;
            let all = all.lines().filter_map(|object| object.split_once('/'));
            inventory
                .extend(all.map(|(namespace, name)| [kind, namespace, name].map(str::to_owned)));
        }
        Some(inventory)
    }

    /// Deletes the objects that are not in `before`. Errors are only printed.
    pub async fn delete_new_objects(&self, before: &Option<BTreeSet<[String; 3]>>) {
        let (Some(before), Some(now)) = (before, self.inventory().await) else {
            println!("cannot list objects; skipping cleanup");
            return;
        };
        for [kind, namespace, name] in now.difference(before) {
            let arguments = ["-n", namespace, "delete", kind, name, "--timeout=120s"];
            let deleted = if kind.starts_with("guestclusters.") {
                let guest = crate::cluster::Cluster::new(self, namespace, name);
                guest.delete().await
            } else {
                self.kubectl(&arguments).await.map(drop)
            };
            match deleted {
                Ok(()) => println!("{kind} {namespace}/{name} was deleted"),
                Err(error) => println!("{error:#}"),
            }
        }
    }

    /// Prints objects, conditions, warnings and operator logs after a failure.
    pub async fn describe_failure(&self) {
        let commands: [&[&str]; 4] = [
            &["get", "guestcluster,vmi,pod", "-A", "-o", "wide"],
            &[
                "get",
                "guestcluster",
                "-A",
                "-o",
                "jsonpath={range .items[*]}{.metadata.name}{'\\n'}{range .status.conditions[*]}  {.type}={.status} {.reason}: {.message}{'\\n'}{end}{end}",
            ],
            // Conditions show only the present state.
            &[
                "get",
                "events",
                "-A",
                "--field-selector=type=Warning,involvedObject.kind=GuestCluster",
            ],
            &[
                "-n",
                SYSTEM,
                "logs",
                "-l",
                "app.kubernetes.io/name=guestcluster-operator",
                "--tail=15",
                "--prefix",
            ],
        ];
        for command in commands {
            match self.kubectl(command).await {
                Ok(text) => println!("$ kubectl {}\n{text}", command.join(" ")),
                Err(error) => println!("{error:#}"),
            }
        }
    }
}
