//! Starts, probes, restarts and stops one container process.

use std::fs::{File, Permissions};
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use k8s_openapi::api::core::v1::Container;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::container::{ContainerConfig, Mount};
use super::images::Images;
use super::now;
use super::pod_status::{ContainerView, RunState};
use super::probe::ProbeConfig;
use super::prober::{self, ProbeKind, ProbeUpdate};
use super::restarts::{Backoff, RestartPolicy};

/// Resolves to the running binary even after a rebuild has replaced the file.
const CURRENT_EXE: &str = "/proc/self/exe";
/// Added to the signal number to form an exit code, as shells do.
const SIGNAL_EXIT_BASE: i32 = 128;
/// Exit code of a container that failed to start.
const START_ERROR_CODE: i32 = 128;

/// A container to run.
pub struct ContainerJob {
    /// Index in the Pod's container list.
    pub index: usize,
    /// The container spec.
    pub spec: Container,
    /// Runtime configuration.
    pub config: ContainerConfig,
    /// The Pod's directory.
    pub dir: PathBuf,
    /// The Pod's IP.
    pub address: Ipv4Addr,
    /// Restart count from before this kubelet started.
    pub restarts: i32,
    /// Restart policy.
    pub policy: RestartPolicy,
    /// Termination grace period.
    pub grace: Duration,
    /// The images that hosts can pull.
    pub images: watch::Receiver<Images>,
}

/// Sends container status updates to the Pod worker.
pub type StatusSender = mpsc::UnboundedSender<(usize, ContainerView)>;

struct Exit {
    code: i32,
    /// Stopped by the Pod worker, so it must not restart.
    stopped: bool,
}

impl ContainerJob {
    /// Runs and restarts the container according to its policy, or until `stop` is set.
    pub async fn run(self, reports: StatusSender, mut stop: watch::Receiver<bool>) {
        let mut view = ContainerView::waiting("ContainerCreating", "");
        view.restarts = self.restarts;
        let mut backoff = Backoff::default();
        loop {
            let start_time = Instant::now();
            let started = now();
            let exit = match self.start() {
                Ok(child) => self.monitor(child, &mut view, &reports, &mut stop).await,
                Err(error) => {
                    tracing::warn!(
                        container = self.spec.name,
                        "failed to start container: {error:#}"
                    );
                    Exit {
                        code: START_ERROR_CODE,
                        stopped: false,
                    }
                }
            };
            let terminated = RunState::Terminated {
                code: exit.code,
                started,
                finished: now(),
            };
            view.ready = false;
            view.started = false;
            if exit.stopped || !self.policy.should_restart(exit.code) {
                view.state = terminated;
                view.message = self.termination_message(exit.code);
                self.report(&view, &reports);
                return;
            }
            let delay = backoff.delay(start_time.elapsed());
            view.last = Some(terminated);
            view.restarts += 1;
            if !delay.is_zero() {
                let message = format!("back-off {delay:?} restarting failed container");
                view.state = RunState::Waiting("CrashLoopBackOff", message);
                self.report(&view, &reports);
            }
            tokio::select! {
                () = tokio::time::sleep(delay) => {}
                () = stop_requested(&mut stop) => return,
            }
        }
    }

    /// Probes the container until it exits or is stopped.
    async fn monitor(
        &self,
        mut child: Child,
        view: &mut ContainerView,
        reports: &StatusSender,
        stop: &mut watch::Receiver<bool>,
    ) -> Exit {
        let (results_tx, mut results_rx) = mpsc::unbounded_channel();
        let mut probes = JoinSet::new();
        view.state = RunState::Running(now());
        view.started = self.spec.startup_probe.is_none();
        view.ready = view.started && self.spec.readiness_probe.is_none();
        if view.started {
            self.probe(
                &[ProbeKind::Readiness, ProbeKind::Liveness],
                &mut probes,
                &results_tx,
            );
        } else {
            self.probe(&[ProbeKind::Startup], &mut probes, &results_tx);
        }
        self.report(view, reports);
        loop {
            tokio::select! {
                status = child.wait() => return Exit { code: exit_code(status.ok()), stopped: false },
                () = stop_requested(stop) => {
                    return Exit { code: self.terminate(&mut child).await, stopped: true };
                }
                Some(result) = results_rx.recv() => match (result.kind, result.passing) {
                    (ProbeKind::Readiness, passing) => view.ready = passing,
                    (ProbeKind::Startup, true) => {
                        view.started = true;
                        view.ready = self.spec.readiness_probe.is_none();
                        let rest = [ProbeKind::Readiness, ProbeKind::Liveness];
                        self.probe(&rest, &mut probes, &results_tx);
                    }
                    (ProbeKind::Liveness, true) => continue,
                    (ProbeKind::Startup | ProbeKind::Liveness, false) => {
                        tracing::info!(container = self.spec.name, kind = ?result.kind, "probe failed");
                        return Exit { code: self.terminate(&mut child).await, stopped: false };
                    }
                }
            }
            self.report(view, reports);
        }
    }

