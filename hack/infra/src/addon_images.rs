//! Images of kube-network-policies and metrics-server, with upstream's names and paths.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::json;

use crate::node_image::oci::{self, Files};
use crate::progress::Progress;
use crate::real_hosts::images::Image;
use crate::servers::registry::{self, Registry};
use crate::tools;

/// Builds both programs unless they are cached.
pub fn ensure(progress: &Progress) -> Result<()> {
    registry::install(progress)?;
    tools::ensure_policy_engine(progress)?;
    tools::ensure_metrics_server(progress).map(drop)
}

/// Pushes kube-network-policies to a mirror of `registry.k8s.io`.
pub async fn push_policy_engine(registry: &Registry) -> Result<()> {
    let binary = tools::ensure_policy_engine(&Progress::plain())?;
    push(
        registry,
        "networking/kube-network-policies:v0.8.0",
        "bin/netpol",
        &binary,
    )
    .await
}

/// Pushes metrics-server, and returns the kustomization of its release.
pub async fn push_metrics_server(registry: &Registry) -> Result<PathBuf> {
    let (binary, source) = tools::ensure_metrics_server(&Progress::plain())?;
    push(
        registry,
        "metrics-server/metrics-server:v0.8.1",
        "metrics-server",
        &binary,
    )
    .await?;
    Ok(source.join("manifests/overlays/release"))
}

async fn push(registry: &Registry, name: &str, path: &str, binary: &Path) -> Result<()> {
    let (scratch, mut files) = (tempfile::tempdir()?, Files::default());
    let [archive, layout] = ["image.tar", "layout"].map(|name| scratch.path().join(name));
    let reference = format!("registry.k8s.io/{name}");
    files.copy(path, binary);
    oci::write_archive(
        &archive,
        &reference,
        &files,
        &json!({ "Entrypoint": [format!("/{path}")] }),
    )?;
    tar::Archive::new(File::open(archive)?).unpack(&layout)?;
    registry
        .push(&Image::in_layout(&layout, oci::tag(name)?, reference))
        .await
}
