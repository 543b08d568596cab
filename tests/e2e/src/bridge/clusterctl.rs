//! The operator as a clusterctl provider: `init`, `generate cluster` and `move`.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use guestcluster_envtest::Server;
use guestcluster_infra::cluster_api;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools::{
    CAPK_VERSION, CLUSTER_API_VERSION, ClusterApi, ensure_cluster_api,
};
use serde_json::{Value, json};

use super::guest::{Guest, version_and_url};
use super::{Provider, STEP_TIMEOUT, stop_capk};
use crate::env::{RELEASE, SYSTEM, TestEnv};
use crate::wait::until;

const NAMESPACE: &str = "clusterctl";
const NAME: &str = "moved";
/// Kinds that a move must not touch.
const VM_KINDS: &str = "vm,vmi,dv,pvc,service";
/// Kinds that `clusterctl move` transfers.
const MOVED_KINDS: &str = "clusters.cluster.x-k8s.io,machines.cluster.x-k8s.io,kubevirtclusters,kubevirtmachines,\
                     kubevirtmachinetemplates,kubeadmcontrolplanes";

/// `clusterctl init` installs the operator, and `generate cluster` yields a working guest. Its VM
/// keeps running while `move` takes the objects to another cluster and back.
pub async fn clusterctl_init_and_move(env: &TestEnv) -> anyhow::Result<()> {
    let clusterctl = Clusterctl::set_up(env).await?;
    let init = ["init", "--infrastructure", "guestcluster"];
    let started = Instant::now();
    clusterctl
        .run(&[&init[..], &["--wait-providers"]].concat())
        .await?;
    println!(
        "  provider installed after {:.0} s",
        started.elapsed().as_secs_f32()
    );
    let guest = Guest::new(env, Provider::Operator, NAMESPACE, NAME);
    clusterctl.create_guest().await?;
    wait_for_node_ref(&guest).await?;
    println!(
        "  first guest created after {:.0} s",
        started.elapsed().as_secs_f32()
    );
    let before = uids(&guest).await?;

    let (backup, target) = (
        clusterctl.directory.join("backup"),
        clusterctl.start_target_cluster().await?,
    );
    std::fs::create_dir_all(&backup)?;
    let (backup, other) = (path_string(&backup), path_string(&target.kubeconfig()));
    let from = ["move", "--namespace", NAMESPACE];
    clusterctl
        .run(&[&from[..], &["--to-directory", &backup]].concat())
        .await?;
    clusterctl
        .run(&[&init[..], &["--kubeconfig", &other]].concat())
        .await?;
    clusterctl
        .run(&[&from[..], &["--to-kubeconfig", &other]].concat())
        .await?;
    let left = guest.kubectl(&["get", MOVED_KINDS, "-o", "name"]).await?;
    anyhow::ensure!(left.is_empty(), "clusterctl left {left}");
    // Give the operator time to react.
    tokio::time::sleep(Duration::from_secs(10)).await;
    anyhow::ensure!(
        uids(&guest).await? == before,
        "the move changed the VM's objects"
    );
    clusterctl
        .run(&["move", "--from-directory", &backup])
        .await?;
    wait_for_node_ref(&guest).await?;
    anyhow::ensure!(
        uids(&guest).await? == before,
        "the restore recreated the VM's objects"
    );

    guest.delete().await?;
    guest.ensure_no_leftovers().await?;
    clusterctl
        .run(&["delete", "--infrastructure", "guestcluster"])
        .await?;
    ensure_no_rbac_left(env).await?;
    reinstall_with_helm(env).await
}

/// Waits until the guest's only Machine has a `nodeRef`.
async fn wait_for_node_ref(guest: &Guest<'_>) -> anyhow::Result<()> {
    until("the Machine has a Node", STEP_TIMEOUT, || async {
        let cluster = guest.get(&format!("cluster/{NAME}")).await?;
        let started = &cluster["status"]["initialization"];
        anyhow::ensure!(started["controlPlaneInitialized"] == true, "{started}");
        let machines = guest.get("machines.cluster.x-k8s.io").await?;
        let status = &machines["items"][0]["status"];
        anyhow::ensure!(!status["nodeRef"].is_null(), "{}", status["conditions"]);
        let machines = guest.get("kubevirtmachines").await?;
        let status = &machines["items"][0]["status"];
        anyhow::ensure!(status["ready"] == true, "{status}");
        Ok(Some(()))
    })
    .await
}