    fn start(&self) -> anyhow::Result<Child> {
        let reference = self.spec.image.clone().unwrap_or_default();
        let image = self.images.borrow().find(&reference).cloned();
        let image = image.with_context(|| format!("no image {reference}"))?;
        let destination = self
            .config
            .root
            .join(image.entry_point.trim_start_matches('/'));
        std::fs::create_dir_all(destination.with_file_name(""))?;
        for name in image.siblings {
            let sibling = image.binary.with_file_name(name);
            if sibling.exists() {
                std::fs::copy(sibling, destination.with_file_name(name))?;
            }
        }
        // Copy the binary, because the original may be rebuilt while the container runs.
        std::fs::copy(&image.binary, &destination)
            .with_context(|| format!("copy {}", image.binary.display()))?;
        let mut config = self.config.clone();
        if let Some(target) = &self.spec.termination_message_path {
            let source = self.termination_file();
            File::create(&source)?.set_permissions(Permissions::from_mode(0o666))?;
            config.mounts.push(Mount {
                source,
                target: target.into(),
                read_only: false,
            });
        }
        let file = self.dir.join(format!("{}.json", self.spec.name));
        std::fs::write(&file, serde_json::to_vec(&config)?)?;
        let log = log_file(&self.dir, &self.spec.name, false);
        if log.exists() {
            std::fs::rename(&log, log_file(&self.dir, &self.spec.name, true))?;
        }
        let log = File::create(&log)?;
        Command::new(CURRENT_EXE)
            .arg("container")
            .arg(&file)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .context("start the container")
    }

    fn termination_file(&self) -> PathBuf {
        self.dir.join(format!("{}.termination", self.spec.name))
    }

    fn termination_message(&self, code: i32) -> Option<String> {
        let tail = |file: PathBuf, limit: usize| {
            let bytes = std::fs::read(file).ok().filter(|bytes| !bytes.is_empty())?;
            Some(String::from_utf8_lossy(&bytes[bytes.len().saturating_sub(limit)..]).into_owned())
        };
        let policy = self.spec.termination_message_policy.as_deref();
        let message = tail(self.termination_file(), 4096);
        if message.is_none() && code != 0 && policy == Some("FallbackToLogsOnError") {
            return tail(log_file(&self.dir, &self.spec.name, false), 2048);
        }
        message
    }

    /// Sends SIGTERM, then SIGKILL after the grace period.
    async fn terminate(&self, child: &mut Child) -> i32 {
        if let Some(pid) = child.id().and_then(|pid| i32::try_from(pid).ok()) {
            // The process may have exited already.
            let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
        }
        if let Ok(status) = tokio::time::timeout(self.grace, child.wait()).await {
            return exit_code(status.ok());
        }
        if let Err(error) = child.kill().await {
            tracing::warn!(container = self.spec.name, %error, "failed to kill container");
        }
        SIGNAL_EXIT_BASE + Signal::SIGKILL as i32
    }

    fn probe(
        &self,
        kinds: &[ProbeKind],
        probes: &mut JoinSet<()>,
        results_tx: &mpsc::UnboundedSender<ProbeUpdate>,
    ) {
        for &kind in kinds {
            let probe = match kind {
                ProbeKind::Startup => &self.spec.startup_probe,
                ProbeKind::Readiness => &self.spec.readiness_probe,
                ProbeKind::Liveness => &self.spec.liveness_probe,
            };
            if let Some(probe) = probe {
                let config = ProbeConfig::new(probe, &self.spec);
                probes.spawn(prober::run(
                    config,
                    self.address,
                    self.index,
                    kind,
                    results_tx.clone(),
                ));
            }
        }
    }

    fn report(&self, view: &ContainerView, reports: &StatusSender) {
        // The Pod may have been deleted.
        let _ = reports.send((self.index, view.clone()));
    }
}

/// Returns the path of a container's current or previous log.
pub fn log_file(dir: &Path, container: &str, previous: bool) -> PathBuf {
    let suffix = if previous { ".previous" } else { "" };
    dir.join(format!("{container}{suffix}.log"))
}

/// Waits until `stop` is set or its sender is dropped.
async fn stop_requested(stop: &mut watch::Receiver<bool>) {
    drop(stop.wait_for(|stop| *stop).await);
}

fn exit_code(status: Option<std::process::ExitStatus>) -> i32 {
    use std::os::unix::process::ExitStatusExt;
    let Some(status) = status else {
        return START_ERROR_CODE;
    };
    status
        .code()
        .unwrap_or_else(|| SIGNAL_EXIT_BASE + status.signal().unwrap_or_default())
}
