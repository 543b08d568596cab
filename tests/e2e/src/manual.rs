//! Group `manual`: the commands of the README, the guides, messages and alerts, as users type them.
//!
//! Each scenario runs the script of its name in `tests/e2e/manual`. `tests/manual.rs` checks that the
//! scripts contain every command.

pub mod third_party;

use std::path::Path;
use std::process::Stdio;

use anyhow::{Result, ensure};
use guestcluster_infra::host_packages::{self, Marker, package};
use guestcluster_infra::progress::Progress;
use tokio::process::Command;

use crate::env::TestEnv;
use crate::suite::Scenario;
use crate::{backup, bridge, dist, scenario};

macro_rules! script {
    ($name:literal) => {
        Scenario::new($name, |env| Box::pin(run(env, $name, &[]))).faults()
    };
}

/// The scenarios, in order. Up to `uninstall`, they share the README's guest.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(install, faults, prerequisite),
        script!("first_guest").prerequisite(),
        script!("inspect"),
        script!("configure"),
        script!("hosts"),
        script!("restore"),
        script!("upgrade").upgrades(),
        script!("operations"),
        scenario!(bucket, faults),
        scenario!(production, faults),
        script!("classes"),
        script!("uninstall"),
        script!("gameday"),
        script!("day_two"),
        scenario!(cluster_api, cluster_api),
    ]
}

/// Installs the programs that the commands use besides kubectl and Helm.
pub fn prepare(project: &Path, progress: &Progress) -> Result<()> {
    let packages = [
        ("jq", "jq"),
        ("bsdutils", "script"),
        ("openssl", "openssl"),
        ("python3", "python3"),
        ("curl", "curl"),
    ];
    let packages = packages.map(|(name, binary)| package(name, Marker::Binary(binary)));
    host_packages::install(&packages, progress)?;
    backup::storage::prepare(project, progress)?;
    dist::prepare(project, progress)
}

async fn install(env: &TestEnv) -> Result<()> {
    dist::checksums(env).await?;
    run(env, "install", &[]).await
}

async fn bucket(env: &TestEnv) -> Result<()> {
    run_with_s3(env, "bucket", &[]).await
}

async fn production(env: &TestEnv) -> Result<()> {
    run_with_s3(env, "production", &[]).await
}

async fn run_with_s3(env: &TestEnv, name: &str, variables: &[(&str, &str)]) -> Result<()> {
    let server = backup::storage::start_s3()?;
    let files = server.dir().display().to_string();
    let s3 = [("S3_ENDPOINT", &*server.endpoint), ("S3_FILES", &files)];
    run(env, name, &[&s3[..], variables].concat()).await
}

async fn cluster_api(env: &TestEnv) -> Result<()> {
    let flannel = bridge::pod_network(env)?;
    run(env, "cluster_api", &[("POD_NETWORK", &flannel)]).await
}

/// Runs a script with the variables that `common.sh` lists.
async fn run(env: &TestEnv, name: &str, variables: &[(&str, &str)]) -> Result<()> {
    let (infra, project) = (env.infra()?, env.file("").canonicalize()?);
    let (next_version, next_image) = env.next_image().unwrap_or_default();
    let status = Command::new("bash")
        .arg(project.join(format!("tests/e2e/manual/{name}.sh")))
        .env("CHECKOUT", &project)
        .env("BINARIES", std::env::current_exe()?.with_file_name(""))
        .env("INFRA", infra.run_dir().name())
        .env("RUN_DIR", infra.run_dir().root())
        .env("IMAGE", env.image()?)
        .env("NEXT_VERSION", next_version)
        .env("NEXT_IMAGE", next_image)
        .envs(variables.iter().copied())
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .status()
        .await?;
    ensure!(status.success(), "{name}.sh failed");
    Ok(())
}
