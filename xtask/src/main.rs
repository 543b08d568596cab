//! `cargo xtask`: development tasks. Each subcommand has `--help`.

mod bench;
mod build;
mod check;
mod crash;
mod demo;
mod dist;
mod e2e;
mod generate;
mod image;
mod infra;
mod operator;
mod process;
mod project;
mod tally;
mod test;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use crate::project::Project;

/// Development tasks for the GuestCluster operator.
#[derive(Parser)]
#[command(
    name = "xtask",
    bin_name = "cargo xtask",
    version,
    about,
    disable_help_subcommand = true
)]
struct Cli {
    #[command(subcommand)]
    verb: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Create a guest cluster on this machine.
    Demo(demo::Options),
    /// Run the crate tests and the e2e smoke test.
    Test(test::Options),
    /// Run the end-to-end suite, or groups of it.
    E2e(e2e::Options),
    /// Inject operator faults at API writes and check that guests converge.
    Crash(crash::Options),
    /// Run the benchmarks.
    Bench(bench::Options),
    /// Build a bootable node image and its containerDisk archive.
    Image(image::Options),
    /// Manage the local infrastructure cluster.
    Infra(infra::Options),
    /// Check format, lints, layers, sizes, generated files, docs and licences.
    Check(check::Options),
    /// Write the generated files: CRD, chart templates and reference pages.
    Gen,
    /// Build the release artifacts: image archive, chart, install.yaml and kubectl plugin.
    Dist(dist::Options),
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    match run(cli.verb) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(task: Task) -> Result<ExitCode> {
    let project = Project::current()?;
    match task {
        Task::Demo(options) => demo::run(&project, &options),
        Task::Test(options) => test::run(&project, &options),
        Task::E2e(options) => e2e::run(&project, &options),
        Task::Crash(options) => crash::run(&project, &options),
        Task::Bench(options) => bench::run(&project, &options),
        Task::Image(options) => image::run(&options),
        Task::Infra(options) => infra::run(&project, options),
        Task::Check(options) => Ok(check::run(&project, &options)),
        Task::Dist(options) => dist::run(&project, &options),
        Task::Gen => generate::write(&project),
    }
}
