//! The list of jobs, and which tests belong to each.

use anyhow::{Context, Result};

use crate::project::Project;

pub const FILE: &str = "tests/jobs.txt";
/// How the jobs of the tests that need `time` begin.
pub const SLOW: &str = "slow";

/// The names of all jobs, in order.
pub fn read(project: &Project) -> Result<Vec<String>> {
    let text =
        std::fs::read_to_string(project.path(FILE)).with_context(|| format!("read {FILE}"))?;
    let names = text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    Ok(names.map(str::to_owned).collect())
}

/// The part of a name before its slash.
pub fn group(name: &str) -> &str {
    name.split_once('/').map_or(name, |(group, _)| group)
}

/// Selects a job's scenarios from those of its group: up to the next one that starts a job.
pub fn scenarios<'a>(job: &str, jobs: &[String], listed: &'a str) -> Vec<&'a str> {
    let mut owner = group(job);
    let owned = listed.lines().filter(|scenario| {
        if let Some(next) = jobs.iter().find(|job| job == scenario) {
            owner = next;
        }
        owner == job
    });
    owned.collect()
}

/// Whether `job` has the longest name that is a prefix of the slow test's.
pub fn has_slow_test(job: &str, jobs: &[String], test: &str) -> bool {
    let name = format!("{SLOW}/{test}");
    let matching = jobs.iter().filter(|job| name.starts_with(*job));
    matching
        .max_by_key(|job| job.len())
        .is_some_and(|owner| owner == job)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_ends_where_the_next_begins() {
        let jobs = ["g/d", "g", "g/b"].map(str::to_owned);
        let of = |job| scenarios(job, &jobs, "g/a\ng/b\ng/c\ng/d\n");
        assert_eq!(of("g"), ["g/a"]);
        assert_eq!(of("g/b"), ["g/b", "g/c"]);
        assert_eq!(of("g/d"), ["g/d"]);
    }

    #[test]
    fn a_slow_test_has_one_job() {
        let jobs = read(&Project::current().unwrap()).unwrap();
        for (test, owner) in [
            ("model::two_faults_drain_host", "slow/model::two_faults"),
            ("model::rotate", "slow/model"),
            ("new::test", "slow"),
        ] {
            let owners = jobs.iter().filter(|job| has_slow_test(job, &jobs, test));
            assert_eq!(owners.collect::<Vec<_>>(), [owner]);
        }
    }
}
