//! Helpers for running subprocesses.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::tally::Tally;

/// How long to wait for the end of stderr, which a leaked process may hold open.
const STDERR_GRACE: Duration = Duration::from_secs(2);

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

/// Copies each line of `from` to `to` and the log, and passes it to `line`.
fn echo(
    from: impl Read,
    mut to: impl Write,
    log: Option<&File>,
    mut line: impl FnMut(&str),
) -> io::Result<()> {
    for read in BufReader::new(from).split(b'\n') {
        let mut read = read?;
        line(&String::from_utf8_lossy(&read));
        read.push(b'\n');
        if let Some(mut log) = log {
            log.write_all(&read)?;
        }
        to.write_all(&read)?;
    }
    Ok(())
}

/// Runs a command, echoing its output and passing each line of stdout to `line`. Returns whether it
/// succeeded.
fn follow(command: &mut Command, log: Option<&File>, line: impl FnMut(&str)) -> io::Result<bool> {
    if let Some(mut log) = log {
        // Includes the variables, and so the seed.
        writeln!(log, "{command:?}")?;
        command.stderr(Stdio::piped());
    }
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let (copied, end_of_stderr) = mpsc::channel();
    let (stderr, copy) = (child.stderr.take(), log.map(File::try_clone).transpose()?);
    std::thread::spawn(move || {
        copied.send(stderr.map_or(Ok(()), |from| {
            echo(from, io::stderr(), copy.as_ref(), |_| {})
        }))
    });
    if let Some(stdout) = child.stdout.take() {
        echo(stdout, io::stdout(), log, line)?;
    }
    let status = child.wait()?;
    end_of_stderr.recv_timeout(STDERR_GRACE).unwrap_or(Ok(()))?;
    Ok(status.success())
}

/// Runs a test command, echoing and logging its output and counting the results.
pub fn follow_tests(command: &mut Command, log: Option<&File>) -> Result<Tally> {
    let mut tally = Tally::default();
    let succeeded = follow(command, log, |line| tally.read(line))
        .with_context(|| format!("run `{}`", command_line(command)))?;
    // A compile error or crash reports no failed test, but must still count as a failure.
    if !succeeded && tally.failed == 0 {
        tally += Tally::failure(format!("`{}`", command_line(command)));
    }
    Ok(tally)
}
