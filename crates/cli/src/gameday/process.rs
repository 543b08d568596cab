//! Runs a program on the user's machine.

use std::ffi::OsString;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use tempfile::NamedTempFile;

use crate::connection::Connection;
use crate::progress::Progress;

const MAX_LINE_BYTES: u64 = 1000;

/// Gives a program the game day's context, even if the user has switched to another since.
pub(super) struct PinnedContext {
    _file: NamedTempFile,
    /// The value for `KUBECONFIG`, whose first file sets the current context.
    pub kubeconfig: OsString,
}

impl PinnedContext {
    pub async fn new(connection: &Connection) -> Result<Self> {
        let name = connection.context.clone().filter(|name| !name.is_empty());
        let name = name.or(connection.read().await?.current_context.clone());
        let (file, mut files) = (NamedTempFile::new()?, connection.files());
        serde_json::to_writer(&file, &serde_json::json!({ "current-context": name }))?;
        files.insert(0, file.path().to_owned());
        Ok(Self {
            _file: file,
            kubeconfig: std::env::join_paths(files)?,
        })
    }
}

/// Runs `command`, and shows its latest line. Unless it succeeds, it is killed with its children.
pub(super) async fn run(progress: &Progress, name: &str, command: &mut Command) -> Result<()> {
    // Unlike a pipe, a file also serves a process that is left in the background.
    let output = NamedTempFile::new()?;
    let file = || output.as_file().try_clone();
    command.stdin(Stdio::null()).stdout(file()?).stderr(file()?);
    // The terminal's Ctrl-C must not reach an undo.
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(command, 0);
    let child = command.spawn();
    let mut group = Group(child.with_context(|| format!("cannot start {name}"))?);
    let status = progress.until(async || {
        let line = last_line(&output)?;
        let status = group.0.try_wait()?;
        status.with_context(|| format!("{name} is running. {line}"))
    });
    let (status, line) = (status.await?, last_line(&output)?);
    ensure!(status.success(), "{name} failed ({status}): {line}");
    Ok(())
}

fn last_line(output: &NamedTempFile) -> Result<String> {
    let (mut file, mut tail) = (output.reopen()?, Vec::new());
    let start = file.metadata()?.len().saturating_sub(MAX_LINE_BYTES);
    file.seek(SeekFrom::Start(start))?;
    file.take(MAX_LINE_BYTES).read_to_end(&mut tail)?;
    let tail = String::from_utf8_lossy(&tail);
    let line = tail.trim().lines().last().unwrap_or_default();
    Ok(line.replace(char::is_control, " "))
}

struct Group(Child);

impl Drop for Group {
    /// A surviving child could inject its fault after the undo.
    fn drop(&mut self) {
        if !matches!(self.0.try_wait(), Ok(Some(status)) if status.success()) {
            if cfg!(unix) {
                let kill = format!("kill -s KILL -- -{}", self.0.id());
                let _ = Command::new("sh").args(["-c", &kill]).output();
            }
            let _ = self.0.kill().and_then(|()| self.0.wait());
        }
    }
}
