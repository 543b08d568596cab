//! Checks that the chart lints, renders with default values and with all features, and rejects
//! invalid values.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools;
use serde_json::Value;

use crate::process;
use crate::project::Project;

const CHART: &str = "charts/guestcluster-operator";

/// Values that enable every template.
const ALL_FEATURES: &[&str] = &[
    "serviceMonitor.enabled=true",
    "dashboards.enabled=true",
    "prometheusRule.enabled=true",
    "prometheusRule.labels.release=prometheus",
    "capkProvider.enabled=true",
    "podAntiAffinity=preferred",
    "infra.podCIDRs={10.244.0.0/16,fd00::/48}",
    "infra.serviceCIDRs={10.96.0.0/12}",
    "nodeSelector.example=management",
    "priorityClassName=",
    "backup.proxy=http://proxy.example.com:3128",
    "loadBalancers.forceClusterTrafficPolicy=true",
];

/// Values that the chart's schema must reject.
const INVALID_VALUES: &[&str] = &[
    "replicas=0",
    "image.digest=latest",
    "infra.podCIDRs={10.244.0.0}",
    "replica=3",
    "backup.proxy=http://user:password@proxy.example.com:3128",
    "admission.guests=Audit",
    "prometheusRule.labels.release=1",
    "prometheusRule.objectives.guest-api=99.9",
];

/// Runs the checks with the Helm that the local infrastructure uses.
pub fn check(project: &Project) -> Result<()> {
    let helm = tools::ensure_packaging(&Progress::detect())?.helm;
    process::quiet(
        Command::new(&helm)
            .args(["lint", "--strict"])
            .arg(project.path(CHART)),
    )?;
    let alerts = super::alerts::rules(project)?;
    for values in [&[], ALL_FEATURES] {
        let rendered = process::output(&mut template(project, &helm, values))?;
        let objects = serde_saphyr::from_multiple::<Value>(&rendered)
            .context("the rendered chart is not valid YAML")?;
        let rules: Vec<_> = objects
            .iter()
            .filter(|object| object["kind"] == "PrometheusRule")
            .map(|object| &object["spec"])
            .collect();
        let expected = if values.is_empty() {
            vec![]
        } else {
            vec![&alerts]
        };
        if rules != expected {
            bail!(
                "the chart must render a PrometheusRule only when enabled, and it must match the rule files"
            );
        }
    }
    let objective = [
        "prometheusRule.enabled=true",
        "prometheusRule.objectives.management=0.98",
    ];
    if !process::output(&mut template(project, &helm, &objective))?.contains("vector(0.98)") {
        bail!("the chart ignores prometheusRule.objectives");
    }
    for value in INVALID_VALUES {
        if process::quiet(&mut template(project, &helm, &[value])).is_ok() {
            bail!("the chart's schema accepts the invalid value `{value}`");
        }
    }
    Ok(())
}

fn template(project: &Project, helm: &Path, values: &[&str]) -> Command {
    let mut command = Command::new(helm);
    command
        .args(["template", "guestcluster-operator"])
        .arg(project.path(CHART));
    command.args(["--namespace", "guestcluster-system"]);
    for value in values {
        command.args(["--set", value]);
    }
    command
}
