//! `cargo xtask bench`: runs the benchmarks.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use anyhow::Result;
use clap::Args;

use crate::project::Project;
use crate::{build, operator, process};

/// Runs benchmark groups and prints the results. Each group uses its own temporary infrastructure.
/// Needs root and an idle machine.
#[derive(Args)]
pub struct Options {
    /// Groups to run (default: all): pace (the operator's own share of a change; parts pace/3, pace/100, and
    /// pace/20 with slow drains),
    /// upgrade (lost requests), growth (create one machine and 3 + 3, and scale to five members), life (scaling and remediation), fleet (up to 1,000 fake guests; parts
    /// fleet/copies and fleet/hanging), tenfold (the plugin and the operator's loops, at two sizes), bridge (comparison with Cluster API and CAPK). Parts of bridge:
    /// bridge/guest/capk, bridge/guest/native, bridge/upgrade/capk, bridge/upgrade/native,
    /// bridge/fleet/capk, bridge/fleet/native, bridge/fleet/replay, bridge/fleet/vms-last.
    /// backup (backup and restore, against stock tools) has the parts backup/save and backup/restore.
    /// services has the parts services/load-balancer, services/vip and services/memory.
    names: Vec<String>,
    /// Number of repetitions; the median is reported [default: 3, or 1 for bridge, fleet and
    /// services/memory].
    #[arg(long)]
    rounds: Option<usize>,
    /// Make each machine wait 15 s for its disk and 40 s to boot, as on real hardware.
    #[arg(long)]
    delays: bool,
    /// Also run this past commit, in turns with the current tree. Both operators are dev builds.
    #[arg(long, value_name = "COMMIT")]
    against: Option<String>,
    /// Also run this binary on the same fleet: the operator in fleet/copies, or the plugin in tenfold.
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Also write the results to this file as a flat JSON object.
    #[arg(long)]
    json: Option<PathBuf>,
}

/// Runs the subcommand.
pub fn run(project: &Project, options: &Options) -> Result<ExitCode> {
    let mut command = Command::new(build::bench(project)?);
    command.args(&options.names);
    command.arg("--project").arg(project.root());
    if let Some(rounds) = options.rounds {
        command.arg("--rounds").arg(rounds.to_string());
    }
    command.args(options.delays.then_some("--delays"));
    let operator = match &options.against {
        Some(commit) => {
            command.args(["--against", commit]);
            build::dev_operator(project)?
        }
        None => operator::build(project)?,
    };
    command.arg("--operator").arg(operator);
    if let Some(baseline) = &options.baseline {
        command.arg("--baseline").arg(baseline);
    }
    if let Some(json) = &options.json {
        command.arg("--json").arg(json);
    }
    process::run(&mut command)?;
    Ok(ExitCode::SUCCESS)
}
