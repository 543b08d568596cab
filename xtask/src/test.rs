//! `cargo xtask test`: the CI tests, or the jobs of the full run.

mod checkout;
mod crates;
mod jobs;
mod record;
mod runner;
mod shard;
pub mod stale;

use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::{ArgGroup, Args};
use guestcluster_infra::real_hosts::RealHostOptions;

use crate::e2e;
use crate::project::Project;
use crate::tally::Tally;
use record::Record;
use runner::{INFRA, Runner};
use shard::Shard;

/// Runs the tests of all crates and the e2e group `smoke`. The last line is
/// `N passed, N failed, N skipped`. Needs root.
#[derive(Args)]
#[command(group = ArgGroup::new("jobs").args(["full", "stale", "job"]))]
#[command(mut_group("real-hosts", |group| group.requires("jobs")))]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Options {
    /// Run every job of tests/jobs.txt, and record passes in tests/last-passed.tsv. Takes hours
    /// unless sharded.
    #[arg(long)]
    full: bool,
    /// Run only shard K of N, counted from 1.
    #[arg(long, value_name = "K/N", requires = "full", conflicts_with_all = ["stale", "job"])]
    shard: Option<Shard>,
    /// Run and record this job of --full; may be repeated.
    #[arg(long, value_name = "JOB")]
    job: Vec<String>,
    #[command(flatten)]
    stale: stale::StaleOptions,
    /// Print the selected jobs with their minutes, and run nothing.
    #[arg(long, requires = "jobs")]
    list: bool,
    /// Run only the tests of the crates.
    #[arg(long, conflicts_with = "jobs")]
    no_e2e: bool,
    /// Run the group `smoke` on the Kubernetes and Helm of the other groups, instead of conda-forge's.
    #[arg(long, conflicts_with = "jobs")]
    from_source: bool,
    #[command(flatten)]
    real: RealHostOptions,
}

/// Returns the jobs that have no recorded pass.
pub fn never_passed(project: &Project) -> Result<Vec<String>> {
    let (mut jobs, record) = (jobs::read(project)?, Record::read(project)?);
    jobs.retain(|job| record.get(job).is_none());
    Ok(jobs)
}

/// Runs the subcommand.
pub fn run(project: &Project, options: &Options) -> Result<ExitCode> {
    let known = jobs::read(project)?;
    for job in options.job.iter().chain(&options.stale.skip) {
        ensure!(
            known.contains(job),
            "unknown job {job:?}; see --full --list"
        );
    }
    if options.list {
        list(project, options)?;
        return Ok(ExitCode::SUCCESS);
    }
    let tally = if options.stale.enabled {
        let mut runner = Runner::new(project, &options.real)?;
        let result = stale::run(project, &options.stale, &mut runner);
        runner.finish(result)
    } else if options.full || !options.job.is_empty() {
        let mut runner = Runner::new(project, &options.real)?;
        let jobs = selected(project, options)?;
        let result = jobs.iter().try_for_each(|(_, job)| {
            let built = runner.build(job)?;
            runner.run(built)
        });
        runner.finish(result)
    } else {
        ci(project, options)
    };
    println!("{tally}");
    Ok(if tally.failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn ci(project: &Project, options: &Options) -> Tally {
    let crates =
        crates::build(project).and_then(|ignored| crates::run(project, ignored, false, None));
    let mut tally = Tally::of("crates", crates);
    if !options.no_e2e {
        let smoke = e2e::command(project, INFRA).and_then(|mut suite| {
            suite.args(options.from_source.then_some("--from-source"));
            runner::isolated(suite.arg("smoke"), None)
        });
        tally += Tally::of("smoke", smoke);
    }
    tally
}

/// The jobs of `--full`, `--shard` or `--job`, with their minutes.
fn selected(project: &Project, options: &Options) -> Result<Vec<(u32, String)>> {
    let names = if options.full {
        jobs::read(project)?
    } else {
        options.job.clone()
    };
    // The passes of one shard must not move the jobs of the next.
    let committed = options
        .shard
        .and_then(|_| checkout::committed_record(project));
    let record = committed.map_or_else(|| Record::read(project), |text| text.parse())?;
    let jobs = names.into_iter().map(|job| (record.minutes(&job), job));
    Ok(match options.shard {
        Some(shard) => shard.select(jobs.collect()),
        None => jobs.collect(),
    })
}

fn list(project: &Project, options: &Options) -> Result<()> {
    if options.stale.enabled {
        return stale::list(project, &options.stale);
    }
    let (jobs, record) = (selected(project, options)?, Record::read(project)?);
    for (_, job) in &jobs {
        println!("{}", record.describe(job));
    }
    println!("minutes: {}", jobs.iter().map(|job| job.0).sum::<u32>());
    // The weekly workflow reads this line.
    println!("shards: {}", shard::needed(&jobs));
    Ok(())
}
