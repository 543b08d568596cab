//! Images of add-ons, with upstream's names and paths.

use std::fs::File;
use std::path::Path;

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

/// Pushes metrics-server to such a mirror.
pub async fn push_metrics_server(registry: &Registry) -> Result<()> {
    let binary = tools::ensure_metrics_server(&Progress::plain())?;
    let name = "metrics-server/metrics-server:v0.8.1";
    push(registry, name, "metrics-server", &binary).await
}

async fn push(registry: &Registry, name: &str, path: &str, binary: &Path) -> Result<()> {
    let mut files = Files::default();
    files.copy(path, binary);
    push_files(registry, name, path, &files).await
}

/// Pushes an image that runs a binary of the host's Debian release, and trusts the PEM certificate `ca`.
pub async fn push_with_libc(
    registry: &Registry,
    name: &str,
    binary: &Path,
    ca: &str,
) -> Result<()> {
    let mut files = Files::default();
    files.copy("program", binary);
    files.text("etc/ssl/certs/ca-certificates.crt", ca);
    for path in [
        "lib/x86_64-linux-gnu/libc.so.6",
        "lib64/ld-linux-x86-64.so.2",
    ] {
        files.copy(path, Path::new("/").join(path).canonicalize()?);
    }
    push_files(registry, name, "program", &files).await
}

async fn push_files(registry: &Registry, name: &str, path: &str, files: &Files) -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let [archive, layout] = ["image.tar", "layout"].map(|name| scratch.path().join(name));
    let reference = format!("registry.k8s.io/{name}");
    oci::write_archive(
        &archive,
        &reference,
        files,
        &json!({ "Entrypoint": [format!("/{path}")] }),
    )?;
    tar::Archive::new(File::open(archive)?).unpack(&layout)?;
    registry
        .push(&Image::in_layout(&layout, oci::tag(name)?, reference))
        .await
}
