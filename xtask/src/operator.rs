//! Static release builds of the operator and the kubectl plugin.

use std::path::PathBuf;

use anyhow::Result;
use guestcluster_infra::static_binary;

use crate::process;
use crate::project::Project;

const PACKAGE: &str = "guestcluster-operator";

/// An explicit target keeps RUSTFLAGS away from build scripts and proc macros, which cannot be
/// static.
const TARGET: &str = "x86_64-unknown-linux-gnu";

/// Builds the operator as a static release binary.
pub fn build(project: &Project) -> Result<PathBuf> {
    build_static(project, PACKAGE, PACKAGE)
}

/// Builds `package` optimised and statically linked, and returns its binary `name`.
pub fn build_static(project: &Project, package: &str, name: &str) -> Result<PathBuf> {
    process::announce(&format!("build {name} as one static binary"));
    let mut command = project.cargo();
    command.args([
        "build",
        "--release",
        "--locked",
        "--package",
        package,
        "--target",
        TARGET,
    ]);
    command.env("RUSTFLAGS", "-C target-feature=+crt-static");
    process::run(&mut command)?;
    let binary = project
        .target_dir()?
        .join(TARGET)
        .join("release")
        .join(name);
    static_binary::check(&binary)
}
