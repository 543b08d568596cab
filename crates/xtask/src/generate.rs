//! `cargo xtask gen`: generates files from the code. They are committed so that diffs show
//! user-facing changes.

mod argocd;
pub mod clusterctl;
pub mod crd;
mod rbac;
mod reference;

use std::fs;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};

use crate::project::Project;

/// A generated file.
struct Generated {
    /// Path relative to the checkout.
    path: &'static str,
    content: String,
}

type Pass = fn(&Project) -> Result<Vec<Generated>>;

/// Generator passes in order; the second reads the output of the first.
const PASSES: [Pass; 2] = [from_code, from_chart];

fn from_chart(project: &Project) -> Result<Vec<Generated>> {
    Ok(vec![Generated {
        path: clusterctl::COMPONENTS,
        content: clusterctl::components(project)?,
    }])
}

fn from_code(project: &Project) -> Result<Vec<Generated>> {
    let crd = crd::guest_cluster()?;
    let backup = crd::backup()?;
    let maintenance = crd::host_maintenance()?;
    Ok(vec![
        Generated {
            path: "config/crd/guestcluster.dev_guestclusters.yaml",
            content: crd::plain(&crd)?,
        },
        Generated {
            path: "charts/guestcluster-operator/templates/crd-guestclusters.yaml",
            content: crd::chart_template(&crd)?,
        },
        Generated {
            path: "config/crd/guestcluster.dev_hostmaintenances.yaml",
            content: crd::plain(&maintenance)?,
        },
        Generated {
            path: "charts/guestcluster-operator/templates/crd-hostmaintenances.yaml",
            content: crd::chart_template(&maintenance)?,
        },
        Generated {
            path: "config/crd/guestcluster.dev_guestclusterbackups.yaml",
            content: crd::plain(&backup)?,
        },
        Generated {
            path: "charts/guestcluster-operator/templates/crd-guestclusterbackups.yaml",
            content: crd::chart_template(&backup)?,
        },
        Generated {
            path: "docs/reference/guestclusterbackup.md",
            content: reference::backup(&backup)?,
        },
        Generated {
            path: "charts/guestcluster-operator/templates/roles.yaml",
            content: rbac::chart_template()?,
        },
        Generated {
            path: "config/argocd/argocd-cm.yaml",
            content: argocd::settings(project)?,
        },
        Generated {
            path: "docs/reference/permissions.md",
            content: rbac::page()?,
        },
        Generated {
            path: "docs/reference/guestcluster.md",
            content: reference::guest_cluster(&crd)?,
        },
        Generated {
            path: "docs/reference/hostmaintenance.md",
            content: reference::host_maintenance(&maintenance)?,
        },
    ])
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
        let file = project.path(path);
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
        if !fs::read_to_string(project.path(path)).is_ok_and(|existing| existing == content) {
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
