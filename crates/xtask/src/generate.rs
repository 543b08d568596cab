//! `cargo xtask gen`: generates files from the code. They are committed so that diffs show
//! user-facing changes.

mod argocd;
pub mod clusterctl;
pub mod crd;
mod operations;
mod rbac;
mod reference;

use std::fs;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::project::Project;

const CHART: &str = "charts/guestcluster-operator/Chart.yaml";

/// A generated file.
struct Generated {
    /// Path relative to the checkout.
    path: String,
    content: String,
}

type Pass = fn(&Project) -> Result<Vec<Generated>>;

/// Generator passes in order; the second reads the output of the first.
const PASSES: [Pass; 2] = [from_code, from_chart];

fn from_chart(project: &Project) -> Result<Vec<Generated>> {
    Ok(vec![Generated {
        path: clusterctl::COMPONENTS.to_owned(),
        content: clusterctl::components(project)?,
    }])
}

/// Renders the reference page of a CRD.
type Page = fn(&Value) -> Result<String>;

fn from_code(project: &Project) -> Result<Vec<Generated>> {
    let mut files = Vec::new();
    let mut add = |path: &str, content| {
        files.push(Generated {
            path: path.to_owned(),
            content,
        });
    };
    let crds: &[(Value, Page)] = &[
        (crd::guest_cluster()?, reference::guest_cluster),
        (crd::backup()?, reference::backup),
        (crd::class()?, reference::class),
        (crd::rollout()?, reference::rollout),
        (crd::host_maintenance()?, reference::host_maintenance),
    ];
    let internal = crd::autoscaler()?;
    let documented = crds.iter().map(|(crd, page)| (crd, Some(page)));
    for (crd, page) in documented.chain(internal.iter().map(|crd| (crd, None))) {
        let [plural, singular] = ["plural", "singular"]
            .map(|name| crd["spec"]["names"][name].as_str().unwrap_or_default());
        add(
            &format!("config/crd/guestcluster.dev_{plural}.yaml"),
            crd::plain(crd)?,
        );
        add(
            &format!("charts/guestcluster-operator/templates/crd-{plural}.yaml"),
            crd::chart_template(crd)?,
        );
        if let Some(page) = page {
            add(&format!("docs/reference/{singular}.md"), page(crd)?);
        }
    }
    add(
        "charts/guestcluster-operator/templates/roles.yaml",
        rbac::chart_template()?,
    );
    add(
        CHART,
        with_version(&fs::read_to_string(project.path(CHART))?),
    );
    add("config/argocd/argocd-cm.yaml", argocd::settings(project)?);
    add("docs/reference/permissions.md", rbac::page()?);
    add("docs/reference/modes.md", operations::page()?);
    Ok(files)
}

/// Gives the chart the workspace's version.
fn with_version(chart: &str) -> String {
    let line = |line: &str| match line.split_once(": ") {
        Some((key @ ("version" | "appVersion"), _)) => {
            format!("{key}: {}\n", env!("CARGO_PKG_VERSION"))
        }
        _ => format!("{line}\n"),
    };
    chart.lines().map(line).collect()
}

/// Writes every file whose content differs.
pub fn write(project: &Project) -> Result<ExitCode> {
    for pass in PASSES {
        pass(project)?
            .into_iter()
            .try_for_each(|file| file.write(project))?;
    }
    Ok(ExitCode::SUCCESS)
}

impl Generated {
    fn write(self, project: &Project) -> Result<()> {
        let Self { path, content } = self;
        let file = project.path(&path);
        if fs::read_to_string(&file).is_ok_and(|existing| existing == content) {
            return Ok(());
        }
        if let Some(dir) = file.parent() {
            fs::create_dir_all(dir).with_context(|| format!("create {}", dir.display()))?;
        }
        fs::write(&file, content).with_context(|| format!("write {path}"))?;
        println!("wrote {path}");
        Ok(())
    }
}

/// Fails if a generated file is out of date.
pub fn check(project: &Project) -> Result<()> {
    let mut stale = Vec::new();
    let files = PASSES.iter().map(|pass| pass(project));
    for Generated { path, content } in files.collect::<Result<Vec<_>>>()?.into_iter().flatten() {
        if !fs::read_to_string(project.path(&path)).is_ok_and(|existing| existing == content) {
            stale.push(path);
        }
    }
    if !stale.is_empty() {
        bail!(
            "out of date: {}; run `cargo xtask gen` and commit the result",
            stale.join(", ")
        );
    }
    Ok(())
}
