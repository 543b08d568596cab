//! The last pass of each job.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::{fmt, fs};

use anyhow::{Context, Result};
use k8s_openapi::jiff::Timestamp;

use super::shard;
use crate::project::Project;

pub const FILE: &str = "tests/last-passed.tsv";
const HEADER: &str = "job\tcommit\tminutes\tfinished";
/// A job that never passed counts as half a shard.
const UNMEASURED_MINUTES: u32 = shard::BUDGET / 2;

/// A run of a job in which no test failed or was skipped.
pub struct Pass {
    pub commit: String,
    pub minutes: u32,
    /// Orders the passes without git's history, which may be shallow or rewritten.
    pub finished: Timestamp,
}

/// Passes by job.
pub struct Record(BTreeMap<String, Pass>);

impl Record {
    pub fn read(project: &Project) -> Result<Self> {
        let text = fs::read_to_string(project.path(FILE));
        text.with_context(|| format!("read {FILE}"))?.parse()
    }

    /// Replaces the file atomically, so that a killed run leaves a whole record.
    pub fn write(&self, project: &Project) -> Result<()> {
        let partial = project.path(FILE).with_extension("partial");
        fs::write(&partial, self.to_string())
            .and_then(|()| fs::rename(&partial, project.path(FILE)))
            .with_context(|| format!("write {FILE}"))
    }

    pub fn get(&self, job: &str) -> Option<&Pass> {
        self.0.get(job)
    }

    /// Replaces a job's pass, and drops those of jobs that no longer exist.
    pub fn replace(&mut self, job: &str, pass: Pass, jobs: &[String]) {
        self.0.insert(job.to_owned(), pass);
        self.0.retain(|job, _| jobs.contains(job));
    }

    /// How long a job is expected to take.
    pub fn minutes(&self, job: &str) -> u32 {
        self.get(job)
            .map_or(UNMEASURED_MINUTES, |pass| pass.minutes)
    }

    /// A job's line in `--list`.
    pub fn describe(&self, job: &str) -> String {
        let last = self.get(job).map_or_else(
            || "never passed".to_owned(),
            |pass| format!("passed on {:.8} at {:.0}", pass.commit, pass.finished),
        );
        format!("{:3} min  {job}: {last}", self.minutes(job))
    }
}

impl FromStr for Record {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let lines = text.lines().filter(|line| *line != HEADER);
        let passes = lines.map(|line| {
            parse(line).with_context(|| {
                format!("{FILE} has the invalid line {line:?}; restore the file with git")
            })
        });
        passes.collect::<Result<_>>().map(Self)
    }
}

fn parse(line: &str) -> Option<(String, Pass)> {
    let [job, commit, minutes, finished] = line.split('\t').collect::<Vec<_>>()[..] else {
        return None;
    };
    let pass = Pass {
        commit: commit.to_owned(),
        minutes: minutes.parse().ok()?,
        finished: finished.parse().ok()?,
    };
    let is_hash = !commit.is_empty() && commit.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hash.then(|| (job.to_owned(), pass))
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}")?;
        self.0.iter().try_for_each(|(job, pass)| {
            writeln!(
                f,
                "{job}\t{}\t{}\t{:.0}",
                pass.commit, pass.minutes, pass.finished
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: &str = "2026-01-02T03:04:05Z";

    #[test]
    fn each_existing_job_has_one_line() {
        let [a, b, gone] = ["a", "b", "gone"].map(|job| format!("{job}\tabc\t7\t{TIME}\n"));
        let mut record: Record = format!("{HEADER}\n{a}{b}{gone}").parse().unwrap();
        let line = format!("a\tdef\t3\t{TIME}");
        record.replace("a", parse(&line).unwrap().1, &["a", "b"].map(str::to_owned));
        assert_eq!(record.to_string(), format!("{HEADER}\n{line}\n{b}"));
        assert_eq!(
            ["a", "new"].map(|job| record.minutes(job)),
            [3, UNMEASURED_MINUTES]
        );
    }

    #[test]
    fn damaged_lines_are_rejected() {
        for start in ["<<<<<<< HEAD", "a\tHEAD\t1", "a\t\t1", "a\tabc\t-1"] {
            assert!(
                format!("{start}\t{TIME}").parse::<Record>().is_err(),
                "{start}"
            );
        }
    }

    #[test]
    fn the_committed_record_is_valid() {
        Record::read(&Project::current().unwrap()).unwrap();
    }
}
