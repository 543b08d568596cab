//! Process supervisor for the runner.
//!
//! Exited processes restart with exponential backoff, like static Pods. Faults can keep a process
//! stopped.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context;
use serde::{Deserialize, Serialize};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::Instant;

const INITIAL_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(60);

/// A process to supervise.
#[derive(Debug, Clone)]
pub struct ProcessSpec {
    /// Name in the `status` output and of the log file.
    pub name: &'static str,
    /// The executable.
    pub executable: PathBuf,
    /// Command-line arguments.
    pub arguments: Vec<String>,
    /// File for stdout and stderr.
    pub log: PathBuf,
}

/// A process in the `status` output.
#[derive(Debug, Clone, Serialize, Deserialize, PartialEq, Eq)]
pub struct ProcessRow {
    /// Process name.
    pub name: String,
    /// PID in the runner's namespace, while running.
    pub pid: Option<u32>,
    /// Restart count.
    pub restarts: u32,
    /// Stopped by a fault.
    pub held: bool,
    /// Log file.
    pub log: PathBuf,
}

struct Entry {
    held: watch::Sender<bool>,
    row: ProcessRow,
}

/// Supervises the infrastructure's processes, which are killed when the last clone is dropped.
#[derive(Clone, Default)]
pub struct Supervisor {
    entries: Arc<Mutex<BTreeMap<&'static str, Entry>>>,
}

impl Supervisor {
    /// Starts and supervises a process. Fails if the first spawn fails.
    pub fn start(&self, spec: ProcessSpec) -> anyhow::Result<()> {
        let (held, held_rx) = watch::channel(false);
        let child = spawn(&spec)?;
        let row = ProcessRow {
            name: spec.name.to_owned(),
            pid: child.id(),
            restarts: 0,
            held: false,
            log: spec.log.clone(),
        };
        self.lock().insert(spec.name, Entry { held, row });
        tokio::spawn(self.clone().supervise(spec, child, held_rx));
        Ok(())
    }

    /// Kills process `name` and keeps it stopped until [`Supervisor::release`].
    pub fn hold(&self, name: &str) -> anyhow::Result<()> {
        self.set_held(name, true)
    }

    /// Lets process `name` restart.
    pub fn release(&self, name: &str) -> anyhow::Result<()> {
        self.set_held(name, false)
    }

    /// Lists all processes by name.
    pub fn rows(&self) -> Vec<ProcessRow> {
        self.lock()
            .values()
            .map(|entry| entry.row.clone())
            .collect()
    }

    fn set_held(&self, name: &str, held: bool) -> anyhow::Result<()> {
        let mut entries = self.lock();
        let entry = entries
            .get_mut(name)
            .with_context(|| format!("unknown process {name}"))?;
        entry.row.held = held;
        entry.held.send_replace(held);
        Ok(())
    }

    async fn supervise(self, spec: ProcessSpec, first: Child, mut held_rx: watch::Receiver<bool>) {
        let mut child = Some(first);
        let mut backoff = INITIAL_BACKOFF;
        let mut started = Instant::now();
        loop {
            if let Some(running) = &mut child {
                tokio::select! {
                    status = running.wait() => {
                        tracing::warn!(process = spec.name, status = describe(&status), "process exited");
                    }
                    () = wait_for_held(&mut held_rx, true) => kill(running).await,
                }
                self.update(spec.name, |row| row.pid = None);
                child = None;
            }
            if started.elapsed() > BACKOFF_RESET_AFTER {
                backoff = INITIAL_BACKOFF;
            }
            let was_held = *held_rx.borrow();
            wait_for_held(&mut held_rx, false).await;
            if !was_held {
                tokio::time::sleep(backoff).await;
                backoff = (backoff * 2).min(MAX_BACKOFF);
                if *held_rx.borrow() {
                    continue;
                }
            }
            started = Instant::now();
            match spawn(&spec) {
                Ok(new) => {
                    self.update(spec.name, |row| {
                        row.pid = new.id();
                        row.restarts += 1;
                    });
                    child = Some(new);
                }
                Err(error) => tracing::warn!(process = spec.name, %error, "restart failed"),
            }
        }
    }

    fn update(&self, name: &str, change: impl FnOnce(&mut ProcessRow)) {
        if let Some(entry) = self.lock().get_mut(name) {
            change(&mut entry.row);
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<&'static str, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The channel cannot close, because the supervisor owns the sender.
async fn wait_for_held(held_rx: &mut watch::Receiver<bool>, held: bool) {
    drop(held_rx.wait_for(|value| *value == held).await);
}

fn describe(status: &std::io::Result<ExitStatus>) -> String {
    match status {
        Ok(status) => status.to_string(),
        Err(error) => error.to_string(),
    }
}

async fn kill(child: &mut Child) {
    if let Err(error) = child.kill().await {
        tracing::warn!(%error, "failed to kill process");
    }
}

fn spawn(spec: &ProcessSpec) -> anyhow::Result<Child> {
    let log = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(&spec.log)
        .with_context(|| format!("cannot open {}", spec.log.display()))?;
    Command::new(&spec.executable)
        .args(&spec.arguments)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot start {}", spec.executable.display()))
}

/// Runs a command and returns its stdout. Errors include its stderr.
pub async fn run(command: &mut Command) -> anyhow::Result<String> {
    let command_line = format!("{:?}", command.as_std());
    let output = command
        .kill_on_drop(true)
        .output()
        .await
        .with_context(|| format!("cannot start {command_line}"))?;
    anyhow::ensure!(
        output.status.success(),
        "{command_line}: {}: {}",
        output.status,
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::{ProcessSpec, Supervisor};
    use std::time::Duration;

    fn sleeper(dir: &std::path::Path) -> ProcessSpec {
        ProcessSpec {
            name: "sleeper",
            executable: "/bin/sleep".into(),
            arguments: vec!["1000".into()],
            log: dir.join("sleeper.log"),
        }
    }

    async fn wait_for_pid(supervisor: &Supervisor, condition: impl Fn(Option<u32>) -> bool) {
        for _ in 0..6_000 {
            if condition(supervisor.rows()[0].pid) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("timed out waiting for the process: {:?}", supervisor.rows());
    }

    #[tokio::test]
    async fn held_process_stays_stopped_until_released() {
        let dir = std::env::temp_dir().join(format!("supervisor-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let supervisor = Supervisor::default();
        supervisor.start(sleeper(&dir)).unwrap();
        let first = supervisor.rows()[0].pid;
        supervisor.hold("sleeper").unwrap();
        wait_for_pid(&supervisor, |pid| pid.is_none()).await;
        supervisor.release("sleeper").unwrap();
        wait_for_pid(&supervisor, |pid| pid.is_some() && pid != first).await;
        supervisor.hold("sleeper").unwrap();
        wait_for_pid(&supervisor, |pid| pid.is_none()).await;
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
