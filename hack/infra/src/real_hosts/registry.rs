//! The container registry on the router.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;
use tokio::process::Command;

use super::images::{Image, write_operator};
use crate::addresses::ROUTER;
use crate::control_plane::ControlPlane;
use crate::host_packages::{self, Marker, package};
use crate::kubelet::images::OPERATOR_REPOSITORY;
use crate::kubevirt::wait_for_port;
use crate::process::{self, ProcessSpec};
use crate::progress::Progress;
use crate::run_dir::RunDir;

/// The registry's host name.
pub(crate) const REGISTRY: &str = "registry.local";
const PORT: u16 = 443;

/// Installs the registry and its client, and returns the registry's binary.
pub(super) fn install(progress: &Progress) -> Result<PathBuf> {
    host_packages::install(&[package("skopeo", Marker::Binary("skopeo"))], progress)?;
    crate::debian::binary("docker-registry", "docker-registry")
}

/// Starts the registry with a certificate of the infrastructure's CA.
pub(crate) async fn start(control_plane: &ControlPlane<'_>, binary: &Path) -> Result<()> {
    let run = control_plane.run;
    let names = vec![REGISTRY.to_owned(), ROUTER.to_string()];
    let leaf = control_plane.ca.issue("registry", REGISTRY, names)?;
    let config = json!({
        "version": 0.1,
        "log": {"level": "warn"},
        "storage": {"filesystem": {"rootdirectory": run.root().join("registry")}},
        "http": {"addr": format!(":{PORT}"), "tls": {"certificate": leaf.certificate, "key": leaf.key}},
    });
    let file = run.root().join("registry.yaml");
    std::fs::write(&file, config.to_string())?;
    control_plane.supervisor.start(ProcessSpec {
        name: "registry",
        executable: binary.to_owned(),
        arguments: vec!["serve".to_owned(), file.display().to_string()],
        log: run.logs().join("registry.log"),
    })?;
    wait_for_port(PORT, Duration::from_secs(60)).await
}

/// Pushes an image without compressing it, which would take longer than all transfers.
pub(crate) async fn push(run: &RunDir, image: &Image) -> Result<()> {
    // The runner resolves names as the developer's machine does.
    let target = image.reference.replacen(REGISTRY, &ROUTER.to_string(), 1);
    let mut skopeo = Command::new("skopeo");
    skopeo
        .args(["--insecure-policy", "copy", "--quiet", "--preserve-digests"])
        .args([&image.source, &format!("docker://{target}")])
        .env("SSL_CERT_FILE", run.pki().join("ca.crt"))
        .env("NO_PROXY", "*");
    let pushed = process::run(&mut skopeo).await;
    pushed
        .map(drop)
        .with_context(|| format!("push {}", image.reference))
}

/// Pushes `binary` as the chart's default image.
pub(crate) async fn push_operator(run: &RunDir, binary: &Path) -> Result<()> {
    let archive = run.root().join("operator.oci.tar");
    let reference = format!("{OPERATOR_REPOSITORY}:{}", env!("CARGO_PKG_VERSION"));
    tokio::task::block_in_place(|| write_operator(&archive, &reference, binary))?;
    push(run, &Image::archive(&archive, reference)).await
}
