//! `cargo xtask test`: the CI tests, or everything in shards.

mod crates;
mod shard;

use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Args;
use guestcluster_infra::real_hosts::RealHostOptions;
use guestcluster_infra::up;

use crate::project::Project;
use crate::tally::Tally;
use crate::{build, crash, e2e, process};
use shard::Shard;

/// The tests use a local infrastructure of their own, so a developer's stays untouched.
const INFRA: &str = "test";
/// Estimated durations of the jobs other than e2e groups.
const CRATES_MINUTES: u32 = 15;
const SLOW_MINUTES: u32 = 20;
const CRASH_MINUTES: u32 = 15;

/// Runs the tests of all crates and the e2e group `smoke`. The last line is
/// `N passed, N failed, N skipped`. Needs root.
#[derive(Args)]
#[command(mut_group("real-hosts", |group| group.requires("full")))]
pub struct Options {
    /// Also run all other e2e scenarios, the crash tables, the largest model checks, the tests that
    /// boot machines, and the kubeadm of older Kubernetes minors. Takes hours unless sharded.
    #[arg(long)]
    full: bool,
    /// Run only shard K of N, counted from 1.
    #[arg(long, value_name = "K/N", requires = "full")]
    shard: Option<Shard>,
    /// Print the jobs of --full with their estimated minutes, and run nothing.
    #[arg(long, requires = "full")]
    list: bool,
    /// Run only the tests of the crates.
    #[arg(long, conflicts_with = "full")]
    no_e2e: bool,
    #[command(flatten)]
    real: RealHostOptions,
}

/// Tests that depend on no other job.
#[derive(Debug)]
enum Job {
    Crates,
    SlowTests(usize),
    E2e(Vec<String>),
    CrashTables,
}

/// Runs the subcommand.
pub fn run(project: &Project, options: &Options) -> Result<ExitCode> {
    let jobs = if options.full {
        let jobs = full_jobs(project, options.shard)?;
        for (minutes, job) in &jobs {
            println!("{minutes:3} min  {job:?}");
        }
        jobs.into_iter().map(|(_, job)| job).collect()
    } else if options.no_e2e {
        vec![Job::Crates]
    } else {
        vec![Job::Crates, Job::E2e(vec!["smoke".to_owned()])]
    };
    if options.list {
        return Ok(ExitCode::SUCCESS);
    }
    let mut tally = Tally::default();
    for job in jobs {
        let outcome = match &job {
            Job::Crates => crates::run(project, options.full),
            Job::SlowTests(index) => crates::run_slow(project, *index),
            Job::E2e(names) => {
                isolated(|| e2e::run_and_tally(project, INFRA, names, options.full, &options.real))
            }
            Job::CrashTables => isolated(|| crash::run_and_tally(project, INFRA)),
        };
        tally += outcome
            .unwrap_or_else(|error| Tally::failure(format!("{job:?} could not run: {error:#}")));
    }
    println!("{tally}");
    Ok(if tally.failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// The jobs of `--full`, or of one shard of it, with their estimated minutes.
fn full_jobs(project: &Project, shard: Option<Shard>) -> Result<Vec<(u32, Job)>> {
    let mut jobs = vec![(CRATES_MINUTES, Job::Crates)];
    jobs.extend((0..crates::SLOW_JOBS).map(|index| (SLOW_MINUTES, Job::SlowTests(index))));
    let mut suite = project.command(build::e2e(project)?);
    for line in process::output(suite.args(["--list", "--parts", "--full"]))?.lines() {
        let (minutes, names) = line
            .split_once(' ')
            .context("an e2e part has no scenario")?;
        jobs.push((
            minutes.parse()?,
            Job::E2e(names.split(' ').map(str::to_owned).collect()),
        ));
    }
    jobs.push((CRASH_MINUTES, Job::CrashTables));
    let needed = shard::needed(&jobs);
    process::announce(&format!(
        "use at least {needed} shards to stay within 30 minutes each"
    ));
    Ok(match shard {
        Some(shard) => shard.select(jobs),
        None => jobs,
    })
}

/// Gives a job a fresh infrastructure, so that its result does not depend on the rest of its shard.
fn isolated(job: impl FnOnce() -> Result<Tally>) -> Result<Tally> {
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(up::down(INFRA))?;
    let tally = job();
    runtime.block_on(up::down(INFRA))?;
    tally
}
