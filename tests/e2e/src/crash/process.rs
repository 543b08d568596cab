//! Runs operator replicas as child processes, and kills, suspends and restarts them.

use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::select_all;
use guestcluster_infra::addresses::POD_CIDR;
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::DeleteParams;
use kube::{Api, Client};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::injector::{Injector, ProcessAction, ProcessRequest};
use crate::env::{RELEASE, SYSTEM};
use crate::wait::until;

/// Delay before restarting after an unexpected exit.
const RESTART_DELAY: Duration = Duration::from_millis(500);
/// The Lease duration plus a margin.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the new leader runs alone, and then alongside the resumed old one.
const OVERLAP: Duration = Duration::from_secs(4);

/// How to run the operator.
#[derive(Clone)]
pub struct OperatorConfig {
    /// The operator.
    pub binary: PathBuf,
    /// Points at the proxy.
    pub kubeconfig: PathBuf,
    /// The file that output is appended to.
    pub log: PathBuf,
    /// Used to read the Lease.
    pub client: Client,
}

/// Operators that are kept alive until this is dropped.
pub struct Process {
    _supervisor: JoinSet<()>,
}

impl Process {
    /// Starts the replicas and handles the injector's requests.
    pub async fn start(
        config: &OperatorConfig,
        replicas: usize,
        injector: &Arc<Injector>,
    ) -> anyhow::Result<Self> {
        // The previous run's leader is dead, but its Lease has not expired.
        let _ = config
            .leases()
            .delete(RELEASE, &DeleteParams::default())
            .await;
        let (sender, requests) = mpsc::channel(1);
        injector.set_supervisor(sender);
        injector.open();
        let children = (0..replicas).map(|index| config.start(index, replicas));
        let supervisor = Supervisor {
            config: config.clone(),
            children: children.collect::<anyhow::Result<_>>()?,
            injector: injector.clone(),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(supervisor.run(requests));
        Ok(Self { _supervisor: tasks })
    }
}

struct Supervisor {
    config: OperatorConfig,
    children: Vec<Child>,
    injector: Arc<Injector>,
}

impl Supervisor {
    async fn run(mut self, mut requests: mpsc::Receiver<ProcessRequest>) {
        loop {
            let outcome = tokio::select! {
                Some(request) = requests.recv() => match request.action {
                    ProcessAction::Kill => self.kill(request).await,
                    ProcessAction::Freeze => self.freeze(request).await,
                },
                (index, status) = wait_for_exit(&mut self.children) => {
                    println!("  operator {index} exited: {status:?}");
                    tokio::time::sleep(RESTART_DELAY).await;
                    self.restart(index)
                }
            };
            if let Err(error) = outcome {
                println!("  {error:#}");
                return;
            }
        }
    }

    async fn kill(&mut self, request: ProcessRequest) -> anyhow::Result<()> {
        // The process may have just exited.
        let _ = self.children[0].kill().await;
        let _ = request.done.send(());
        self.restart(0)
    }

    /// Suspends the leader until another replica has taken over, then resumes it.
    async fn freeze(&mut self, request: ProcessRequest) -> anyhow::Result<()> {
        let leader = self.config.leader().await?;
        let child = self.children.get(leader).context("no leader")?;
        let pid = child.id().context("the leader has exited")?.to_string();
        signal("-STOP", &pid).await?;
        let _ = request.done.send(());
        let config = &self.config;
        let takeover = until("another replica takes over", TAKEOVER_TIMEOUT, || async {
            Ok((config.leader().await? != leader).then_some(()))
        });
        let takeover = takeover.await;
        tokio::time::sleep(OVERLAP).await;
        signal("-CONT", &pid).await?;
        tokio::time::sleep(OVERLAP).await;
        drop(request.pending);
        takeover
    }

    fn restart(&mut self, index: usize) -> anyhow::Result<()> {
        self.injector.open();
        self.children[index] = self.config.start(index, self.children.len())?;
        Ok(())
    }
}

async fn wait_for_exit(children: &mut [Child]) -> (usize, std::io::Result<ExitStatus>) {
    let exits = children.iter_mut().map(|child| Box::pin(child.wait()));
    let (status, index, _) = select_all(exits).await;
    (index, status)
}

async fn signal(signal: &str, pid: &str) -> anyhow::Result<()> {
    let status = Command::new("kill").args([signal, pid]).status().await?;
    anyhow::ensure!(status.success(), "kill {signal}: {status}");
    Ok(())
}

impl OperatorConfig {
    fn start(&self, index: usize, replicas: usize) -> anyhow::Result<Child> {
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(&self.log)?;
        // The operator must not outlive this process.
        Command::new("setpriv")
            .args(["--pdeathsig", "KILL"])
            .arg(&self.binary)
            .arg(format!("--leader-election={}", replicas > 1))
            .arg(format!("--identity={index}"))
            .arg("--http-address=127.0.0.1:0")
            .arg("--log-format=text")
            .arg("--image=registry.local/guestcluster/operator")
            .arg(format!("--infra-pod-cidr={POD_CIDR}"))
            .env("KUBECONFIG", &self.kubeconfig)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {}", self.binary.display()))
    }

    fn leases(&self) -> Api<Lease> {
        Api::namespaced(self.client.clone(), SYSTEM)
    }

    /// Returns the index of the leading replica.
    async fn leader(&self) -> anyhow::Result<usize> {
        let lease = self.leases().get(RELEASE).await?;
        let holder = lease.spec.and_then(|spec| spec.holder_identity);
        let holder = holder.context("no leader")?;
        // The holder is the index with a random suffix.
        let (index, _) = holder.split_once('_').context("malformed Lease holder")?;
        Ok(index.parse()?)
    }
}

/// Writes a kubeconfig without credentials. The proxy adds them.
pub fn write_kubeconfig(file: &Path, url: &str) -> anyhow::Result<()> {
    let text = format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: proxy\n\
         clusters:\n- name: proxy\n  cluster: {{server: \"{url}\"}}\n\
         users:\n- name: proxy\n  user: {{}}\n\
         contexts:\n- name: proxy\n  context: {{cluster: proxy, user: proxy}}\n"
    );
    std::fs::write(file, text).with_context(|| format!("write {}", file.display()))
}
