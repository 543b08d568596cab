//! Finds the jobs that have not passed on the current code, and runs those that have waited longest.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;

use super::record::Record;
use super::runner::{self, Runner};
use super::{checkout, jobs};
use crate::process;
use crate::project::Project;

const HEAD: &str = "HEAD";
const DIRTY_TREE_POLL: Duration = Duration::from_secs(30);

/// The flags of `--stale`.
#[derive(Args, Default)]
#[group(requires = "stale", conflicts_with_all = ["full", "job"])]
pub struct StaleOptions {
    /// Run the jobs of --full that have waited longest for a pass. Run it again to resume.
    #[arg(id = "stale", long = "stale")]
    pub enabled: bool,
    /// With --stale: start only jobs that are expected to end within N minutes from now.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    minutes: Option<u64>,
    /// With --stale: accept passes on this commit or a later one; default: HEAD.
    #[arg(long, value_name = "COMMIT")]
    since: Option<String>,
    /// With --stale: also run jobs that failed or skipped tests when they last ran here.
    #[arg(long)]
    retry: bool,
    /// With --stale: leave out this job; may be repeated.
    #[arg(long, value_name = "JOB")]
    pub skip: Vec<String>,
}

impl StaleOptions {
    fn since(&self, project: &Project) -> Result<String> {
        let name = self.since.as_deref().unwrap_or(HEAD);
        checkout::resolve(project, name)
            .with_context(|| format!("git finds no commit {name:?} in this checkout"))
    }
}

struct Stale {
    job: String,
    minutes: u32,
    cause: String,
    held: Option<String>,
}

/// The stale jobs: those that never passed in the order of `jobs`, then the oldest pass first.
fn queue(
    mut jobs: Vec<String>,
    record: &Record,
    behind: impl Fn(&str) -> Option<u32>,
) -> Vec<Stale> {
    jobs.sort_by_key(|job| record.get(job).map(|pass| pass.finished));
    let stale = jobs.into_iter().filter_map(|job| {
        let cause = match record.get(&job).map(|pass| behind(&pass.commit)) {
            None => "never passed".to_owned(),
            Some(None) => "passed on a commit that this clone lacks".to_owned(),
            Some(Some(0)) => return None,
            Some(Some(1)) => "passed 1 commit earlier".to_owned(),
            Some(Some(commits)) => format!("passed {commits} commits earlier"),
        };
        Some(Stale {
            minutes: record.minutes(&job),
            job,
            cause,
            held: None,
        })
    });
    stale.collect()
}

/// The job to start after `elapsed` minutes, in which the jobs `done` ran.
fn next<'a>(
    queue: &'a [Stale],
    options: &StaleOptions,
    done: &[String],
    elapsed: u64,
) -> Option<&'a str> {
    let found = queue.iter().find(|stale| {
        let end = elapsed + u64::from(stale.minutes);
        (options.retry || stale.held.is_none())
            && !done.contains(&stale.job)
            && !options.skip.contains(&stale.job)
            && options.minutes.is_none_or(|limit| end <= limit)
    });
    found.map(|stale| stale.job.as_str())
}

fn observe(project: &Project, since: &str) -> Result<Vec<Stale>> {
    let behind = |commit: &str| checkout::behind(project, commit, since);
    let mut queue = queue(jobs::read(project)?, &Record::read(project)?, behind);
    for stale in &mut queue {
        stale.held = runner::held(project, &stale.job);
    }
    Ok(queue)
}

/// Runs stale jobs until none is left or fits.
pub(super) fn run(project: &Project, options: &StaleOptions, runner: &mut Runner) -> Result<()> {
    let since = options.since(project)?;
    ensure!(
        checkout::clean_commit(project).is_some(),
        "passes on a dirty tree are not recorded; commit or stash what `git status` lists"
    );
    let (started, mut done) = (Instant::now(), Vec::new());
    loop {
        let queue = observe(project, &since)?;
        let Some(job) = next(&queue, options, &done, started.elapsed().as_secs() / 60) else {
            print(&queue);
            return Ok(());
        };
        if checkout::clean_commit(project).is_none() {
            process::announce(&format!(
                "{job} waits until you commit or stash your changes"
            ));
            std::thread::sleep(DIRTY_TREE_POLL);
            continue;
        }
        let built = runner.build(job)?;
        // Otherwise the tree changed during the build, which is repeated.
        if built.commit.is_some() {
            runner.run(built)?;
            done.push(job.to_owned());
        }
    }
}

/// Prints the stale jobs in the order in which they run.
pub(super) fn list(project: &Project, options: &StaleOptions) -> Result<()> {
    print(&observe(project, &options.since(project)?)?);
    Ok(())
}

fn print(queue: &[Stale]) {
    for stale in queue {
        println!("{:3} min  {}: {}", stale.minutes, stale.job, stale.cause);
        if let Some(held) = &stale.held {
            println!("         needs --retry or --job, because it {held}");
        }
    }
    let minutes: u32 = queue.iter().map(|stale| stale.minutes).sum();
    println!("stale jobs: {}, of about {minutes} min", queue.len());
}

/// Counts the stale jobs on stderr. Never fails: a source archive has no history.
pub fn warn(project: &Project) {
    match observe(project, HEAD).map(|queue| queue.len()) {
        Ok(0) => {}
        Ok(count) => process::announce(&format!(
            "stale test jobs: {count}; `cargo xtask test --stale --list` names them"
        )),
        Err(error) => eprintln!("cannot list the stale test jobs: {error:#}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A commit's hash is how far it is behind, and `abc` is unknown.
    fn example() -> Vec<Stale> {
        let record = "fresh\t0\t1\t2026-01-01T00:00:00Z\n\
                      recent\t1\t2\t2026-01-04T00:00:00Z\n\
                      rebased\tabc\t9\t2026-01-03T00:00:00Z\n\
                      old\t7\t40\t2026-01-02T00:00:00Z";
        let jobs = ["fresh", "recent", "new", "rebased", "old", "added"].map(str::to_owned);
        queue(jobs.into(), &record.parse().unwrap(), |commit| {
            commit.parse().ok()
        })
    }

    #[test]
    fn the_longest_wait_comes_first() {
        let jobs: Vec<_> = example().into_iter().map(|stale| stale.job).collect();
        assert_eq!(jobs, ["new", "added", "old", "rebased", "recent"]);
    }

    #[test]
    fn compat_groups_lead_the_jobs_that_never_passed() {
        let jobs = jobs::read(&Project::current().unwrap()).unwrap();
        let queue = queue(jobs, &"".parse().unwrap(), |_| None);
        assert_eq!(queue[0].job, "compat");
        assert!(queue.is_sorted_by_key(|stale| !stale.job.starts_with("compat")));
    }

    #[test]
    fn a_job_starts_only_if_it_fits() {
        let options = StaleOptions {
            minutes: Some(30),
            ..StaleOptions::default()
        };
        let queue = example();
        let started = [0, 21, 22, 29].map(|elapsed| next(&queue, &options, &[], elapsed));
        assert_eq!(
            started,
            [Some("new"), Some("rebased"), Some("recent"), None]
        );
    }

    #[test]
    fn a_failed_job_runs_again_only_on_request_and_once() {
        let (mut queue, mut options) = (example(), StaleOptions::default());
        queue[0].held = Some("failed".to_owned());
        assert_eq!(next(&queue, &options, &[], 0), Some("added"));
        options.retry = true;
        assert_eq!(next(&queue, &options, &[], 0), Some("new"));
        options.skip.push("added".to_owned());
        assert_eq!(next(&queue, &options, &["new".to_owned()], 0), Some("old"));
    }
}
