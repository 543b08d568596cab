//! Checks that alert rules pass promtool, are documented, and are tested both firing and not
//! firing.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::process;
use crate::project::Project;

const RULES: [&str; 2] = [
    "charts/guestcluster-operator/files/alerts.yaml",
    "charts/guestcluster-operator/files/slos.yaml",
];
const TESTS: &str = "tests/alerts";
const PAGE: &str = "docs/alerts.md";

/// Runs the checks.
pub fn check(project: &Project) -> Result<()> {
    let rules = rules(project)?;
    let alerts = alerts(&rules);
    let tests = test_files(project)?;
    let mut cases = Vec::new();
    for file in &tests {
        let groups = read_yaml(file)?;
        cases.extend(groups["tests"].as_array().into_iter().flatten().cloned());
    }
    let page = fs::read_to_string(project.path(PAGE)).with_context(|| format!("read {PAGE}"))?;
    let mut problems = missing_fields(&alerts);
    problems.extend(undocumented(&alerts, &page));
    problems.extend(untested(&alerts, &cases));
    if !problems.is_empty() {
        bail!("{}", problems.join("\n  "));
    }
    let promtool = guestcluster_infra::debian::binary("prometheus", "promtool")?;
    process::quiet(
        Command::new(&promtool)
            .args(["check", "rules"])
            .args(RULES.map(|file| project.path(file))),
    )?;
    process::quiet(Command::new(&promtool).args(["test", "rules"]).args(tests))?;
    process::announce(&format!(
        "{} alerts passed {} tests",
        alerts.len(),
        cases.len()
    ));
    Ok(())
}

/// Returns the groups of all rule files as one document.
pub fn rules(project: &Project) -> Result<Value> {
    let mut groups = Vec::new();
    for file in RULES {
        let rules = read_yaml(&project.path(file))?;
        groups.extend(rules["groups"].as_array().into_iter().flatten().cloned());
    }
    Ok(serde_json::json!({ "groups": groups }))
}

fn alerts(rules: &Value) -> Vec<&Value> {
    let groups = rules["groups"].as_array().into_iter().flatten();
    groups
        .filter_map(|group| group["rules"].as_array())
        .flatten()
        .filter(|rule| rule.get("record").is_none())
        .collect()
}

/// Reports alerts without a duration, severity, summary or description.
fn missing_fields(alerts: &[&Value]) -> Vec<String> {
    let parts = [
        "/for",
        "/labels/severity",
        "/annotations/summary",
        "/annotations/description",
    ];
    let mut problems = Vec::new();
    for alert in alerts {
        for part in parts.iter().filter(|part| alert.pointer(part).is_none()) {
            problems.push(format!("alert {} has no {}", name(alert), &part[1..]));
        }
    }
    problems
}

fn undocumented(alerts: &[&Value], page: &str) -> Vec<String> {
    let is_documented = |alert: &&&Value| page.contains(&format!("`{}`", name(alert)));
    let undocumented = alerts.iter().filter(|alert| !is_documented(alert));
    undocumented
        .map(|alert| format!("{PAGE} does not document {}", name(alert)))
        .collect()
}

/// Reports alerts that lack a firing or a non-firing test.
fn untested(alerts: &[&Value], cases: &[Value]) -> Vec<String> {
    let mut coverage = BTreeMap::<&str, [bool; 2]>::new();
    for case in cases {
        let series = case["input_series"].as_array().into_iter().flatten();
        let mut series = series.filter_map(|input| input["series"].as_str());
        // A non-firing test only counts if it has metrics other than `up`.
        let has_metrics = series.any(|input| !input.starts_with("up{"));
        for test in case["alert_rule_test"].as_array().into_iter().flatten() {
            let is_firing = test["exp_alerts"]
                .as_array()
                .is_some_and(|all| !all.is_empty());
            if let Some(alert) = test["alertname"].as_str() {
                let [fired, quiet] = coverage.entry(alert).or_default();
                *fired |= is_firing;
                *quiet |= !is_firing && has_metrics;
            }
        }
    }
    let mut problems = Vec::new();
    for alert in alerts.iter().map(|alert| name(alert)) {
        let [fired, quiet] = coverage.get(alert).copied().unwrap_or_default();
        if !fired {
            problems.push(format!("{TESTS}: {alert} has no test in which it fires"));
        }
        if !quiet {
            problems.push(format!(
                "{TESTS}: {alert} has no test with metrics in which it does not fire"
            ));
        }
    }
    problems
}

fn name(alert: &Value) -> &str {
    alert["alert"].as_str().unwrap_or("a rule without a name")
}

fn test_files(project: &Project) -> Result<Vec<PathBuf>> {
    let dir = project.path(TESTS);
    let all = project.files(".yaml")?;
    let files: Vec<_> = all.into_iter().filter(|f| f.starts_with(&dir)).collect();
    if files.is_empty() {
        bail!("{TESTS} contains no tests");
    }
    Ok(files)
}

/// Parses a YAML file.
pub fn read_yaml(file: &Path) -> Result<Value> {
    let text = fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?;
    serde_saphyr::from_str(&text).with_context(|| format!("{} is not valid YAML", file.display()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn case(series: &str, alert: &str, fires: bool) -> Value {
        let expected = if fires { vec![json!({})] } else { vec![] };
        json!({
            "input_series": [{"series": series, "values": "1"}],
            "alert_rule_test": [{"alertname": alert, "exp_alerts": expected}],
        })
    }

    #[test]
    fn requires_firing_and_non_firing_tests() {
        let alert = json!({"alert": "A"});
        let alerts = [&alert];
        let fires = case("m{}", "A", true);
        let no_metrics = case("up{}", "A", false);
        assert_eq!(untested(&alerts, &[]).len(), 2);
        assert_eq!(untested(&alerts, &[fires.clone(), no_metrics]).len(), 1);
        assert_eq!(
            untested(&alerts, &[fires, case("m{}", "A", false)]),
            [""; 0]
        );
    }

    #[test]
    fn requires_annotations_and_docs() {
        let alert = json!({"alert": "A", "for": "5m", "labels": {"severity": "warning"}});
        assert_eq!(
            missing_fields(&[&alert]),
            [
                "alert A has no annotations/summary",
                "alert A has no annotations/description",
            ]
        );
        assert_eq!(undocumented(&[&alert], "| `A` | means |"), [""; 0]);
        assert_eq!(undocumented(&[&alert], "An A").len(), 1);
    }
}
