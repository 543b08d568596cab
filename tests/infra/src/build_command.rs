//! Subprocess helpers for builds.
//!
//! Children are killed with the thread that waits for them, so an interrupted build leaks no
//! processes. [`Sandbox`] commands run in their own mount and PID namespaces and leak no mounts
//! either.

use std::ffi::OsStr;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

/// Number of trailing output lines included in an error.
const ERROR_TAIL_LINES: usize = 30;

/// Builds a command that is killed when the calling thread exits.
pub(crate) fn child_command(program: impl AsRef<OsStr>) -> Command {
    // The parent-death signal survives exec. Setting it directly would need unsafe code.
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    command
}

/// Builds a command for the infrastructure's network, from which no proxy is reachable. Builds and
/// downloads run outside it.
pub(crate) fn without_proxy(program: &str) -> Command {
    let mut command = Command::new(program);
    for name in ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"] {
        command.env_remove(name).env_remove(name.to_lowercase());
    }
    command
}

/// Root filesystem of a sandboxed command.
pub(crate) enum Sandbox<'a> {
    /// The host's root.
    Host,
    /// A chroot into this directory.
    Root(&'a Path),
}

impl Sandbox<'_> {
    /// Builds a command whose mounts and children are removed when it exits.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = child_command("unshare");
        command.args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        if let Self::Root(root) = self {
            command.arg("--root").arg(root);
        }
        command.arg("--").arg(program);
        command
    }
}

/// Runs the command to completion and returns its stdout.
pub(crate) fn run(command: &mut Command) -> Result<String> {
    let command_line = format!("{command:?}");
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("start {command_line}"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    if output.status.success() {
        return Ok(text.into_owned());
    }
    let combined = format!("{text}{}", String::from_utf8_lossy(&output.stderr));
    bail!(
        "{command_line}: {}\n{}",
        output.status,
        last_lines(&combined, ERROR_TAIL_LINES)
    )
}

fn last_lines(text: &str, count: usize) -> String {
    let lines: Vec<&str> = text.trim_end().lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_includes_output_tail() {
        assert_eq!(last_lines("a\nb\nc\n", 2), "b\nc");
        assert_eq!(last_lines("a", 2), "a");
        let error =
            run(child_command("sh").args(["-c", "echo gone wrong >&2; exit 3"])).unwrap_err();
        assert!(error.to_string().contains("gone wrong"), "{error}");
    }

    #[test]
    fn returns_stdout_on_success() {
        assert_eq!(run(child_command("echo").arg("hello")).unwrap(), "hello\n");
    }
}
