//! Sums test results across cargo and the e2e runners.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::AddAssign;

const LIBTEST_SUMMARY: &str = "test result: ";

/// Test results. Displays as a list of failures followed by `N passed, N failed, N skipped`.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Tests that passed.
    pub passed: u64,
    /// Tests that failed; a suite that could not run counts as one.
    pub failed: u64,
    /// One line per failure.
    failures: Vec<String>,
    /// Tests that did not run.
    skipped: u64,
    /// Whether an e2e scenario was among them.
    skipped_scenario: bool,
    /// Name and prerequisite of each skipped test that is marked `needs …`.
    waiting: Vec<(String, String)>,
}

impl Tally {
    /// Returns a single failure, for a suite that could not run.
    pub fn failure(reason: String) -> Self {
        Self {
            failed: 1,
            failures: vec![reason],
            ..Self::default()
        }
    }

    /// Counts a job that could not run as a failure.
    pub fn of(job: &str, result: anyhow::Result<Self>) -> Self {
        result.unwrap_or_else(|error| Self::failure(format!("{job} could not run: {error:#}")))
    }

    /// Why these results are not a pass. An ignored crate test without a prerequisite does not
    /// count: it is a benchmark, or another test starts it.
    pub fn shortfall(&self) -> Option<&'static str> {
        if self.failed > 0 {
            Some("failed")
        } else if self.skipped_scenario || !self.waiting.is_empty() {
            Some("skipped tests")
        } else {
            (self.passed == 0).then_some("ran no test")
        }
    }

    /// Records a line of output: a libtest or e2e summary, a failure, or a skipped test.
    pub fn read(&mut self, line: &str) {
        if let Some((passed, failed, skipped)) = counts(line) {
            self.skipped += skipped;
            self.skipped_scenario |= skipped > 0 && !line.starts_with(LIBTEST_SUMMARY);
            self.passed += passed;
            self.failed += failed;
        }
        self.failures.extend(failed_test(line).map(str::to_owned));
        let test = line.strip_prefix("test ").unwrap_or_default();
        if let Some((name, need)) = test.split_once(" ... ignored, needs ") {
            self.waiting.push((name.to_owned(), need.to_owned()));
        }
    }

    /// The prerequisites of the skipped tests.
    pub fn needs(&self) -> BTreeSet<String> {
        self.waiting.iter().map(|(_, need)| need.clone()).collect()
    }

    /// Returns the tests that were skipped for `need`, and stops counting them: the caller runs them.
    pub fn take_waiting(&mut self, need: &str) -> Vec<String> {
        let taken = self.waiting.extract_if(.., |(_, needed)| needed == need);
        let names: Vec<_> = taken.map(|(name, _)| name).collect();
        self.skipped = self.skipped.saturating_sub(names.len() as u64);
        names
    }
}

/// Parses (passed, failed, skipped) from a summary line.
fn counts(line: &str) -> Option<(u64, u64, u64)> {
    let (counts, separator, skipped) = match line.strip_prefix(LIBTEST_SUMMARY) {
        Some(rest) => (rest.split_once(". ")?.1, ';', " ignored"),
        None => (line, ',', " skipped"),
    };
    let mut counts = counts.split(separator);
    let mut count = |suffix| counts.next()?.trim().strip_suffix(suffix)?.parse().ok();
    Some((
        count(" passed")?,
        count(" failed")?,
        count(skipped).unwrap_or(0),
    ))
}

/// Parses the test name from `test a ... FAILED` (libtest) or `failed: a` (e2e).
fn failed_test(line: &str) -> Option<&str> {
    let from_libtest = || line.strip_prefix("test ")?.strip_suffix(" ... FAILED");
    line.strip_prefix("failed: ").or_else(from_libtest)
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
        self.skipped_scenario |= other.skipped_scenario;
        self.waiting.extend(other.waiting);
        self.failures.extend(other.failures);
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for failure in &self.failures {
            writeln!(f, "failed: {failure}")?;
        }
        for (name, need) in &self.waiting {
            writeln!(f, "skipped: {name} (needs {need})")?;
        }
        write!(
            f,
            "{} passed, {} failed, {} skipped",
            self.passed, self.failed, self.skipped
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skipped_test_is_not_a_pass() {
        let libtest = |reason| {
            format!("test a ... ignored, {reason}\ntest result: ok. 1 passed; 0 failed; 1 ignored")
        };
        for (output, shortfall) in [
            ("2 passed, 0 failed, 0 skipped", None),
            ("2 passed, 0 failed, 1 skipped", Some("skipped tests")),
            ("2 passed, 1 failed, 1 skipped", Some("failed")),
            ("", Some("ran no test")),
            (&libtest("needs root"), Some("skipped tests")),
            (&libtest("started by b"), None),
        ] {
            let mut tally = Tally::default();
            output.lines().for_each(|line| tally.read(line));
            assert_eq!(tally.shortfall(), shortfall, "{output}");
        }
    }

    #[test]
    fn take_waiting_reduces_skipped_count() {
        let mut tally = Tally::default();
        tally.read("test a ... ignored, needs tools");
        tally.read("test b ... ignored, needs root");
        tally.read("test c ... ignored, takes minutes");
        tally.read("test result: ok. 0 passed; 0 failed; 3 ignored");
        assert_eq!(tally.take_waiting("tools"), ["a"]);
        assert_eq!(
            tally.to_string(),
            "skipped: b (needs root)\n0 passed, 0 failed, 2 skipped"
        );
    }

    #[test]
    fn parses_summary_lines() {
        let cargo = "test result: FAILED. 3 passed; 1 failed; 2 ignored; 0 measured; 0 filtered out; finished in 0.00s";
        assert_eq!(counts(cargo), Some((3, 1, 2)));
        assert_eq!(counts("12 passed, 0 failed"), Some((12, 0, 0)));
    }

    #[test]
    fn other_lines_are_not_counted() {
        for line in [
            "",
            "running 3 tests",
            "test a ... ok",
            "3 passed",
            "all 3 passed, 1 failed",
        ] {
            assert_eq!(counts(line), None, "{line}");
        }
    }

    #[test]
    fn lists_failures_before_summary() {
        let mut tally = Tally::default();
        let lines = [
            "test one ... ok",
            "test two ... FAILED",
            "test result: FAILED. 1 passed; 1 failed; 0 ignored",
        ];
        for line in lines {
            tally.read(line);
        }
        let mut suite = Tally::default();
        suite.read("failed: life/three: it burns");
        suite.read("4 passed, 1 failed, 3 skipped");
        tally += suite;
        assert_eq!(
            tally.to_string(),
            "failed: two\nfailed: life/three: it burns\n5 passed, 2 failed, 3 skipped"
        );
    }
}
