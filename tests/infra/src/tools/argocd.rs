//! Builds Argo CD on demand.

use std::path::PathBuf;

use anyhow::Result;

use super::assemble;
use super::catalogue::{Module, binary};
use super::crds::CrdSource;
use crate::progress::Progress;

const HEALTH: Module = Module {
    name: "argocd-health",
    ..Module::plain("argocd", &[binary("argocd-health", ".")])
};

const SERVER: Module = Module {
    crds: Some(CrdSource::Published {
        module: "github.com/argoproj/argo-cd/v3",
        dirs: &["manifests/crds"],
    }),
    ..Module::plain("argocd", &[binary("argocd", "./server")])
};

/// Builds the runner of Argo CD's health checks unless it is cached, and returns its path.
pub fn ensure_argocd_health(progress: &Progress) -> Result<PathBuf> {
    let (root, _) = assemble("argocd-health", &[&HEALTH], progress)?;
    Ok(root.join("bin/argocd-health"))
}

/// Returns the binary with the controller and the repo server, and the directory of the CRDs.
pub(crate) fn ensure_argocd(progress: &Progress) -> Result<(PathBuf, PathBuf)> {
    let (root, _) = assemble("argocd", &[&SERVER], progress)?;
    Ok((root.join("bin/argocd"), root.join("argocd")))
}
