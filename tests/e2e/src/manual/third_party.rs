//! Group `third-party`: what the manual says of Velero, kubelogin and Flux, with the real programs.

use std::path::Path;

use anyhow::Result;
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::host_packages::{self, Marker, package};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::registry::{self, Registry};

use super::{run, run_with_s3};
use crate::env::TestEnv;
use crate::suite::Scenario;
use crate::{backup, scenario};

/// The scenarios. Each creates its own guests.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(kubelogin, third_party),
        scenario!(kstatus, third_party),
        scenario!(velero_namespace, third_party),
        scenario!(velero_application, third_party),
    ]
}

/// Installs the servers and the scripts' tools.
pub fn prepare(project: &Path, progress: &Progress) -> Result<()> {
    let packages = ["jq", "openssl", "python3"].map(|name| package(name, Marker::Binary(name)));
    host_packages::install(&packages, progress)?;
    registry::install(progress)?;
    backup::storage::prepare(project, progress)
}

async fn kubelogin(env: &TestEnv) -> Result<()> {
    run(env, "kubelogin", &[("ROUTER", &ROUTER.to_string())]).await
}

async fn kstatus(env: &TestEnv) -> Result<()> {
    run(env, "kstatus", &[]).await
}

async fn velero_namespace(env: &TestEnv) -> Result<()> {
    run_with_s3(env, "velero_namespace", &[]).await
}

async fn velero_application(env: &TestEnv) -> Result<()> {
    let registry = Registry::start()?;
    let node = registry.node_settings("registry.local")?.to_string();
    run_with_s3(env, "velero_application", &[("NODE", &node)]).await
}
