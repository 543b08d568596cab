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

use crate::context::{Clients, InfraContext};
use crate::control::StartUp;
use crate::control_plane::{ControlPlane, kubeconfig_path};
use crate::hosts::{Host, Hosts};
use crate::identity::{Identity, Tokens};
use crate::kubectl::Kubectl;
use crate::kubelet::server::ServerTls;
use crate::kubevirt::KubeVirt;
use crate::machine::MachineHost;
use crate::network::Network;
use crate::options::RunnerOptions;
use crate::pki::Ca;
use crate::process::Supervisor;
use crate::run_dir::RunDir;
use crate::vms::Vms;
use crate::{load_balancer, storage};

mod control_server;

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
    runtime.block_on(Network::create(&options.name, options.hosts))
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
    hosts: Hosts,
    supervisor: Supervisor,
    ca: Ca,
    kubectl: Kubectl,
}

struct SetUp {
    run: RunDir,
    options: RunnerOptions,
    progress: watch::Sender<Vec<StartUp>>,
}

impl SetUp {
    async fn bring_up(&self, network: Network) -> anyhow::Result<RunningInfra> {
        self.step("API server");
        let ca = Ca::create(&self.run.pki())?;
        let tokens = Tokens::generate();
        self.write_kubeconfigs(&tokens, &ca)?;
        let clients = Clients::new(&tokens, &ca)?;
        let supervisor = Supervisor::default();
        let control_plane = ControlPlane {
            run: &self.run,
            bin_dir: &self.options.programs,
            ca: &ca,
            tokens: &tokens,
            supervisor: &supervisor,
        };
        control_plane.start_api(&clients.admin).await?;

        self.step("CRDs");
        let kubectl = self.kubectl();
        let kubevirt = KubeVirt {
            run: &self.run,
            bin_dir: &self.options.programs,
            cdi_crds: &self.options.cdi_crds,
            ca: &ca,
            supervisor: &supervisor,
            kubectl: &kubectl,
        };
        kubevirt.install_crds().await?;
        kubevirt.install_objects().await?;

        self.step("hosts");
        let hosts = Host::all(self.options.hosts);
        kubectl
            .create(hosts.iter().map(Host::node).collect())
            .await?;
        control_plane.start_controllers()?;
        let first = hosts
            .first()
            .map(|host| host.name.clone())
            .unwrap_or_default();
        control_plane.start_proxy(&first)?;
        control_plane.start_dns()?;
        let ctx = self.context(network, clients.clone())?;
        let hosts = Hosts::start(ctx.clone(), Self::kubelet_tls(&ca, &hosts)?, hosts);
        storage::start(ctx.clone(), &ca, &kubectl).await?;
        tokio::spawn(load_balancer::run(ctx.clone()));

        self.step("KubeVirt");
        kubevirt.start().await?;
        Ok(RunningInfra {
            ctx,
            hosts,
            supervisor,
            ca,
            kubectl,
        })
    }

    fn step(&self, name: &str) {
        tracing::info!(name, "step");
        self.progress
            .send_modify(|steps| steps.push(StartUp::Step(name.to_owned())));
    }

    fn kubectl(&self) -> Kubectl {
        Kubectl {
            binary: self.options.binary("kubectl"),
            kubeconfig: self.run.kubeconfig(),
        }
    }

    fn write_kubeconfigs(&self, tokens: &Tokens, ca: &Ca) -> anyhow::Result<()> {
        for identity in Identity::ALL {
            let file = kubeconfig_path(&self.run, identity);
            std::fs::write(&file, tokens.kubeconfig(identity, &ca.file()))?;
            std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600))?;
        }
        Ok(())
    }

    fn kubelet_tls(ca: &Ca, hosts: &[Host]) -> anyhow::Result<ServerTls> {
        let addresses = hosts.iter().map(|host| host.address.to_string()).collect();
        let leaf = ca.issue("kubelet-server", "kubelet", addresses)?;
        ServerTls::new(ca, &leaf)
    }

    fn context(&self, network: Network, clients: Clients) -> anyhow::Result<Arc<InfraContext>> {
        let network = Arc::new(network);
        let machine_host = match self.options.image {
            Some(_) => Some(
                MachineHost::new(network.clone(), &self.options.machine_helper)?
                    .with_accelerator(self.options.accelerator),
            ),
            None => None,
        };
        let vms = Vms::new(machine_host, network.clone());
        let (run, options) = (self.run.clone(), self.options.clone());
        Ok(InfraContext::new(run, options, clients, network, vms))
    }
}
