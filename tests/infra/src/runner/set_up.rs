//! Starts the components of the infrastructure in order.

use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

use futures::future::try_join_all;
use tokio::sync::watch;

use super::RunningInfra;
use crate::context::{Clients, InfraContext};
use crate::control::StartUp;
use crate::control_plane::{ControlPlane, kubeconfig_path};
use crate::hosts::{Host, Hosts};
use crate::identity::{Identity, Tokens};
use crate::kubectl::Kubectl;
use crate::kubelet::server::ServerTls;
use crate::kubevirt::KubeVirt;
use crate::machine::{Machine, MachineHost};
use crate::network::Network;
use crate::options::RunnerOptions;
use crate::pki::Ca;
use crate::process::Supervisor;
use crate::real_hosts::{Booter, Installer, POD_MTU, RealHosts, registry};
use crate::run_dir::RunDir;
use crate::vms::Vms;
use crate::{load_balancer, policy_engine, storage};

/// The inputs of a start.
pub(super) struct SetUp {
    pub(super) run: RunDir,
    pub(super) options: RunnerOptions,
    pub(super) progress: watch::Sender<Vec<StartUp>>,
}

impl SetUp {
    pub(super) async fn bring_up(&self, network: Network) -> anyhow::Result<RunningInfra> {
        self.step("API server");
        let ca = Ca::create(&self.run.pki())?;
        let tokens = Tokens::generate();
        self.write_kubeconfigs(&tokens, &ca)?;
        let clients = Clients::new(&tokens, &ca)?;
        let supervisor = Supervisor::default();
        let control_plane = ControlPlane {
            run: &self.run,
            options: &self.options,
            ca: &ca,
            tokens: &tokens,
            supervisor: &supervisor,
        };
        control_plane.start_api(&clients.admin).await?;

        control_plane.start_controllers()?;
        control_plane.start_dns(self.options.real.is_some())?;
        let all = Host::all(self.options.hosts);
        let kubectl = self.kubectl();
        let network = Arc::new(network);
        let (ctx, fake_hosts, real_hosts) = match &self.options.real {
            None => {
                let ctx = self
                    .start_fake(&control_plane, &all, network, clients)
                    .await?;
                (ctx, all, Vec::new())
            }
            Some(real) => {
                let (ctx, machines) = self
                    .start_real(&control_plane, real, &all, network, clients)
                    .await?;
                let fake = self.add_fake_hosts(&ctx.network).await?;
                (ctx, fake, all.into_iter().zip(machines).collect())
            }
        };
        let hosts = Hosts::start(
            ctx.clone(),
            Self::kubelet_tls(&ca, &fake_hosts)?,
            fake_hosts,
        );
        Ok(RunningInfra {
            ctx,
            hosts,
            real_hosts,
            supervisor,
            ca,
            kubectl,
        })
    }

    /// Creates the Nodes of fake hosts, and runs KubeVirt's cluster components as plain processes.
    async fn start_fake(
        &self,
        control_plane: &ControlPlane<'_>,
        hosts: &[Host],
        network: Arc<Network>,
        clients: Clients,
    ) -> anyhow::Result<Arc<InfraContext>> {
        self.step("CRDs");
        let kubectl = self.kubectl();
        let kubevirt = KubeVirt {
            run: &self.run,
            bin_dir: &self.options.programs,
            cdi_crds: &self.options.cdi_crds,
            ca: control_plane.ca,
            supervisor: control_plane.supervisor,
            kubectl: &kubectl,
        };
        kubevirt.install_crds().await?;
        kubevirt
            .install_objects(self.options.site.kubevirt_version())
            .await?;

        self.step("hosts");
        kubectl
            .create(hosts.iter().map(Host::node).collect())
            .await?;
        control_plane.start_proxy(hosts)?;
        policy_engine::start(control_plane).await?;
        let ctx = self.context(network, clients)?;
        storage::start(ctx.clone(), control_plane.ca, &kubectl).await?;
        self.options.site.install(&kubectl, hosts).await?;

        self.step("KubeVirt");
        kubevirt.start().await?;
        tokio::spawn(load_balancer::run(ctx.clone()));
        Ok(ctx)
    }

    /// Boots real hosts, and installs CDI, KubeVirt and MetalLB on them.
    async fn start_real(
        &self,
        control_plane: &ControlPlane<'_>,
        real: &RealHosts,
        hosts: &[Host],
        network: Arc<Network>,
        clients: Clients,
    ) -> anyhow::Result<(Arc<InfraContext>, Vec<Machine>)> {
        self.step("hosts");
        let booter = Booter {
            control_plane,
            real,
            machines: MachineHost::new(network.clone(), &self.options.machine_helper)?,
            network: &network,
        };
        let machines = try_join_all(hosts.iter().map(|host| booter.boot(host))).await?;
        booter.machines.favour_machines()?;
        control_plane.start_proxy(hosts)?;

        self.step("push images");
        registry::start(control_plane, &real.registry).await?;
        for image in &real.images {
            registry::push(&self.run, image).await?;
        }
        if let Some(binary) = &self.options.operator_binary {
            registry::push_operator(&self.run, binary).await?;
        }

        let kubectl = self.kubectl();
        let installer = Installer {
            options: &self.options,
            real,
            kubectl: &kubectl,
        };
        installer.cilium(hosts).await?;
        self.step("CDI");
        installer.snapshots().await?;
        installer.cdi().await?;
        self.step("KubeVirt");
        installer.kubevirt().await?;
        self.step("MetalLB");
        installer.metallb().await?;
        installer.wait_for_snapshots().await?;
        network.resolve_load_balancers_by_arp().await?;
        let ctx = self.context(network, clients)?;
        storage::start(ctx.clone(), control_plane.ca, &kubectl).await?;
        Ok((ctx, machines))
    }

    /// Creates the Nodes of the fake hosts that stand beside real ones, and are numbered after them.
    async fn add_fake_hosts(&self, network: &Network) -> anyhow::Result<Vec<Host>> {
        let (real, fake) = (self.options.hosts, self.options.extra_fake_hosts);
        let hosts = Host::all(real + fake).split_off(real.into());
        for host in &hosts {
            network.add_fake_host(host.address, POD_MTU).await?;
            self.kubectl().create(vec![host.tainted_node()]).await?;
        }
        Ok(hosts)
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

    fn context(
        &self,
        network: Arc<Network>,
        clients: Clients,
    ) -> anyhow::Result<Arc<InfraContext>> {
        let machine_host = match self.options.image {
            Some(_) => Some(
                MachineHost::new(network.clone(), &self.options.machine_helper)?
                    .with_boot_delay(self.options.delays.boot),
            ),
            None => None,
        };
        let vms = Vms::new(machine_host, network.clone(), self.options.delays.shutdown);
        let (run, options) = (self.run.clone(), self.options.clone());
        Ok(InfraContext::new(run, options, clients, network, vms))
    }
}
