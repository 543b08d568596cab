//! Traefik, as a Gateway in the infrastructure's network namespace.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::Process;
use crate::addresses::ROUTER;
use crate::build_command::child_command;
use crate::conda;
use crate::progress::Progress;

/// The `controllerName` of its GatewayClass.
pub const CONTROLLER: &str = "traefik.io/gateway-controller";

/// Downloads Traefik and returns its path.
pub fn install(progress: &Progress) -> Result<PathBuf> {
    conda::binary("traefik=3.7.1", "traefik", progress)
}

/// A running Traefik. Dropping it kills the process.
pub struct Gateway(Process);

impl Gateway {
    /// Serves the listeners with this port on [`ROUTER`].
    pub fn start(kubeconfig: &Path, port: u16, progress: &Progress) -> Result<Self> {
        let mut traefik = child_command(install(progress)?);
        traefik.env("KUBECONFIG", kubeconfig).args([
            // By default it contacts its makers.
            "--global.checkNewVersion=false",
            "--global.sendAnonymousUsage=false",
            "--providers.kubernetesGateway=true",
            &format!("--entryPoints.api.address={ROUTER}:{port}"),
        ]);
        Process::start(&mut traefik, ROUTER, &[]).map(Self)
    }

    /// Returns its log.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.0.dir.path().join("log")).unwrap_or_default()
    }
}
