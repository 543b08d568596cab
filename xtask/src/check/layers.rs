//! Enforces the allowed dependencies between workspace crates.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail};
use serde::Deserialize;

use crate::process;
use crate::project::Project;

/// A workspace crate and its allowed dependencies.
struct Layer {
    /// Package name without the project's prefix.
    name: &'static str,
    /// Crates of the workspace that it may depend on.
    may_use: &'static [&'static str],
    /// Whether the crate must be free of I/O, async runtimes and clocks.
    pure: bool,
}

const fn pure(name: &'static str, may_use: &'static [&'static str]) -> Layer {
    Layer {
        name,
        may_use,
        pure: true,
    }
}

const fn with_io(name: &'static str, may_use: &'static [&'static str]) -> Layer {
    Layer {
        name,
        may_use,
        pure: false,
    }
}

/// A crate may depend only on crates listed before it. Development crates come last, so shipped
/// crates cannot use them.
const LAYERS: &[Layer] = &[
    pure("capacity", &[]),
    pure("placement", &["capacity"]),
    pure("pki", &[]),
    pure("api", &[]),
    pure("yaml", &[]),
    pure("bootstrap", &["api", "pki", "yaml"]),
    pure("external-apis", &[]),
    pure(
        "planner",
        &[
            "api",
            "bootstrap",
            "capacity",
            "external-apis",
            "pki",
            "placement",
            "yaml",
        ],
    ),
    pure(
        "cluster-api",
        &[
            "api",
            "bootstrap",
            "capacity",
            "external-apis",
            "planner",
            "yaml",
        ],
    ),
    with_io("runtime", &["yaml"]),
    with_io("backup", &["api", "external-apis", "runtime"]),
    with_io(
        "operator",
        &[
            "api",
            "backup",
            "bootstrap",
            "cluster-api",
            "capacity",
            "external-apis",
            "pki",
            "placement",
            "planner",
            "runtime",
            "yaml",
        ],
    ),
    with_io(
        "cli",
        &[
            "api",
            "backup",
            "bootstrap",
            "cluster-api",
            "capacity",
            "external-apis",
            "operator",
            "pki",
            "placement",
            "planner",
            "runtime",
            "yaml",
        ],
    ),
    with_io(
        "simulator",
        &[
            "api",
            "capacity",
            "external-apis",
            "pki",
            "placement",
            "planner",
        ],
    ),
    with_io(
        "planner-tests",
        &["api", "bootstrap", "capacity", "placement", "planner"],
    ),
    with_io("envtest", &["api", "capacity", "placement", "planner"]),
    with_io("preflight", &[]),
    with_io("infra", &["api", "external-apis", "preflight"]),
    with_io("fake-guest", &["api", "infra", "pki"]),
    with_io(
        "e2e",
        &[
            "api",
            "bootstrap",
            "capacity",
            "external-apis",
            "infra",
            "fake-guest",
            "operator",
            "pki",
            "planner",
            "envtest",
            "runtime",
            "simulator",
        ],
    ),
    // Without the planner, so that a first `cargo xtask` starts soon.
    with_io("xtask", &["api", "external-apis", "infra"]),
];

/// Crates allowed as a dev-dependency everywhere.
const FOR_TESTS: &[&str] = &["simulator", "envtest", "infra"];

/// I/O and runtime packages that a pure crate must not depend on, even transitively.
const FORBIDDEN_IN_PURE: &[&str] = &[
    "kube-client",
    "kube-runtime",
    "tokio",
    "hyper",
    "tower",
    "reqwest",
];

const PREFIX: &str = "guestcluster-";

/// Fails if a dependency is not in [`LAYERS`], a pure crate depends on a runtime, or an import in
/// the planner or the operator does not point down.
pub fn check(project: &Project) -> Result<()> {
    let metadata = process::output(project.cargo().args([
        "metadata",
        "--no-deps",
        "--locked",
        "--format-version=1",
    ]))?;
    let metadata: Metadata = serde_json::from_str(&metadata).context("read `cargo metadata`")?;
    let mut problems = violations(&metadata);
    for layer in LAYERS.iter().filter(|layer| layer.pure) {
        let forbidden = io_dependencies(project, layer)?;
        if !forbidden.is_empty() {
            problems.push(format!(
                "{PREFIX}{} must be pure but depends on {}; enable only kube's derive feature",
                layer.name,
                forbidden.join(", ")
            ));
        }
    }
    problems.extend(super::features::differences(project)?);
    problems.extend(super::module_layers::violations(project)?);
    if !problems.is_empty() {
        bail!("{}", problems.join("\n  "));
    }
    Ok(())
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    /// Absent for a normal dependency.
    kind: Option<String>,
}

/// Reports workspace dependencies that [`LAYERS`] does not allow.
fn violations(metadata: &Metadata) -> Vec<String> {
    let mut problems = Vec::new();
    for package in &metadata.packages {
        let name = package.name.strip_prefix(PREFIX).unwrap_or(&package.name);
        let Some(layer) = LAYERS.iter().find(|layer| layer.name == name) else {
            problems.push(format!("{} is missing from LAYERS", package.name));
            continue;
        };
        for dependency in &package.dependencies {
            let Some(used) = dependency.name.strip_prefix(PREFIX) else {
                continue;
            };
            let in_tests = dependency.kind.as_deref() == Some("dev");
            let allowed = layer.may_use.contains(&used) || (in_tests && FOR_TESTS.contains(&used));
            if !allowed {
                problems.push(format!("{} may not use {}", package.name, dependency.name));
            }
        }
    }
    problems
}

/// Returns the forbidden packages in a crate's dependency tree, ignoring features that other
/// workspace crates enable.
fn io_dependencies(project: &Project, layer: &Layer) -> Result<Vec<&'static str>> {
    let package = format!("{PREFIX}{}", layer.name);
    let tree = process::output(project.cargo().args([
        "tree",
        "--locked",
        "--package",
        &package,
        "--edges=normal,no-proc-macro",
        "--prefix=none",
        "--format={p}",
    ]))?;
    let packages: BTreeSet<&str> = tree
        .lines()
        .filter_map(|line| line.split(' ').next())
        .collect();
    Ok(FORBIDDEN_IN_PURE
        .iter()
        .copied()
        .filter(|name| packages.contains(name))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn package(name: &str, dependencies: &[(&str, Option<&str>)]) -> Metadata {
        let dependencies = dependencies
            .iter()
            .map(|(name, kind)| Dependency {
                name: (*name).to_owned(),
                kind: kind.map(str::to_owned),
            })
            .collect();
        Metadata {
            packages: vec![Package {
                name: name.to_owned(),
                dependencies,
            }],
        }
    }

    #[test]
    fn allows_listed_and_external_dependencies() {
        let planner = package(
            "guestcluster-planner",
            &[("guestcluster-api", None), ("serde", None)],
        );
        assert_eq!(violations(&planner), [""; 0]);
    }

    #[test]
    fn reports_back_edge() {
        let api = package("guestcluster-api", &[("guestcluster-planner", None)]);
        assert_eq!(
            violations(&api),
            ["guestcluster-api may not use guestcluster-planner"]
        );
    }

    #[test]
    fn allows_simulator_only_as_dev_dependency() {
        let tested = package(
            "guestcluster-runtime",
            &[("guestcluster-simulator", Some("dev"))],
        );
        assert_eq!(violations(&tested), [""; 0]);
        let shipped = package("guestcluster-runtime", &[("guestcluster-simulator", None)]);
        assert_eq!(violations(&shipped).len(), 1);
    }

    #[test]
    fn rejects_unlisted_crate() {
        assert_eq!(violations(&package("guestcluster-new", &[])).len(), 1);
    }
}
