//! Simulates a slow disk by delaying etcd's fsync and fdatasync calls with strace.
//!
//! cgroup I/O limits apply per device and would slow every user of the filesystem, and etcd is
//! statically linked, which rules out `LD_PRELOAD`. Tracing adds a few microseconds to etcd's other
//! system calls.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::process::{Child, Command};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::cgroup::Cgroup;

const ETCD: &str = "etcd";
const ATTACH_TIMEOUT: Duration = Duration::from_secs(5);
/// How often to check for a restarted etcd.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Guard that slows a machine's etcd, across etcd restarts, until dropped.
#[derive(Debug)]
pub struct SlowDisk {
    delay: Duration,
    /// Dropping this stops the task.
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl SlowDisk {
    /// Starts delaying the etcd in `cgroup`. Fails if etcd is not running or strace cannot attach.
    pub(super) async fn start(cgroup: Cgroup, delay: Duration) -> Result<Self> {
        let mut traced = HashMap::new();
        sync_tracers(&cgroup, delay, &mut traced)?;
        ensure!(!traced.is_empty(), "no etcd is running in the machine");
        for pid in traced.keys() {
            tokio::time::timeout(ATTACH_TIMEOUT, attached(*pid))
                .await
                .context("strace did not attach to etcd; check that ptrace is permitted")?;
        }
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            while tokio::time::timeout(POLL_INTERVAL, &mut stopped)
                .await
                .is_err()
            {
                if let Err(error) = sync_tracers(&cgroup, delay, &mut traced) {
                    tracing::warn!("slow disk: {error:#}");
                }
            }
            for tracer in traced.values_mut() {
                // The kernel resumes the tracee when its tracer dies.
                let _ = tracer.kill().await;
            }
        });
        Ok(Self { delay, stop, task })
    }

    /// Removes the delay and waits for all tracers to exit.
    pub async fn stop(self) {
        drop(self.stop);
        let _ = self.task.await;
    }

    /// Returns the delay per call.
    pub fn delay(&self) -> Duration {
        self.delay
    }
}

/// Waits until the process is traced or has exited.
async fn attached(pid: i32) {
    let is_traced = |status: &str| {
        let tracer = status
            .lines()
            .find_map(|line| line.strip_prefix("TracerPid:"));
        tracer.is_none_or(|tracer| tracer.trim() != "0")
    };
    let status = format!("/proc/{pid}/status");
    while !is_traced(&std::fs::read_to_string(&status).unwrap_or_default()) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Attaches to new etcd processes and drops exited ones.
fn sync_tracers(cgroup: &Cgroup, delay: Duration, traced: &mut HashMap<i32, Child>) -> Result<()> {
    // A tracer exits with its tracee.
    traced.retain(|_, tracer| matches!(tracer.try_wait(), Ok(None)));
    for pid in cgroup.processes_named(ETCD) {
        if let Entry::Vacant(untraced) = traced.entry(pid) {
            untraced.insert(trace(pid, delay)?);
        }
    }
    Ok(())
}

fn trace(pid: i32, delay: Duration) -> Result<Child> {
    let mut strace = Command::new("strace");
    strace.args(["-f", "-qq", "-o", "/dev/null"]);
    strace.args(arguments(pid, delay));
    strace
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .context("cannot start strace")
}

fn arguments(pid: i32, delay: Duration) -> [String; 3] {
    [
        "--trace=fsync,fdatasync".to_owned(),
        // In microseconds.
        format!("--inject=fsync,fdatasync:delay_enter={}", delay.as_micros()),
        format!("--attach={pid}"),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_only_syncs() {
        assert_eq!(
            arguments(7, Duration::from_millis(500)),
            [
                "--trace=fsync,fdatasync",
                "--inject=fsync,fdatasync:delay_enter=500000",
                "--attach=7",
            ]
        );
    }
}
