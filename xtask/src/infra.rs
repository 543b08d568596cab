//! `cargo xtask infra`: manages the local infrastructure.

use std::ffi::OsString;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};
use guestcluster_infra::faults::{Fault, Target, USAGE};
use guestcluster_infra::options::Delays;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::real_hosts::RealHostOptions;
use guestcluster_infra::tools::Release;
use guestcluster_infra::up::{self, Infra, UpOptions};
use guestcluster_infra::{cluster_api, node_image, tools};

use crate::project::Project;
use crate::{build, operator};

/// Manages a local infrastructure cluster with real Kubernetes and KubeVirt controllers, four hosts
/// and machines that boot. Needs root, except for a cached `build`.
#[derive(Args)]
pub struct Options {
    /// Name of the local infrastructure; several can run at once.
    #[arg(long, global = true, default_value = "infra")]
    name: String,
    #[command(subcommand)]
    verb: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Build the binaries and the node image, unless cached.
    Build {
        /// Also build the node image of the next Kubernetes minor, to upgrade guests to.
        #[arg(long)]
        upgrades: bool,
        /// Also build the images of real hosts, for software emulation.
        #[arg(long)]
        kubevirt: bool,
    },
    /// Build and start the infrastructure, unless it is already running.
    #[command(mut_group("real-hosts", |group| group.requires("kubevirt")))]
    Up {
        /// Number of hosts, in two zones. Default: 4, or 2 with --kubevirt.
        #[arg(long)]
        hosts: Option<u8>,
        /// Use real hosts, which run all of KubeVirt and boot VMs.
        #[arg(long, conflicts_with_all = ["fake_vms", "upgrades"])]
        kubevirt: bool,
        #[command(flatten)]
        real: RealHostOptions,
        /// Model this platform.
        #[arg(long, conflicts_with = "kubevirt", value_parser = guestcluster_infra::sites::Site::names())]
        site: Option<String>,
        /// Fake the machines: VMIs report Running once scheduled, without booting.
        #[arg(long)]
        fake_vms: bool,
        /// Make each machine wait 15 s for its disk and 40 s to boot, as on real hardware.
        #[arg(long, conflicts_with_all = ["fake_vms", "kubevirt"])]
        delays: bool,
        /// Also build the operator, so that its Pods can run.
        #[arg(long)]
        operator: bool,
        /// Also build the node image of the next Kubernetes minor, to upgrade guests to.
        #[arg(long)]
        upgrades: bool,
    },
    /// Stop the infrastructure and delete its data.
    Down,
    /// Show hosts, machines, processes and log files.
    Status,
    /// Inject or clear a fault.
    #[command(after_help = faults())]
    Fault {
        /// The fault, as listed below.
        #[arg(required = true)]
        words: Vec<String>,
    },
    /// Install Cluster API on a running infrastructure. Running it again reverts any changes.
    ClusterApi {
        /// The infrastructure provider to install.
        #[arg(long, value_enum, default_value_t = Provider::Capk)]
        provider: Provider,
    },
    /// Run a command in the cluster's network with KUBECONFIG set: exec -- kubectl get nodes
    Exec {
        /// Run it inside this real host instead.
        #[arg(long)]
        host: Option<String>,
        /// The command and its arguments.
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<OsString>,
    },
}

/// A Cluster API infrastructure provider.
#[derive(Clone, Copy, clap::ValueEnum)]
enum Provider {
    /// The KubeVirt provider of the Cluster API project.
    Capk,
    /// CAPK's CRDs without its controller.
    None,
}

impl From<Provider> for cluster_api::Provider {
    fn from(provider: Provider) -> Self {
        match provider {
            Provider::Capk => Self::Capk,
            Provider::None => Self::None,
        }
    }
}

fn faults() -> String {
    format!("Faults:\n  {}", USAGE.join("\n  "))
}

/// Runs the subcommand.
pub fn run(project: &Project, options: Options) -> Result<ExitCode> {
    tokio::runtime::Runtime::new()?.block_on(perform(project, options))
}

async fn perform(project: &Project, Options { name, verb: task }: Options) -> Result<ExitCode> {
    match task {
        Task::Build { upgrades, kubevirt } => build_images(project, upgrades, kubevirt)?,
        Task::Up {
            hosts,
            kubevirt,
            real,
            site,
            fake_vms,
            delays,
            operator,
            upgrades,
        } => {
            build::infra(project)?;
            let operator_binary = operator.then(|| operator::build(project)).transpose()?;
            let defaults = UpOptions::new(kubevirt.then_some(real));
            let up_options = UpOptions {
                name,
                hosts: hosts.unwrap_or(defaults.hosts),
                fake_vms,
                site,
                delays: Delays::new(delays),
                stock_disk: true,
                upgrades,
                operator_binary,
                ..defaults
            };
            let infra = up::up(up_options, &Progress::detect()).await?;
            println!("{}", infra.status().await?);
        }
        Task::Down => {
            for removed in up::down(&name).await? {
                println!("removed {removed}");
            }
        }
        Task::Status => println!("{}", Infra::open(&name).await?.status().await?),
        Task::Fault { words } => {
            let fault: Fault = words.join(" ").parse()?;
            Infra::open(&name).await?.fault(fault).await?;
        }
        Task::ClusterApi { provider } => {
            let built = tools::ensure_cluster_api(&Progress::detect())?;
            let infra = Infra::open(&name).await?;
            infra.install_cluster_api(&built, provider.into()).await?;
            println!("binaries: {}", built.bin.display());
        }
        Task::Exec {
            host: Some(host),
            command,
        } => return exec_on_host(&name, &host, &command).await,
        Task::Exec { command, .. } => {
            let status = Infra::open(&name).await?.exec(&command)?;
            return Ok(exit_code(status.code()));
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn build_images(project: &Project, upgrades: bool, kubevirt: bool) -> Result<()> {
    let progress = Progress::detect();
    let tools = tools::ensure(&progress)?;
    println!("binaries: {}", tools.binaries.bin.display());
    for release in std::iter::once(Release::Current).chain(upgrades.then_some(Release::Next)) {
        let image = node_image::ensure(release, &progress)?;
        println!("node image: {}", image.reference);
    }
    if kubevirt {
        build::infra(project)?;
        up::prepare(UpOptions::new(Some(RealHostOptions::default())), &progress)?;
    }
    Ok(())
}

async fn exec_on_host(infra: &str, host: &str, command: &[OsString]) -> Result<ExitCode> {
    let argv: Vec<_> = command.iter().map(|word| word.to_string_lossy()).collect();
    let argv: Vec<&str> = argv.iter().map(AsRef::as_ref).collect();
    let infra = Infra::open(infra).await?;
    let output = infra.machine_exec(Target::new("", host), &argv).await?;
    print!("{}", output.stdout);
    eprint!("{}", output.stderr);
    Ok(exit_code(output.code))
}

fn exit_code(code: Option<i32>) -> ExitCode {
    ExitCode::from(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
}
