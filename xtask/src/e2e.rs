//! `cargo xtask e2e`: the end-to-end suite.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use anyhow::Result;
use clap::Args;
use guestcluster_infra::real_hosts::RealHostOptions;

use crate::build;
use crate::project::Project;

/// Runs end-to-end tests on the local infrastructure, starting it if needed and leaving it up. Ends
/// with `N passed, N failed, N skipped`. Needs root.
#[derive(Args)]
#[command(mut_group("real-hosts", |group| group.conflicts_with("kubeconfig")))]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Options {
    /// Groups (`guest`) or single scenarios (GROUP/SCENARIO) to run (default: all).
    names: Vec<String>,
    /// List the scenarios without running them.
    #[arg(long)]
    list: bool,
    /// Name of the local infrastructure.
    #[arg(long, default_value = "infra", conflicts_with = "kubeconfig")]
    infra: String,
    /// Run against this cluster with KubeVirt and an installed operator image instead.
    #[arg(long, requires = "image")]
    kubeconfig: Option<PathBuf>,
    /// With --kubeconfig: the guest node image, as in spec.image.registry.
    #[arg(long, requires = "kubeconfig")]
    image: Option<String>,
    /// Include slow scenarios and the long variants of others.
    #[arg(long)]
    full: bool,
    /// Reuse a group's dedicated infrastructure (INFRA-own) and leave it up, for debugging.
    #[arg(long)]
    keep: bool,
    /// Run the group `smoke` on the Kubernetes and Helm of the other groups, instead of conda-forge's.
    #[arg(long)]
    from_source: bool,
    #[command(flatten)]
    real: RealHostOptions,
}

/// Runs the subcommand.
pub fn run(project: &Project, options: &Options) -> Result<ExitCode> {
    let mut command = project.command(build::e2e(project)?);
    command.args(&options.names);
    if options.list {
        command.arg("--list");
    } else if let (Some(kubeconfig), Some(image)) = (&options.kubeconfig, &options.image) {
        command
            .arg("--kubeconfig")
            .arg(kubeconfig.canonicalize()?)
            .args(["--image", image]);
    } else {
        command
            .args(["--infra", &options.infra, "--operator"])
            .arg(build::dev_operator(project)?);
    }
    if options.full {
        command.arg("--full");
    }
    command.args(options.keep.then_some("--keep"));
    command.args(options.from_source.then_some("--from-source"));
    command.args(options.real.flags());
    let status = command.status()?;
    Ok(if status.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Builds the suite and the operator for `cargo xtask test`.
pub fn command(project: &Project, infra: &str) -> Result<Command> {
    let mut command = project.command(build::e2e(project)?);
    command.args(["--infra", infra]);
    command.arg("--operator").arg(build::dev_operator(project)?);
    Ok(command)
}
