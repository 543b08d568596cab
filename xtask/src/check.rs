//! `cargo xtask check`: lints and static checks.

mod alerts;
mod argocd;
mod chart;
mod docs;
mod features;
mod files;
mod layers;
mod length;
mod licences;
mod module_layers;
mod scripts;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::project::Project;
use crate::{generate, process};

/// Runs lints and static checks; by default all but rustdoc, fastest first.
#[derive(Args)]
pub struct Options {
    /// The checks to run.
    #[arg(value_enum)]
    gates: Vec<Check>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Check {
    /// Sources are formatted with rustfmt.
    Fmt,
    /// Crate dependencies and the imports of the planner and the operator follow the layering rules.
    Layers,
    /// Source files are within the line limit.
    Length,
    /// No tracked file is binary or exceeds 1 MiB.
    Files,
    /// Shell scripts pass shellcheck.
    Shellcheck,
    /// GitHub workflows pass actionlint.
    Workflows,
    /// Generated files are up to date.
    Generated,
    /// Dependency licences, sources and duplicate versions pass cargo-deny.
    Licences,
    /// The chart lints, renders and rejects invalid values.
    Chart,
    /// Alert rules are valid, documented and tested.
    Alerts,
    /// The Argo CD health check maps conditions correctly.
    Argocd,
    /// Clippy and rustc report no warnings.
    Clippy,
    /// Links resolve, and every invariant lists its tests.
    Docs,
    /// Rustdoc reports no warnings. It is not incremental, so it runs only when named.
    Rustdoc,
}

impl Check {
    fn run(self, project: &Project) -> Result<()> {
        match self {
            Self::Fmt => process::run(project.cargo().args(["fmt", "--all", "--check"])),
            Self::Layers => layers::check(project),
            Self::Length => length::check(project),
            Self::Files => files::check(project),
            Self::Shellcheck => scripts::shell(project),
            Self::Workflows => scripts::workflows(project),
            Self::Generated => generate::check(project),
            Self::Licences => licences::check(project),
            Self::Chart => chart::check(project),
            Self::Alerts => alerts::check(project),
            Self::Argocd => argocd::check(project),
            Self::Clippy => process::run(project.cargo().args([
                "clippy",
                "--workspace",
                "--all-targets",
                "--locked",
                "--",
                "-D",
                "warnings",
            ])),
            Self::Docs => docs::check(project),
            Self::Rustdoc => docs::rustdoc(project),
        }
    }

    fn name(self) -> String {
        self.to_possible_value()
            .map_or_else(String::new, |value| value.get_name().to_owned())
    }
}

/// Runs the selected checks, continuing after a failure.
pub fn run(project: &Project, options: &Options) -> ExitCode {
    let mut checks = options.gates.clone();
    if checks.is_empty() {
        checks.extend(Check::value_variants());
        checks.retain(|check| *check != Check::Rustdoc);
    }
    // Clippy rarely fills the cores, and each other check uses one.
    let (clippy, others): (Vec<_>, Vec<_>) = checks
        .into_iter()
        .partition(|check| *check == Check::Clippy);
    let (mut failed, mut of_clippy) = (Vec::new(), Vec::new());
    std::thread::scope(|scope| {
        scope.spawn(|| of_clippy = failures(project, &clippy));
        failed = failures(project, &others);
    });
    failed.extend(of_clippy);
    if failed.is_empty() {
        process::announce("all checks passed");
        return ExitCode::SUCCESS;
    }
    eprintln!(
        "failed checks: {}; run one alone with `cargo xtask check NAME`",
        failed.join(", ")
    );
    ExitCode::FAILURE
}

fn failures(project: &Project, checks: &[Check]) -> Vec<String> {
    let mut failed = Vec::new();
    for check in checks {
        process::announce(&format!("check {}", check.name()));
        if let Err(error) = check.run(project) {
            eprintln!("check {} failed: {error:#}", check.name());
            failed.push(check.name());
        }
    }
    failed
}
