//! `cargo xtask crash`: operator fault injection.

use std::process::{Command, ExitCode};

use anyhow::Result;
use clap::Args;

use crate::build;
use crate::project::Project;

/// Injects operator faults (crashes, rejected requests, timeouts, stale watches, freezes) at the
/// API writes of a guest's life cycle. Uses a real infrastructure cluster with fake guests. Prints
/// a table and `N passed, N failed`. Needs root.
#[derive(Args)]
pub struct Options {
    /// Fault kinds to inject, such as `death`, `late-request` or `freeze` (default: all).
    columns: Vec<String>,
    /// Inject each fault at every write. Takes 30 minutes or more per fault kind.
    #[arg(long)]
    full: bool,
    /// Leave the infrastructure up.
    #[arg(long)]
    keep: bool,
    /// Name of the local infrastructure.
    #[arg(long, default_value = "paper")]
    infra: String,
}

/// Runs the subcommand.
pub fn run(project: &Project, options: &Options) -> Result<ExitCode> {
    let mut command = command(project, &options.infra)?;
    command.args(&options.columns);
    for (enabled, flag) in [(options.full, "--full"), (options.keep, "--keep")] {
        command.args(enabled.then_some(flag));
    }
    let status = command.status()?;
    Ok(if status.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Builds the crash tests and the operator.
pub fn command(project: &Project, infra: &str) -> Result<Command> {
    let mut command = Command::new(build::crash(project)?);
    command.current_dir(project.root()).args(["--infra", infra]);
    command.arg("--operator").arg(build::dev_operator(project)?);
    Ok(command)
}
