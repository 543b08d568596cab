//! Group `dist`: installed from the output of `cargo xtask dist` alone, the operator creates a guest.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::progress::Progress;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::env::{RELEASE, SYSTEM, TestEnv};
use crate::kubectl::allow_data_loss;
use crate::scenario;
use crate::suite::Scenario;

/// The tag differs from the chart's default, to show that `--image` reaches every artifact.
const IMAGE: &str = "registry.local/guestcluster/operator:dist";
pub(crate) const CHART: &str = concat!("guestcluster-operator-", env!("CARGO_PKG_VERSION"), ".tgz");
const NAMESPACE: &str = "dist";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(checksums, faults, prerequisite),
        scenario!(preflight_check, faults),
        scenario!(install_from_manifest, faults, prerequisite),
        scenario!(install_chart_with_any_uid, faults),
    ]
}

/// Downloads the crates of other platforms, which the SBOM lists.
pub fn prepare(project: &Path, _: &Progress) -> Result<()> {
    let mut cargo = std::process::Command::new(env!("CARGO"));
    let fetched = cargo
        .current_dir(project)
        .args(["fetch", "--locked", "--quiet"])
        .status()?;
    ensure!(fetched.success(), "cargo fetch failed");
    Ok(())
}

/// Runs `dist`, and makes the hosts run the binary from its image archive.
pub(crate) async fn checksums(env: &TestEnv) -> Result<()> {
    let infra = env.infra()?;
    let operator = infra.options().operator_binary.as_ref();
    let operator = operator.context("no operator binary")?;
    let suite = std::env::current_exe()?;
    let plugin = suite.with_file_name("kubectl-guestcluster");
    // The SBOM needs cargo.
    let toolchain = Path::new(env!("CARGO")).with_file_name("");
    let command = format!(
        "PATH={}:$PATH {} dist --image={IMAGE} --out={} --operator={} --plugin={} \
         --download-url=https://example.com/release",
        toolchain.display(),
        suite.with_file_name("guestcluster-xtask").display(),
        directory(env)?.display(),
        operator.display(),
        plugin.display(),
    );
    env.run(Path::new("sh"), &["-ec", &command], "").await?;

    let verified = shell(env, "sha256sum --check --strict SHA256SUMS").await?;
    let others = fs::read_dir(directory(env)?)?.count() - 1;
    ensure!(verified.lines().count() == others, "only {verified}");
    let sbom = fs::read_to_string(directory(env)?.join("sbom.cdx.json"))?;
    ensure!(sbom.contains("pkg:cargo/kube@") && !sbom.contains("rstest"));
    infra.set_operator_binary(&unpack_image(env).await?).await
}

/// Unpacks the archive as a container runtime would, and returns the entrypoint.
async fn unpack_image(env: &TestEnv) -> Result<PathBuf> {
    let directory = directory(env)?;
    shell(env, "mkdir rootfs && tar -xf guestcluster-operator.oci.tar").await?;
    let read = |path: &str| -> Result<Value> {
        Ok(serde_json::from_slice(&fs::read(directory.join(path))?)?)
    };
    let blob = |descriptor: &Value| {
        let digest = descriptor["digest"].as_str().unwrap_or_default();
        format!("blobs/{}", digest.replace(':', "/"))
    };
    let image = &read("index.json")?["manifests"][0];
    ensure!(image["annotations"]["io.containerd.image.name"] == IMAGE);
    let manifest = read(&blob(image))?;
    for layer in manifest["layers"].as_array().context("no layers")? {
        shell(env, &format!("tar -C rootfs -xf {}", blob(layer))).await?;
    }
    let config = &read(&blob(&manifest["config"]))?["config"];
    ensure!(config["User"] == "65532:65532");
    let entrypoint = config["Entrypoint"][0].as_str().context("no entrypoint")?;
    Ok(directory.join(format!("rootfs{entrypoint}")))
}

