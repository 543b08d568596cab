//! Named benchmark results, printed and saved as one flat JSON object.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context as _;

/// Values by name. Each name ends with its unit.
#[derive(Debug, Default)]
pub struct Results(BTreeMap<String, f64>);

impl Results {
    /// Records and prints a value.
    pub fn add(&mut self, name: &str, value: f64) {
        println!("{name:<52} {value:>10.2}");
        self.0.insert(name.to_owned(), value);
    }

    /// Records the median and prints all samples.
    pub fn add_median(&mut self, name: &str, values: &[f64]) {
        let all: Vec<String> = values.iter().map(|value| format!("{value:.1}")).collect();
        self.add(name, median(values));
        println!("{:<52} {:>10}", "", all.join(" "));
    }

    /// Returns a recorded value.
    pub fn get(&self, name: &str) -> Option<f64> {
        self.0.get(name).copied()
    }

    /// Adds the ratio `subject / baseline` for every result that is nonzero in the baseline.
    pub fn compare(&mut self, subject: &str, baseline: &str) {
        let mut ratios = Vec::new();
        for (name, value) in &self.0 {
            let metric = name
                .strip_prefix(subject)
                .and_then(|metric| metric.strip_prefix('_'));
            let Some(metric) = metric else { continue };
            let divisor = self.get(&format!("{baseline}_{metric}"));
            if let Some(divisor) = divisor.filter(|divisor| *divisor > 0.0) {
                ratios.push((format!("{subject}_to_{baseline}_{metric}"), value / divisor));
            }
        }
        for (name, ratio) in ratios {
            self.add(&name, ratio);
        }
    }

    /// Records the median of each value of several runs, with a prefix.
    pub fn add_medians(&mut self, prefix: &str, runs: &[Self]) {
        for name in runs.iter().take(1).flat_map(|run| run.0.keys()) {
            let values: Vec<_> = runs.iter().filter_map(|run| run.get(name)).collect();
            self.add_median(&format!("{prefix}{name}"), &values);
        }
    }

    /// Merges the results of another run.
    pub fn extend(&mut self, others: Self) {
        self.0.extend(others.0);
    }

    /// Reads results from a JSON file.
    pub fn read(file: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(file)?;
        Ok(Self(serde_json::from_str(&text)?))
    }

    /// Writes the results as a flat JSON object.
    pub fn write(&self, file: &Path) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(&self.0)?;
        std::fs::write(file, text + "\n").with_context(|| format!("write {}", file.display()))
    }
}

/// Returns the median, or NaN for no values.
pub fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    match (sorted.get(middle.wrapping_sub(1)), sorted.get(middle)) {
        (Some(below), Some(above)) if sorted.len().is_multiple_of(2) => {
            f64::midpoint(*below, *above)
        }
        (_, Some(value)) => *value,
        _ => f64::NAN,
    }
}

#[cfg(test)]
mod tests {
    use super::{Results, median};

    #[test]
    fn compares_common_results() {
        let mut results = Results::default();
        let measured = [
            ("a_writes", 6.0),
            ("b_writes", 2.0),
            ("a_idle", 1.0),
            ("b_idle", 0.0),
        ];
        for (name, value) in measured {
            results.add(name, value);
        }
        results.compare("a", "b");
        assert_eq!(results.get("a_to_b_writes"), Some(3.0));
        assert_eq!(results.get("a_to_b_idle"), None);
    }

    #[test]
    fn computes_median() {
        assert!((median(&[3.0, 1.0, 2.0]) - 2.0).abs() < f64::EPSILON);
        assert!((median(&[4.0, 1.0, 2.0, 3.0]) - 2.5).abs() < f64::EPSILON);
        assert!(median(&[]).is_nan());
    }
}
