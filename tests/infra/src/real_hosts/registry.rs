//! The registry from which real hosts pull.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use super::images::{Image, write_operator};
use crate::addresses::ROUTER;
use crate::control_plane::ControlPlane;
use crate::kubelet::images::OPERATOR_REPOSITORY;
use crate::kubevirt::wait_for_port;
use crate::process::ProcessSpec;
use crate::run_dir::RunDir;
use crate::servers::registry;

/// The registry's host name.
pub(crate) const REGISTRY: &str = "registry.local";
const PORT: u16 = 443;

/// Starts the registry with a certificate of the infrastructure's CA.
pub(crate) async fn start(control_plane: &ControlPlane<'_>, binary: &Path) -> Result<()> {
    let run = control_plane.run;
    let names = vec![REGISTRY.to_owned(), ROUTER.to_string()];
    let leaf = control_plane.ca.issue("registry", REGISTRY, names)?;
    let storage = run.root().join("registry");
    let config = registry::config(&storage, PORT, &leaf.certificate, &leaf.key);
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

/// Pushes an image.
pub(crate) async fn push(run: &RunDir, image: &Image) -> Result<()> {
    registry::push(image, PORT, &run.pki().join("ca.crt")).await
}

/// Pushes `binary` as the chart's default image.
pub(crate) async fn push_operator(run: &RunDir, binary: &Path) -> Result<()> {
    let archive = run.root().join("operator.oci.tar");
    let reference = format!("{OPERATOR_REPOSITORY}:{}", env!("CARGO_PKG_VERSION"));
    tokio::task::block_in_place(|| write_operator(&archive, &reference, binary))?;
    push(run, &Image::archive(&archive, reference)).await
}