async fn preflight_check(env: &TestEnv) -> Result<()> {
    let found = unpassed_checks(env, "").await?;
    ensure!(
        found["operator"] == "warn" && found["namespace"] == "warn",
        "{found}"
    );

    let failure = unpassed_checks(env, "-n default").await.err();
    let failure = failure
        .context("an unlabelled namespace passes")?
        .to_string();
    ensure!(failure.contains("failed checks: namespace"), "{failure}");

    let impersonate = "kubectl config view --raw --flatten --minify \
                       | sed 's/^  user:$/&\\n    as: nobody/' >nobody.kubeconfig";
    shell(env, impersonate).await?;
    let found = unpassed_checks(env, "--kubeconfig nobody.kubeconfig").await?;
    ensure!(
        found["hosts"] == "unknown" && found["operator"] == "unknown",
        "{found}"
    );
    Ok(())
}

async fn install_from_manifest(env: &TestEnv) -> Result<()> {
    shell(env, "kubectl apply --server-side -f install.yaml").await?;
    create_and_delete_guest(env, "manifest").await?;
    allow_data_loss(env, "crd guestclusters.guestcluster.dev").await?;
    shell(env, "kubectl delete -f install.yaml").await.map(drop)
}

async fn install_chart_with_any_uid(env: &TestEnv) -> Result<()> {
    let install = format!("helm install {RELEASE} {CHART} -n {SYSTEM} --create-namespace --wait");
    shell(env, &install).await?;
    // The IDs with which OpenShift runs a Pod that sets none.
    let ids = json!({ "runAsUser": 1_000_680_000, "runAsGroup": 0, "fsGroup": 1_000_680_000 });
    let patch = json!({ "spec": { "template": { "spec": { "securityContext": ids } } } });
    let patch = format!("kubectl -n {SYSTEM} patch deployment/{RELEASE} -p '{patch}'");
    shell(env, &patch).await?;
    create_and_delete_guest(env, "chart").await
}

async fn create_and_delete_guest(env: &TestEnv, name: &str) -> Result<()> {
    let deployment = format!("-n {SYSTEM} deployment/{RELEASE}");
    shell(env, &format!("kubectl rollout status {deployment}")).await?;
    let image = shell(
        env,
        &format!("kubectl get {deployment} -o jsonpath={{..image}}"),
    )
    .await?;
    ensure!(image == IMAGE);

    let guest = Cluster::new(env, NAMESPACE, name);
    let spec = json!({
        "profile": "Lab",
        "topology": "Converged",
        "controlPlane": { "replicas": 1 },
        "workers": [],
    });
    guest.apply(0, &spec).await?;
    guest.wait_until_ready().await?;
    guest.wait_for_nodes(1).await?;
    let found = unpassed_checks(env, &format!("-n {NAMESPACE}")).await?;
    // The local infrastructure imitates CDI 1.64, which cannot verify `image.http`. It has no
    // hotplug, snapshots or fencer.
    ensure!(
        found
            == json!({ "cdi": "warn", "volume-hotplug": "warn", "snapshot-class": "warn", "fencing": "warn" }),
        "a guest runs, but check reports {found}"
    );
    guest.delete().await
}

/// Runs the packaged plugin through kubectl. Returns the status of each check that did not pass.
async fn unpassed_checks(env: &TestEnv, flags: &str) -> Result<Value> {
    let command = format!("PATH=$PWD:$PATH kubectl guestcluster check -o json {flags}");
    let findings: Vec<Value> = serde_json::from_str(&shell(env, &command).await?)?;
    Ok(findings
        .iter()
        .filter(|finding| finding["status"] != "pass")
        .map(|f| (f["check"].as_str().unwrap_or_default(), f["status"].clone()))
        .collect())
}

/// The output of `dist`: outside the checkout, and removed with the infrastructure.
pub(crate) fn directory(env: &TestEnv) -> Result<PathBuf> {
    Ok(env.infra()?.run_dir().root().join("dist"))
}

/// Runs a command line in the output directory.
async fn shell(env: &TestEnv, command: &str) -> Result<String> {
    let chdir = format!("--chdir={}", directory(env)?.display());
    env.run(Path::new("env"), &[&chdir, "sh", "-ec", command], "")
        .await
}
