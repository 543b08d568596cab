//! Builds and runs jobs, and keeps their results.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use guestcluster_infra::real_hosts::RealHostOptions;
use guestcluster_infra::up;
use k8s_openapi::jiff::Timestamp;

use super::record::{Pass, Record};
use super::{checkout, crates, jobs};
use crate::project::Project;
use crate::tally::Tally;
use crate::{crash, e2e, process};

/// The tests use a local infrastructure of their own, so a developer's stays untouched.
pub const INFRA: &str = "test";
/// One directory per job, with a log of each run.
const LOGS: &str = "target/jobs";
/// Beside a job's logs, while its last run here did not pass.
const HELD: &str = "held";
/// What scenarios read from the checkout. All else is compiled in.
const READ_BY_SCENARIOS: &[&str] = &[
    "charts",
    "config",
    "examples",
    "tests/e2e/manual",
    "docs/addons.md",
    "docs/reference/hardening.md",
];
/// With one of these, a job runs only some of its cases.
const FILTERS: [&str; 6] = [
    "GUESTCLUSTER_FIELDS",
    "GUESTCLUSTER_FOCUS",
    "GUESTCLUSTER_PAIR",
    "GUESTCLUSTER_SEED",
    "GUESTCLUSTER_SEQUENCES",
    "GUESTCLUSTER_STEPS",
];

/// Runs one job at a time, and sums the results.
pub struct Runner<'a> {
    project: &'a Project,
    real: &'a RealHostOptions,
    total: Tally,
    _lock: File,
}

/// A job that is ready to run.
pub struct Built {
    job: String,
    /// What was compiled, unless the tree was dirty or changed meanwhile.
    pub commit: Option<String>,
    tests: Tests,
}

enum Tests {
    Crates { ignored: Tally },
    Histories,
    Slow(Vec<String>),
    Suite(Box<Command>),
}

impl<'a> Runner<'a> {
    pub fn new(project: &'a Project, real: &'a RealHostOptions) -> Result<Self> {
        for name in FILTERS {
            ensure!(
                std::env::var_os(name).is_none(),
                "{name} leaves out cases of a job; unset it, or use `cargo xtask e2e` or `cargo test`"
            );
        }
        let logs = project.path(LOGS);
        fs::create_dir_all(&logs).with_context(|| format!("create {LOGS}"))?;
        let lock = File::create(logs.join(".lock"))?;
        lock.try_lock()
            .context("jobs are already running in this checkout")?;
        Ok(Self {
            project,
            real,
            total: Tally::default(),
            _lock: lock,
        })
    }

    /// Compiles a job. An error is not the job's fault, and ends the run.
    pub fn build(&self, job: &str) -> Result<Built> {
        let project = self.project;
        process::announce(&format!("job {job}"));
        let (commit, all) = (checkout::clean_commit(project), jobs::read(project)?);
        let tests = match jobs::group(job) {
            "crates" => Tests::Crates {
                ignored: crates::build(project)?,
            },
            "histories" => crates::build(project).map(|_| Tests::Histories)?,
            "crash" => Tests::Suite(crash::command(project, INFRA)?.into()),
            jobs::SLOW => {
                let mut names = crates::build(project)?.take_waiting(crates::TIME);
                names.retain(|test| jobs::has_slow_test(job, &all, test));
                Tests::Slow(names)
            }
            group => {
                let mut suite = e2e::command(project, INFRA)?;
                let mut list = project.command(suite.get_program());
                let listed = process::output(list.args(["--list", "--full", group]))?;
                let names = jobs::scenarios(job, &all, &listed);
                ensure!(
                    !names.is_empty(),
                    "{job} has no scenario; correct {}",
                    jobs::FILE
                );
                suite.arg("--full").args(names).args(self.real.flags());
                Tests::Suite(suite.into())
            }
        };
        Ok(Built {
            job: job.to_owned(),
            commit: commit.filter(|commit| checkout::matches(project, commit, &["."])),
            tests,
        })
    }

    /// Runs a job and stores its result at once. Failed tests are not an error.
    pub fn run(&mut self, Built { job, commit, tests }: Built) -> Result<()> {
        let (project, started) = (self.project, Instant::now());
        let dir = directory(project, &job);
        fs::create_dir_all(&dir)?;
        let path = dir.join(Timestamp::now().strftime("%Y%m%dT%H%M%SZ.log").to_string());
        let mut log = File::options().create(true).append(true).open(&path)?;
        writeln!(
            log,
            "{job} on {}",
            commit.as_deref().unwrap_or("a dirty tree")
        )?;
        let (result, inputs): (_, &[&str]) = match tests {
            // This job calls cargo several times, which would compile any change.
            Tests::Crates { ignored } => (crates::run(project, ignored, true, Some(&log)), &["."]),
            Tests::Histories => (crates::run_histories(project, &log), &[]),
            Tests::Slow(names) => (crates::run_slow(project, &names, &log), &[]),
            Tests::Suite(mut suite) => (isolated(&mut suite, Some(&log)), READ_BY_SCENARIOS),
        };
        let tally = Tally::of(&job, result);
        let minutes = u32::try_from(started.elapsed().as_secs() / 60 + 1)?;
        let commit =
            commit.filter(|commit| inputs.is_empty() || checkout::matches(project, commit, inputs));
        let shortfall = tally.shortfall();
        let verdict = match (shortfall, commit) {
            (Some(shortfall), _) => shortfall,
            (None, None) => "passed, but is not recorded: the tree was dirty or changed",
            (None, Some(commit)) => {
                let (mut record, finished) = (Record::read(project)?, Timestamp::now());
                record.replace(
                    &job,
                    Pass {
                        commit,
                        minutes,
                        finished,
                    },
                    &jobs::read(project)?,
                );
                record.write(project)?;
                "passed"
            }
        };
        let summary = format!("{verdict} ({minutes} min, {})", project.display_path(&path));
        if shortfall.is_some() {
            fs::write(dir.join(HELD), &summary)?;
        } else if dir.join(HELD).exists() {
            fs::remove_file(dir.join(HELD))?;
        }
        process::announce(&format!("job {job} {summary}"));
        writeln!(log, "{tally}\n{job} {verdict}")?;
        self.total += tally;
        Ok(())
    }

    /// The results of all jobs, and the error that ended the run.
    pub fn finish(mut self, result: Result<()>) -> Tally {
        if let Err(error) = result {
            self.total += Tally::failure(format!("the run stopped: {error:#}"));
        }
        self.total
    }
}

fn directory(project: &Project, job: &str) -> PathBuf {
    project
        .path(LOGS)
        .join(job.replace("::", ".").replace('/', "."))
}

/// Why a job's last run in this checkout did not pass.
pub fn held(project: &Project, job: &str) -> Option<String> {
    fs::read_to_string(directory(project, job).join(HELD)).ok()
}

/// Gives a suite a fresh infrastructure, so that its result does not depend on earlier jobs.
pub fn isolated(suite: &mut Command, log: Option<&File>) -> Result<Tally> {
    let runtime = tokio::runtime::Runtime::new()?;
    // A killed run also leaves a group's dedicated infrastructure.
    runtime.block_on(up::down(&format!("{INFRA}-own")))?;
    runtime.block_on(up::down(INFRA))?;
    let tally = process::follow_tests(suite, log);
    runtime.block_on(up::down(INFRA))?;
    tally
}
