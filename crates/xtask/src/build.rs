//! Programs of the workspace that other verbs start.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::process;
use crate::project::Project;

/// The runner and the helper of the local infrastructure. They lie beside this program, where the
/// library looks for them.
pub fn infra(project: &Project) -> Result<()> {
    binaries(
        project,
        &["guestcluster-infra", "guestcluster-machine-init"],
    )
}

/// The end-to-end suite.
pub fn e2e(project: &Project) -> Result<PathBuf> {
    suite(project, "guestcluster-e2e")
}

/// The crash tables.
pub fn crash(project: &Project) -> Result<PathBuf> {
    suite(project, "guestcluster-crash")
}

/// The benchmarks.
pub fn bench(project: &Project) -> Result<PathBuf> {
    suite(project, "guestcluster-bench")
}

/// The operator for tests: a dev build, which takes a fraction of the time of a release build. It
/// is linked statically because its Pods have no shared libraries.
pub fn dev_operator(project: &Project) -> Result<PathBuf> {
    const NAME: &str = "guestcluster-operator";
    process::say("build the operator (static dev build)");
    let mut command = project.cargo();
    command.args([
        "rustc", "--quiet", "--locked", "-p", NAME, "--bin", NAME, "--",
    ]);
    process::run(command.args(["-Ctarget-feature=+crt-static", "-Cstrip=debuginfo"]))?;
    // The next `cargo test` overwrites cargo's file with a dynamically linked one. The copy is
    // renamed into place because Pods may be running the previous one.
    let built = project.target_folder()?.join("debug").join(NAME);
    let [partial, copy] = ["partial", "static"].map(|suffix| built.with_extension(suffix));
    std::fs::copy(&built, &partial)?;
    std::fs::rename(&partial, &copy)?;
    Ok(copy)
}

fn suite(project: &Project, program: &str) -> Result<PathBuf> {
    infra(project)?;
    // The plugin for kubectl lies beside the suite, which runs it.
    binaries(project, &[program, "kubectl-guestcluster"])?;
    Ok(project.target_folder()?.join("debug").join(program))
}

/// They are chosen out of the whole workspace, as `cargo test` does it: for one package alone cargo would
/// choose other features, and compile most dependencies once more.
fn binaries(project: &Project, names: &[&str]) -> Result<()> {
    process::say(&format!("build {}", names.join(", ")));
    let mut command = project.cargo();
    command.args(["build", "--quiet", "--locked", "--workspace"]);
    // An example turns on the features of dev-dependencies, so the libraries are shared with the tests.
    command.arg("--examples");
    for name in names {
        command.args(["--bin", name]);
    }
    process::run(&mut command).with_context(|| format!("build {}", names.join(", ")))
}
