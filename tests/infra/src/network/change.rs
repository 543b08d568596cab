//! Temporary changes to the router.

use std::process::Command;

use anyhow::Result;

use crate::build_command::run;
use crate::up::Infra;

/// A change that is undone when this value is dropped.
#[must_use]
pub struct RouterChange(Command);

impl RouterChange {
    /// Runs a shell script in the router's network namespace.
    pub fn apply(infra: &Infra, script: &str, undo: &str) -> Result<Self> {
        let mut change = Self(infra.command("sh"));
        change.0.args(["-c", undo]);
        run(infra.command("sh").args(["-ec", script]))?;
        Ok(change)
    }
}

impl Drop for RouterChange {
    fn drop(&mut self) {
        // The infrastructure may be gone.
        let _ = run(&mut self.0);
    }
}
