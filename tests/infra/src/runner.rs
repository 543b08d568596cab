//! The runner: starts and supervises the local infrastructure and serves the control socket.
//!
//! Everything runs in the runner's PID, mount and network namespaces and dies with it.

use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::Arc;

use anyhow::Context;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns};
use nix::sys::wait::{WaitStatus, wait};
use tokio::net::UnixListener;
use tokio::sync::watch;

use crate::context::InfraContext;
use crate::control::StartUp;
use crate::hosts::{Host, Hosts};
use crate::kubectl::Kubectl;
use crate::machine::Machine;
use crate::network::Network;
use crate::options::RunnerOptions;
use crate::pki::Ca;
use crate::process::Supervisor;
use crate::run_dir::RunDir;
use set_up::SetUp;

mod control_server;
mod set_up;

/// Runs as PID 1: spawns the runner and reaps orphans until it exits, which kills the whole
/// namespace.
pub fn init(name: &str) -> anyhow::Result<ExitCode> {
    // /proc/self/exe still works if a rebuild has replaced the binary.
    let runner = Command::new("/proc/self/exe")
        .arg0("guestcluster-infra")
        .args(["run", name])
        .spawn()?;
    loop {
        // The runner reaps its own children, so only orphans arrive here.
        match wait() {
            Ok(WaitStatus::Exited(pid, code)) if pid.as_raw().cast_unsigned() == runner.id() => {
                return Ok(ExitCode::from(u8::try_from(code).unwrap_or(1)));
            }
            Ok(WaitStatus::Signaled(pid, ..)) if pid.as_raw().cast_unsigned() == runner.id() => {
                return Ok(ExitCode::FAILURE);
            }
            Ok(_) | Err(nix::errno::Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Runs the infrastructure `name`. Returns only on a fatal error.
pub fn run(name: &str) -> anyhow::Result<()> {
    let run = RunDir::new(name)?;
    let options = RunnerOptions::read(&run)?;
    isolate_mounts()?;
    let network = create_network(&options)?;
    // setns applies per thread, so enter before the runtime starts any.
    enter(&network)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    runtime.block_on(serve(run, options, network))
}

/// Makes mounts private and mounts a fresh /run, so that `ip netns` state disappears with the
/// runner.
fn isolate_mounts() -> anyhow::Result<()> {
    let none = None::<&str>;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)
        .context("make / private")?;
    mount(
        Some("tmpfs"),
        "/run",
        Some("tmpfs"),
        MsFlags::empty(),
        Some("mode=755"),
    )
    .context("mount /run")
}

fn create_network(options: &RunnerOptions) -> anyhow::Result<Network> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    // Real hosts have their IPs in their own namespaces.
    let fake_hosts = if options.real.is_some() {
        0
    } else {
        options.hosts
    };
    runtime.block_on(Network::create(&options.name, fake_hosts))
}

fn enter(network: &Network) -> anyhow::Result<()> {
    let file = Path::new("/run/netns").join(network.namespace());
    let namespace = File::open(&file).with_context(|| format!("open {}", file.display()))?;
    setns(namespace, CloneFlags::CLONE_NEWNET).context("enter the network namespace")
}

async fn serve(run: RunDir, options: RunnerOptions, network: Network) -> anyhow::Result<()> {
    let listener = UnixListener::bind(run.control_socket()).context("bind the control socket")?;
    std::fs::set_permissions(run.control_socket(), std::fs::Permissions::from_mode(0o600))?;
    let progress = watch::Sender::new(vec![StartUp::Step("network".to_owned())]);
    let steps = progress.subscribe();
    let (infra_tx, infra) = watch::channel(None);
    let service = tokio::spawn(control_server::serve(listener, steps, infra));
    let set_up = SetUp {
        run,
        options,
        progress: progress.clone(),
    };
    match set_up.bring_up(network).await {
        Ok(infra) => {
            infra_tx.send_replace(Some(Arc::new(infra)));
            progress.send_modify(|steps| steps.push(StartUp::Ready));
            tracing::info!("ready");
        }
        Err(error) => {
            tracing::error!("{error:#}");
            let failed = StartUp::Failed(format!("{error:#}"));
            progress.send_modify(|steps| steps.push(failed));
        }
    }
    service.await?
}

/// Handles to the started components.
pub struct RunningInfra {
    ctx: Arc<InfraContext>,
    /// The fake hosts.
    hosts: Hosts,
    real_hosts: Vec<(Host, Machine)>,
    supervisor: Supervisor,
    ca: Ca,
    kubectl: Kubectl,
}
