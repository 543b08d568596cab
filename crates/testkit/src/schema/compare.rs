//! Compares guests, and knows the differences that are intended.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::world::Contents;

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
        serde_saphyr::from_str(include_str!("differences.yaml")).unwrap()
    }

    /// Whether this case may have this difference.
    pub fn covers(&self, case: &str, line: &str) -> bool {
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
