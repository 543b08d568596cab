//! Helpers for running subprocesses.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

use crate::tally::Tally;

/// Prints a heading to stderr, keeping stdout for results.
pub fn announce(message: &str) {
    eprintln!("==> {message}");
}

/// Formats a command for error messages.
pub fn command_line(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words
        .map(|word| word.to_string_lossy().into_owned())
        .collect::<Vec<_>>()
        .join(" ")
}

/// Runs a command with inherited output and fails if it does.
pub fn run(command: &mut Command) -> Result<()> {
    let status = command
        .status()
        .with_context(|| format!("start `{}`", command_line(command)))?;
    if !status.success() {
        bail!("`{}` failed: {status}", command_line(command));
    }
    Ok(())
}

/// Runs a command and shows its output only on failure.
pub fn quiet(command: &mut Command) -> Result<()> {
    let output = command
        .output()
        .with_context(|| format!("start `{}`", command_line(command)))?;
    if !output.status.success() {
        let (out, err) = (
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr),
        );
        bail!(
            "`{}` failed: {}\n{out}{err}",
            command_line(command),
            output.status
        );
    }
    Ok(())
}

/// Runs a command and returns its stdout.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("start `{}`", command_line(command)))?;
    if !output.status.success() {
        bail!("`{}` failed: {}", command_line(command), output.status);
    }
    String::from_utf8(output.stdout)
        .with_context(|| format!("decode the output of `{}`", command_line(command)))
}

/// Runs a command, echoing its stdout and passing each line to `line`. Returns whether it
/// succeeded.
pub fn follow(command: &mut Command, mut line: impl FnMut(&str)) -> Result<bool> {
    let description = command_line(command);
    let mut child = command
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| format!("start `{description}`"))?;
    if let Some(stdout) = child.stdout.take() {
        for read in BufReader::new(stdout).split(b'\n') {
            let read = read.with_context(|| format!("read the output of `{description}`"))?;
            let text = String::from_utf8_lossy(&read);
            writeln!(std::io::stdout(), "{text}")?;
            line(&text);
        }
    }
    Ok(child
        .wait()
        .with_context(|| format!("wait for `{description}`"))?
        .success())
}

/// Runs a test command, echoing its output and counting the results.
pub fn follow_tests(command: &mut Command) -> Result<Tally> {
    let mut tally = Tally::default();
    let succeeded = follow(command, |line| tally.read(line))?;
    // A compile error or crash reports no failed test, but must still count as a failure.
    if !succeeded && tally.failed == 0 {
        tally += Tally::failure(format!("`{}`", command_line(command)));
    }
    Ok(tally)
}
