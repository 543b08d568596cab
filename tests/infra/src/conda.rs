//! Installs single binaries from conda-forge.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::build_command::{child_command, run};
use crate::cache::{Cache, KeyBuilder};
use crate::progress::Progress;

/// Returns the cached `binary` of `package` (`NAME=VERSION`), installing it with micromamba.
pub fn binary(package: &str, binary: &str, progress: &Progress) -> Result<PathBuf> {
    Ok(binaries(binary, package, &[binary], progress)?.join(binary))
}

/// Returns a directory, cached as `kind`, with some binaries of the space-separated packages.
pub(crate) fn binaries(
    kind: &str,
    package: &str,
    names: &[&str],
    progress: &Progress,
) -> Result<PathBuf> {
    let key = KeyBuilder::default().input("package", package).key();
    Cache::open()?.ensure(kind, &key, progress, |dir| install(package, names, dir))
}

/// Returns whether packages can be installed.
pub(crate) fn is_available() -> bool {
    guestcluster_preflight::find_binary("micromamba").is_some()
}

/// Puts some binaries of the space-separated packages into `dir`.
pub(crate) fn install(package: &str, names: &[&str], dir: &Path) -> Result<()> {
    let scratch = dir.join("scratch");
    let mut install = child_command("micromamba");
    install.env("CONDA_PKGS_DIRS", scratch.join("packages"));
    install
        .args(["create", "--yes", "--no-deps", "--channel=conda-forge"])
        .args(package.split(' '));
    run(install.arg("--prefix").arg(scratch.join("env")))
        .with_context(|| format!("cannot install {package}: is micromamba in PATH?"))?;
    for binary in names {
        std::fs::copy(scratch.join("env/bin").join(binary), dir.join(binary))?;
    }
    Ok(std::fs::remove_dir_all(scratch)?)
}
