//! Builds the released operator and chart from git history, into the cache.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use guestcluster_infra::cache::{Cache, KeyBuilder};
use guestcluster_infra::progress::Progress;

/// The releases that users upgrade from.
pub(super) const FIRST: &str = "c488068";
pub(super) const SECOND: &str = "0ab9767";
pub(super) const THIRD: &str = "e36c536";
pub(super) const FOURTH: &str = "8f77208";
pub(super) const FIFTH: &str = "8df3e22";
pub(super) const SIXTH: &str = "6d4f2f69";
pub(super) const ALL: [&str; 6] = [FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH];
/// Name of the package, its binary and its chart.
const OPERATOR: &str = "guestcluster-operator";

/// Artifacts of the release.
pub struct Release {
    /// The operator's static binary.
    pub operator: PathBuf,
    /// The directory of its chart.
    pub chart: PathBuf,
}

/// Builds the release unless it is cached.
pub fn ensure(commit: &str, project: &Path, progress: &Progress) -> anyhow::Result<Release> {
    let key = KeyBuilder::default().input("commit", commit).key();
    let root = Cache::open()?.ensure("release", &key, progress, |root| {
        let step = progress.step(format!("build the operator of {commit}"));
        let archive = root.join("source.tar");
        run(Command::new("git")
            .current_dir(project)
            .args(["archive", commit, "--output"])
            .arg(&archive))
        .with_context(|| {
            format!("cannot read {commit}; in a shallow clone, run `git fetch --unshallow`")
        })?;
        // Fresh mtimes, so that cargo cannot mistake another release's artifacts for these.
        run(Command::new("tar")
            .current_dir(root)
            .args(["--touch", "-xf", "source.tar"]))?;
        fs::remove_file(archive)?;
        fs::copy(build(root)?, root.join(OPERATOR))?;
        step.done("");
        Ok(())
    })?;
    Ok(Release {
        operator: root.join(OPERATOR),
        chart: root.join("charts").join(OPERATOR),
    })
}

/// A static dev build in the suite's own target directory, so that releases share their dependencies.
fn build(source: &Path) -> anyhow::Result<PathBuf> {
    let suite = std::env::current_exe()?;
    let target = suite.ancestors().nth(2).context("no target directory")?;
    run(Command::new("cargo")
        .current_dir(source)
        .env("CARGO_TARGET_DIR", target)
        .env("CARGO_INCREMENTAL", "0")
        // With a wrapper, even one that does nothing, cargo keeps the release's crates apart from
        // the current ones of the same name and version.
        .env("RUSTC_WORKSPACE_WRAPPER", "env")
        .args([
            "rustc", "--quiet", "--locked", "-p", OPERATOR, "--bin", OPERATOR,
        ])
        .arg("--config=profile.dev.package.num-bigint-dig.opt-level=3")
        .arg("--config=profile.dev.package.guestcluster-planner.opt-level=0")
        .args(["--", "-Ctarget-feature=+crt-static", "-Cstrip=debuginfo"]))?;
    Ok(target.join("debug").join(OPERATOR))
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let status = command
        .status()
        .with_context(|| format!("cannot start {command:?}"))?;
    anyhow::ensure!(status.success(), "{command:?}: {status}");
    Ok(())
}
