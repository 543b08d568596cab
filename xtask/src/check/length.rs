//! Enforces the line limit for source files.

use std::fs;

use anyhow::{Context, Result, bail};

use crate::project::Project;

/// Above this many lines a file should be split.
const SOFT_LIMIT: usize = 400;
/// Above this many lines a file must be split.
const HARD_LIMIT: usize = 600;

/// Fails on Rust files over [`HARD_LIMIT`] lines and warns about those over [`SOFT_LIMIT`].
pub fn check(project: &Project) -> Result<()> {
    let mut too_long = Vec::new();
    for file in project.files(".rs")? {
        let text = fs::read_to_string(&file).with_context(|| format!("read {}", file.display()))?;
        let lines = text.lines().count();
        let name = project.display_path(&file);
        if lines > HARD_LIMIT {
            too_long.push(format!("{name} ({lines})"));
        } else if lines > SOFT_LIMIT {
            eprintln!("warning: {name} has {lines} lines; aim for at most {SOFT_LIMIT}");
        }
    }
    if !too_long.is_empty() {
        bail!(
            "split these files, which exceed {HARD_LIMIT} lines: {}",
            too_long.join(", ")
        );
    }
    Ok(())
}
