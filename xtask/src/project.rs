//! Paths and commands relative to the checkout.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::process;

/// A checkout of the project.
pub struct Project {
    root: PathBuf,
}

impl Project {
    /// Returns the checkout that xtask was built from.
    pub fn current() -> Result<Self> {
        let root = Path::new(env!("GUESTCLUSTER_CHECKOUT"));
        let root = root
            .canonicalize()
            .with_context(|| format!("find the checkout at {}", root.display()))?;
        Ok(Self { root })
    }

    /// Returns the workspace root.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Resolves a path relative to the checkout.
    pub fn path(&self, relative: &str) -> PathBuf {
        self.root.join(relative)
    }

    /// Returns a command for the `cargo` that started xtask.
    pub fn cargo(&self) -> Command {
        self.command(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
    }

    /// Returns a command that runs in the checkout.
    pub fn command(&self, binary: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(binary);
        command.current_dir(&self.root);
        command
    }

    /// Returns cargo's target directory.
    pub fn target_dir(&self) -> Result<PathBuf> {
        #[derive(serde::Deserialize)]
        struct Metadata {
            target_directory: PathBuf,
        }
        let mut command = self.cargo();
        let metadata =
            process::output(command.args(["metadata", "--no-deps", "--format-version=1"]))?;
        let metadata: Metadata =
            serde_json::from_str(&metadata).context("read `cargo metadata`")?;
        Ok(metadata.target_directory)
    }

    /// Lists files ending in `suffix`, sorted, skipping `target` and hidden directories.
    pub fn files(&self, suffix: &str) -> Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        collect(&self.root, suffix, &mut found)?;
        found.sort();
        Ok(found)
    }

    /// Displays a path relative to the checkout.
    pub fn display_path<'a>(&self, path: &'a Path) -> std::path::Display<'a> {
        path.strip_prefix(&self.root).unwrap_or(path).display()
    }
}

fn collect(dir: &Path, suffix: &str, found: &mut Vec<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(dir).with_context(|| format!("read {}", dir.display()))? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if entry.file_type()?.is_dir() {
            if !name.starts_with('.') && name != "target" {
                collect(&entry.path(), suffix, found)?;
            }
        } else if name.ends_with(suffix) {
            found.push(entry.path());
        }
    }
    Ok(())
}