async fn uids(guest: &Guest<'_>) -> anyhow::Result<String> {
    let each = "jsonpath={range .items[*]}{.kind}/{.metadata.name} {.metadata.uid}{'\\n'}{end}";
    guest.kubectl(&["get", VM_KINDS, "-o", each]).await
}

/// Only the ClusterRoles that users bind may remain.
async fn ensure_no_rbac_left(env: &TestEnv) -> anyhow::Result<()> {
    let kept = [
        "class-viewer",
        "privileged",
        "tenant",
        "viewer",
        "vm-access",
        "volume-expansion",
    ]
    .map(|role| format!("clusterrole.rbac.authorization.k8s.io/guestcluster-{role}"));
    let ours = [
        "-l",
        "cluster.x-k8s.io/provider=infrastructure-guestcluster",
    ];
    let roles = ["get", "clusterroles,clusterrolebindings", "-o", "name"];
    let left = env.kubectl(&[&roles[..], &ours].concat()).await?;
    anyhow::ensure!(left.lines().eq(kept), "clusterctl left {left}");
    Ok(())
}

/// Reinstalls with Helm, which adopts the CRDs and roles that clusterctl leaves behind.
pub(super) async fn reinstall_with_helm(env: &TestEnv) -> anyhow::Result<()> {
    let chart = path_string(&env.file("charts/guestcluster-operator"));
    let upgrade = [
        "upgrade",
        "--install",
        RELEASE,
        &chart,
        "--namespace",
        SYSTEM,
    ];
    let take = ["--take-ownership", "--force-conflicts"];
    let wait = ["--wait", "--timeout", "120s"];
    env.helm(&[&upgrade[..], &take, &wait].concat())
        .await
        .map(drop)
}

/// clusterctl with an offline configuration.
pub(super) struct Clusterctl<'a> {
    env: &'a TestEnv,
    binary: PathBuf,
    directory: PathBuf,
}

impl<'a> Clusterctl<'a> {
    /// Installs Cluster API's controllers without an infrastructure provider.
    pub(super) async fn set_up(env: &'a TestEnv) -> anyhow::Result<Self> {
        let built = tokio::task::spawn_blocking(|| ensure_cluster_api(&Progress::detect()));
        let (built, infra) = (built.await??, env.infra()?);
        let uninstall = ["uninstall", RELEASE, "--namespace", SYSTEM];
        env.helm(&[&uninstall[..], &["--ignore-not-found", "--wait"]].concat())
            .await?;
        stop_capk(env).await?;
        infra
            .install_cluster_api(&built, cluster_api::Provider::None)
            .await?;
        let new = Self {
            env,
            binary: built.bin.join("clusterctl"),
            directory: infra.run_dir().root().join("clusterctl"),
        };
        std::fs::create_dir_all(&new.directory)?;
        let class = [
            "get",
            "storageclass",
            "-o",
            "jsonpath={.items[0].metadata.name}",
        ];
        new.configure(&built, &env.kubectl(&class).await?)?;
        Ok(new)
    }

    /// Points clusterctl at generated repositories for Cluster API and CAPK, and at the checkout
    /// for the operator.
    fn configure(&self, built: &ClusterApi, storage_class: &str) -> anyhow::Result<()> {
        let (core, capk) = (("v1beta2", CLUSTER_API_VERSION), ("v1beta1", CAPK_VERSION));
        let others = [
            ("capi-core", "", "cluster-api", "CoreProvider", core),
            (
                "capi-kubeadm-bootstrap",
                "bootstrap-",
                "kubeadm",
                "BootstrapProvider",
                core,
            ),
            (
                "capi-kubeadm-control-plane",
                "control-plane-",
                "kubeadm",
                "ControlPlaneProvider",
                core,
            ),
            (
                "capk",
                "infrastructure-",
                "kubevirt",
                "InfrastructureProvider",
                capk,
            ),
        ];
        let mut providers = Vec::new();
        for (binary, prefix, name, kind, (contract, version)) in others {
            let objects = std::fs::read(built.objects.join(format!("{binary}.json")))?;
            let objects = without_certificates(serde_json::from_slice(&objects)?);
            let url = self.repository(&format!("{prefix}{name}"), contract, version, &objects)?;
            providers.push(json!({"name": name, "type": kind, "url": url}));
        }
        let ours = self.env.file("config/clusterctl").canonicalize()?;
        let ours = ours.join("infrastructure-guestcluster/latest/infrastructure-components.yaml");
        let kind = "InfrastructureProvider";
        providers.push(json!({"name": "guestcluster", "type": kind, "url": ours}));
        let (_, image) = version_and_url(self.env.infra()?.options().image.as_ref())?;
        let certificates = self.repository("cert-manager", core.0, core.1, &cert_manager_crds())?;
        let configuration = json!({
            "providers": providers,
            "cert-manager": {"url": certificates, "version": CLUSTER_API_VERSION},
            "CLUSTERCTL_DISABLE_VERSIONCHECK": "true",
            "NODE_VM_IMAGE_TEMPLATE": image.trim_start_matches("docker://"),
            "STORAGE_CLASS_NAME": storage_class,
        });
        Ok(std::fs::write(
            self.configuration(),
            configuration.to_string(),
        )?)
    }

