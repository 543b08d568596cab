//! Group `dist`: installed from the output of `cargo xtask dist` alone, the operator creates a guest.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::scenario;
use crate::stage::{RELEASE, SYSTEM, Stage};
use crate::suite::Scenario;

/// The tag differs from the chart's default, to show that `--image` reaches every artifact.
const IMAGE: &str = "registry.local/guestcluster/operator:dist";
const CHART: &str = concat!("guestcluster-operator-", env!("CARGO_PKG_VERSION"), ".tgz");
const NAMESPACE: &str = "dist";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(artifacts_match_their_checksums, faults, foundation),
        scenario!(check_reports_what_is_missing, faults),
        scenario!(install_yaml_creates_a_guest, faults, foundation),
        scenario!(chart_package_creates_a_guest_under_any_uid, faults),
    ]
}

/// Runs `dist`, and makes the hosts run the binary from its image archive.
async fn artifacts_match_their_checksums(stage: &Stage) -> Result<()> {
    let infra = stage.infra()?;
    let operator = infra.options().operator_binary.as_ref();
    let operator = operator.context("no operator binary")?;
    let suite = std::env::current_exe()?;
    let plugin = suite.with_file_name("kubectl-guestcluster");
    let arguments = [
        "dist",
        &format!("--image={IMAGE}"),
        &format!("--out={}", directory(stage)?.display()),
        &format!("--operator={}", operator.display()),
        &format!("--plugin={}", plugin.display()),
    ];
    let xtask = suite.with_file_name("guestcluster-xtask");
    stage.run(&xtask, &arguments, "").await?;

    let verified = shell(stage, "sha256sum --check --strict SHA256SUMS").await?;
    let others = fs::read_dir(directory(stage)?)?.count() - 1;
    ensure!(verified.lines().count() == others, "only {verified}");
    infra.set_operator_binary(&unpack_image(stage).await?).await
}

/// Unpacks the archive as a container runtime would, and returns the entrypoint.
async fn unpack_image(stage: &Stage) -> Result<PathBuf> {
    let directory = directory(stage)?;
    shell(
        stage,
        "mkdir rootfs && tar -xf guestcluster-operator.oci.tar",
    )
    .await?;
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
        shell(stage, &format!("tar -C rootfs -xf {}", blob(layer))).await?;
    }
    let config = &read(&blob(&manifest["config"]))?["config"];
    ensure!(config["User"] == "65532:65532");
    let entrypoint = config["Entrypoint"][0].as_str().context("no entrypoint")?;
    Ok(directory.join(format!("rootfs{entrypoint}")))
}

async fn check_reports_what_is_missing(stage: &Stage) -> Result<()> {
    let found = unpassed_checks(stage, "").await?;
    ensure!(
        found["operator"] == "warn" && found["namespace"] == "warn",
        "{found}"
    );

    let failure = unpassed_checks(stage, "-n default").await.err();
    let failure = failure
        .context("an unlabelled namespace passes")?
        .to_string();
    ensure!(failure.contains("failed checks: namespace"), "{failure}");

    let impersonate = "kubectl config view --raw --flatten --minify \
                       | sed 's/^  user:$/&\\n    as: nobody/' >nobody.kubeconfig";
    shell(stage, impersonate).await?;
    let found = unpassed_checks(stage, "--kubeconfig nobody.kubeconfig").await?;
    ensure!(
        found["hosts"] == "unknown" && found["operator"] == "unknown",
        "{found}"
    );
    Ok(())
}

async fn install_yaml_creates_a_guest(stage: &Stage) -> Result<()> {
    shell(stage, "kubectl apply --server-side -f install.yaml").await?;
    create_and_delete_guest(stage, "manifest").await?;
    shell(stage, "kubectl delete -f install.yaml")
        .await
        .map(drop)
}

async fn chart_package_creates_a_guest_under_any_uid(stage: &Stage) -> Result<()> {
    let install = format!("helm install {RELEASE} {CHART} -n {SYSTEM} --create-namespace --wait");
    shell(stage, &install).await?;
    // The IDs with which OpenShift runs a Pod that sets none.
    let ids = json!({ "runAsUser": 1_000_680_000, "runAsGroup": 0, "fsGroup": 1_000_680_000 });
    let patch = json!({ "spec": { "template": { "spec": { "securityContext": ids } } } });
    let patch = format!("kubectl -n {SYSTEM} patch deployment/{RELEASE} -p '{patch}'");
    shell(stage, &patch).await?;
    create_and_delete_guest(stage, "chart").await
}

async fn create_and_delete_guest(stage: &Stage, name: &str) -> Result<()> {
    let deployment = format!("-n {SYSTEM} deployment/{RELEASE}");
    shell(stage, &format!("kubectl rollout status {deployment}")).await?;
    let image = shell(
        stage,
        &format!("kubectl get {deployment} -o jsonpath={{..image}}"),
    )
    .await?;
    ensure!(image == IMAGE);

    let guest = Cluster::new(stage, NAMESPACE, name);
    let spec = json!({
        "profile": "Lab",
        "topology": "Converged",
        "controlPlane": { "replicas": 1 },
        "workers": [],
    });
    guest.apply(0, &spec).await?;
    guest.ready().await?;
    guest.nodes_ready(1).await?;
    let found = unpassed_checks(stage, &format!("-n {NAMESPACE}")).await?;
    // The local infrastructure imitates CDI 1.64, which cannot verify `image.http`.
    ensure!(
        found == json!({ "cdi": "warn" }),
        "a guest runs, but check reports {found}"
    );
    guest.delete().await
}

/// Runs the packaged plugin through kubectl. Returns the status of each check that did not pass.
async fn unpassed_checks(stage: &Stage, flags: &str) -> Result<Value> {
    let command = format!("PATH=$PWD:$PATH kubectl guestcluster check -o json {flags}");
    let findings: Vec<Value> = serde_json::from_str(&shell(stage, &command).await?)?;
    Ok(findings
        .iter()
        .filter(|finding| finding["status"] != "pass")
        .map(|f| (f["check"].as_str().unwrap_or_default(), f["status"].clone()))
        .collect())
}

/// The output of `dist`: outside the checkout, and removed with the infrastructure.
fn directory(stage: &Stage) -> Result<PathBuf> {
    Ok(stage.infra()?.run_dir().root().join("dist"))
}

/// Runs a command line in the output directory.
async fn shell(stage: &Stage, command: &str) -> Result<String> {
    let chdir = format!("--chdir={}", directory(stage)?.display());
    stage
        .run(Path::new("env"), &[&chdir, "sh", "-ec", command], "")
        .await
}
