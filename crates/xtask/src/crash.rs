//! `cargo xtask crash`: operator fault injection.

use std::process::{Command, ExitCode};

use anyhow::Result;
use clap::Args;

use crate::project::Project;
use crate::tally::Tally;
use crate::{build, process};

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
    let mut command = command(project)?;
    command.args(&options.columns);
    command.args(["--infra", &options.infra]);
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

/// Runs the short crash tests for `cargo xtask test` and counts the results.
pub fn run_and_tally(project: &Project, infra: &str) -> Result<Tally> {
    process::follow_tests(command(project)?.args(["--infra", infra]))
}

fn command(project: &Project) -> Result<Command> {
    let mut command = Command::new(build::crash(project)?);
    command.current_dir(project.root());
    command.arg("--operator").arg(build::dev_operator(project)?);
    Ok(command)
}