    /// Writes a provider's components and metadata, and returns the components' path.
    fn repository(
        &self,
        provider: &str,
        contract: &str,
        version: &str,
        objects: &[Value],
    ) -> anyhow::Result<PathBuf> {
        let directory = self.directory.join(provider).join(version);
        std::fs::create_dir_all(&directory)?;
        let mut numbers = version
            .trim_start_matches('v')
            .split('.')
            .map(str::parse::<u32>);
        let mut number = || numbers.next().context("malformed version");
        let (major, minor) = (number()??, number()??);
        let series = json!([{"major": major, "minor": minor, "contract": contract}]);
        let metadata = json!({
            "apiVersion": "clusterctl.cluster.x-k8s.io/v1alpha3", "kind": "Metadata", "releaseSeries": series,
        });
        std::fs::write(directory.join("metadata.yaml"), metadata.to_string())?;
        let components = directory.join("components.yaml");
        let objects: Vec<_> = objects.iter().map(Value::to_string).collect();
        std::fs::write(&components, objects.join("\n---\n"))?;
        Ok(components)
    }

    fn configuration(&self) -> PathBuf {
        self.directory.join("clusterctl.yaml")
    }

    pub(super) async fn run(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let configuration = path_string(&self.configuration());
        let arguments = [arguments, &["--config", &configuration]].concat();
        self.env.run(&self.binary, &arguments, "").await
    }

    /// Generates a guest with one control-plane machine.
    async fn generate(&self, flavor: &[&str]) -> anyhow::Result<String> {
        let image = self.env.infra()?.options().image.as_ref();
        let (version, _) = version_and_url(image)?;
        let generate = ["generate", "cluster", NAME, "--target-namespace", NAMESPACE];
        let size = [
            "--control-plane-machine-count=1",
            "--worker-machine-count=0",
        ];
        let version = ["--kubernetes-version", &version];
        self.run(&[&generate[..], &size, &version, flavor].concat())
            .await
    }

    /// Applies the default template and dry-runs the persistent-storage flavor.
    async fn create_guest(&self) -> anyhow::Result<()> {
        self.env
            .kubectl(&["create", "namespace", NAMESPACE])
            .await?;
        let apply = ["apply", "--server-side", "--validate=strict", "-f", "-"];
        let dry_run = [&apply[..], &["--dry-run=server"]].concat();
        let others = self.generate(&["--flavor", "persistent-storage"]).await?;
        self.env.kubectl_with(&dry_run, &others).await?;
        let guest = self.generate(&[]).await?;
        self.env.kubectl_with(&apply, &guest).await.map(drop)
    }

    /// Starts a bare API server as the target of a move.
    async fn start_target_cluster(&self) -> anyhow::Result<Server> {
        let programs = &self.env.infra()?.options().programs;
        Ok(Server::start(programs, &self.directory).await)
    }
}

/// Drops certificates and webhook configurations, so that the installed CA bundles are kept.
fn without_certificates(objects: Vec<Value>) -> Vec<Value> {
    const EXCLUDED: [&str; 4] = [
        "Certificate",
        "Issuer",
        "MutatingWebhookConfiguration",
        "ValidatingWebhookConfiguration",
    ];
    let kept = objects
        .into_iter()
        .filter(|object| EXCLUDED.iter().all(|kind| object["kind"] != *kind));
    kept.collect()
}

/// Stubs cert-manager's CRDs, which clusterctl probes before it installs anything.
fn cert_manager_crds() -> [Value; 2] {
    ["Certificate", "Issuer"].map(|kind| {
        let plural = format!("{}s", kind.to_lowercase());
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.cert-manager.io")},
            "spec": {
                "group": "cert-manager.io", "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": [{
                    "name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema},
                }],
            },
        })
    })
}

fn path_string(path: &Path) -> String {
    path.display().to_string()
}
