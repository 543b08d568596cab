//! Checks dependency licences, sources and duplicate versions with cargo-deny.

use std::path::PathBuf;

use anyhow::Result;
use guestcluster_infra::cache::{Cache, KeyBuilder};
use guestcluster_infra::progress::Progress;

use crate::process;
use crate::project::Project;

/// The release of cargo-deny that `deny.toml` is written for.
const VERSION: &str = "0.20.2";

/// Enforces `deny.toml`. Skips advisories, whose database is not available from the crate registry.
pub fn check(project: &Project) -> Result<()> {
    let binary = ensure_cargo_deny(project)?;
    let mut command = std::process::Command::new(binary);
    command.current_dir(project.root());
    command.args([
        "--locked",
        "check",
        "--hide-inclusion-graph",
        "bans",
        "licenses",
        "sources",
    ]);
    process::run(&mut command)
}

/// Installs cargo-deny into the cache on first use.
fn ensure_cargo_deny(project: &Project) -> Result<PathBuf> {
    let key = KeyBuilder::default().input("version", VERSION).key();
    let progress = Progress::detect();
    let dir = Cache::open()?.ensure("cargo-deny", &key, &progress, |dir| {
        let step = progress.step(format!("install cargo-deny {VERSION}"));
        let mut command = project.cargo();
        // Without a target directory, cargo removes its intermediate files.
        command.env_remove("CARGO_TARGET_DIR");
        command.args([
            "install",
            "cargo-deny",
            "--quiet",
            // Optimising takes minutes and saves seconds.
            "--debug",
            "--config=profile.dev.debug=false",
            "--locked",
            "--version",
            VERSION,
            "--root",
        ]);
        process::quiet(command.arg(dir))?;
        step.done("");
        Ok(())
    })?;
    Ok(dir.join("bin/cargo-deny"))
}
