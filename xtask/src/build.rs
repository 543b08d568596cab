//! Builds the workspace binaries that subcommands run.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::process;
use crate::project::Project;

/// Builds the local infrastructure's runner and machine init, which must be next to this
/// executable.
pub fn infra(project: &Project) -> Result<()> {
    binaries(
        project,
        &["guestcluster-infra", "guestcluster-machine-init"],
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

/// Builds the operator for the demo and the tests, which compiles much faster than a release. It is
/// linked statically, because its Pods have no shared libraries.
pub fn dev_operator(project: &Project) -> Result<PathBuf> {
    const NAME: &str = "guestcluster-operator";
    process::announce("build the operator (static dev build)");
    // The demo's other builds go first.
    let mut command = project.command("nice");
    command.arg(project.cargo().get_program());
    command.args(["rustc", "--locked", "-p", NAME, "--bin", NAME]);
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
    command.args(["build", "--locked", "--workspace"]);
    for name in names {
        command.args(["--bin", name]);
    }
    process::run(&mut command).with_context(|| format!("build {}", names.join(", ")))
}
