//! Builds the workspace binaries that subcommands run.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::process;
use crate::project::Project;

/// Shares the libraries with `cargo test`.
const AS_TESTS: &str = "--profile=test";

/// Builds the local infrastructure's runner and machine init, which must be next to this
/// executable.
pub fn infra(project: &Project) -> Result<()> {
    binaries(
        project,
        &["guestcluster-infra", "guestcluster-machine-init"],
    )
}

/// Like [`infra`], but reuses the library that `cargo xtask` just compiled.
pub fn infra_only(project: &Project) -> Result<()> {
    let packages = ["-p", "guestcluster-infra", "-p", "guestcluster-xtask"];
    process::run(
        project
            .cargo()
            .args(["build", "--locked", "--bins"])
            .args(packages),
    )
}

/// Builds the e2e runner.
pub fn e2e(project: &Project) -> Result<PathBuf> {
    suite(project, "guestcluster-e2e")
}

/// Builds the crash test runner.
pub fn crash(project: &Project) -> Result<PathBuf> {
    suite(project, "guestcluster-crash")
}

/// Builds the benchmark runner.
pub fn bench(project: &Project) -> Result<PathBuf> {
    suite(project, "guestcluster-bench")
}

/// Builds the operator for tests, which compiles much faster than a release.
pub fn dev_operator(project: &Project) -> Result<PathBuf> {
    // `cargo rustc --profile=test` would build a test, so the dev profile gets the same settings.
    let manifest = std::fs::read_to_string(project.path("Cargo.toml"))?;
    let (_, table) = manifest
        .split_once("[profile.test.package]\n")
        .context("Cargo.toml has no test profile")?;
    let settings = table.lines().take_while(|line| !line.is_empty());
    operator(
        project,
        settings
            .map(|line| format!("--config=profile.dev.package.{line}"))
            .collect(),
    )
}

/// Builds the operator without any optimisation of the planner, which one guest does not need.
pub fn demo_operator(project: &Project) -> Result<PathBuf> {
    operator(project, Vec::new())
}

/// Links statically, because the operator's Pods have no shared libraries.
fn operator(project: &Project, flags: Vec<String>) -> Result<PathBuf> {
    const NAME: &str = "guestcluster-operator";
    process::announce("build the operator (static dev build)");
    let mut command = project.cargo();
    command
        .args(["rustc", "--locked", "-p", NAME, "--bin", NAME])
        .args(flags);
    // The tests have this feature, so the libraries are shared with them.
    command.args(["--features=tokio/test-util", "--"]);
    process::run(command.args(["-Ctarget-feature=+crt-static", "-Cstrip=debuginfo"]))?;
    // The next `cargo test` overwrites cargo's file with a dynamically linked one. The copy is
    // renamed into place because Pods may be running the previous one.
    let built = project.target_dir()?.join("debug").join(NAME);
    let [partial, copy] = ["partial", "static"].map(|suffix| built.with_extension(suffix));
    std::fs::copy(&built, &partial)?;
    std::fs::rename(&partial, &copy)?;
    Ok(copy)
}

fn suite(project: &Project, binary: &str) -> Result<PathBuf> {
    infra(project)?;
    // The suite expects the kubectl plugin in its own directory.
    binaries(project, &[binary, "kubectl-guestcluster"])?;
    Ok(project.target_dir()?.join("debug").join(binary))
}

/// Builds with `--workspace` so that features match `cargo test` and dependencies are not
/// recompiled.
fn binaries(project: &Project, names: &[&str]) -> Result<()> {
    process::announce(&format!("build {}", names.join(", ")));
    let mut command = project.cargo();
    command.args(["build", "--locked", "--workspace", AS_TESTS]);
    for name in names {
        command.args(["--bin", name]);
    }
    process::run(&mut command).with_context(|| format!("build {}", names.join(", ")))
}
