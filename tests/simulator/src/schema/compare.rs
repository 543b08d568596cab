//! Compares guests, and knows the differences that are intended.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::world::Contents;

/// What a case found.
#[derive(Debug, Default)]
pub struct Findings {
    /// Differences from the expected guest.
    pub differences: Vec<String>,
    /// Broken invariants and failed checks, which no entry of `differences.yaml` excuses.
    pub faults: Vec<String>,
}

impl Findings {
    /// Returns the faults, and the differences that are not intended for this case.
    pub fn unintended(mut self, case: &str, intended: &[Intended]) -> Vec<String> {
        self.differences
            .retain(|line| !intended.iter().any(|entry| entry.covers(case, line)));
        [self.faults, self.differences].concat()
    }
}

/// An entry of `differences.yaml`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Intended {
    cases: Vec<String>,
    lines: Vec<String>,
}

impl Intended {
    /// Reads the file.
    pub fn load() -> Vec<Self> {
        let all: Vec<Self> = serde_saphyr::from_str(include_str!("differences.yaml")).unwrap();
        for entry in &all {
            let is_specific = |line: &String| line.contains(char::is_alphabetic);
            assert!(
                entry.lines.iter().all(is_specific),
                "{entry:?} matches every line"
            );
        }
        all
    }

    /// Whether this case may have this difference.
    fn covers(&self, case: &str, line: &str) -> bool {
        let matches = |text: &str, pattern: &String| {
            pattern
                .split('*')
                .try_fold(text, |rest, part| Some(rest.split_once(part)?.1))
                .is_some()
        };
        self.cases.iter().any(|own| matches(case, own))
            && self.lines.iter().any(|own| matches(line, own))
    }
}

fn describe(path: &str, actual: &Contents, expected: &Contents) -> String {
    let [actual, expected] = [actual, expected].map(|all| {
        all.get(path)
            .map_or("nothing".to_owned(), |values| values.join(","))
    });
    format!("{path} is {actual:.100}, expected {expected:.100}")
}

pub(super) fn differences(actual: &Contents, expected: &Contents) -> Vec<String> {
    let paths: BTreeSet<_> = actual.keys().chain(expected.keys()).collect();
    let paths = paths
        .into_iter()
        .filter(|path| actual.get(*path) != expected.get(*path));
    paths.map(|path| describe(path, actual, expected)).collect()
}

/// Returns what a guest had and has no longer, apart from its status.
pub(super) fn losses(actual: &Contents, before: &Contents) -> Vec<String> {
    let is_lost = |(path, values): &(&String, &Vec<String>)| {
        let now = actual.get(*path);
        !path.starts_with("status")
            && now.is_none_or(|now| values.iter().any(|value| !now.contains(value)))
    };
    let lost = before.iter().filter(is_lost);
    lost.map(|(path, _)| format!("meanwhile, {}", describe(path, actual, before)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{Findings, Intended};

    #[test]
    fn no_entry_excuses_a_fault() {
        let intended = [Intended {
            cases: vec![String::new()],
            lines: vec!["quorum".to_owned()],
        }];
        let findings = Findings {
            differences: vec!["quorum differs".to_owned(), "disks differ".to_owned()],
            faults: vec!["quorum is lost".to_owned()],
        };
        assert_eq!(
            findings.unintended("any", &intended),
            ["quorum is lost", "disks differ"]
        );
    }
}
