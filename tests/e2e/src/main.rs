//! Runs the end-to-end suite on the local infrastructure or on any KubeVirt cluster.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::Context as _;
use clap::Parser;
use guestcluster_e2e::env::{Backend, TestEnv};
use guestcluster_e2e::suite::{self, Group, Outcome};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::real_hosts::RealHostOptions;
use guestcluster_infra::tools::{self, Release};
use guestcluster_infra::up::{Infra, UpOptions, down, up};

/// Runs groups of end-to-end scenarios and ends with `N passed, N failed, N skipped`.
#[derive(Parser)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
struct Arguments {
    /// Groups, or single scenarios as GROUP/SCENARIO; all groups if none is named.
    names: Vec<String>,
    /// List the scenarios and run none.
    #[arg(long)]
    list: bool,
    /// The operator's static binary, for the local infrastructure.
    #[arg(long, required_unless_present_any = ["list", "kubeconfig"])]
    operator: Option<PathBuf>,
    /// The project directory, which contains the chart and examples.
    #[arg(long, default_value = ".")]
    project: PathBuf,
    /// The local infrastructure to use. It is started if necessary.
    #[arg(long, default_value = "infra")]
    infra: String,
    /// Run against this cluster with KubeVirt instead; scenarios that break hosts are skipped.
    #[arg(long, requires = "image")]
    kubeconfig: Option<PathBuf>,
    /// Guest node image for --kubeconfig, as in spec.image.registry.
    #[arg(long, requires = "kubeconfig")]
    image: Option<String>,
    /// Include long scenarios and the longer variants of the others.
    #[arg(long)]
    full: bool,
    /// Reuse a group's dedicated infrastructure (INFRA-own) and leave it up, for debugging.
    #[arg(long)]
    keep: bool,
    /// Run the group `smoke` on the Kubernetes and Helm of the other groups, instead of conda-forge's.
    #[arg(long)]
    from_source: bool,
    #[command(flatten)]
    real: RealHostOptions,
    /// The infrastructure whose network namespace this process is in, and the group to run there.
    #[arg(long, hide = true, num_args = 2)]
    inside: Vec<String>,
}

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    let groups = suite::select(&arguments.names, arguments.full)?;
    if arguments.list {
        for name in groups.iter().flat_map(Group::names) {
            println!("{name}");
        }
    } else if let [infra, group] = arguments.inside.as_slice() {
        let group = groups.iter().find(|known| known.id() == *group);
        let infra = Infra::open(infra).await?;
        let file = outcome_file(&infra);
        let backend = Backend::Local(Box::new(infra));
        let outcome = run_at(&arguments, group.context("no such group")?, backend).await?;
        std::fs::write(file, serde_json::to_vec(&outcome)?)?;
    } else {
        return Ok(run_all(&arguments, &groups).await.report());
    }
    Ok(ExitCode::SUCCESS)
}

async fn run_all(arguments: &Arguments, groups: &[Group]) -> Outcome {
    let shared = UpOptions {
        name: arguments.infra.clone(),
        // A five-member control plane needs five hosts.
        hosts: 5,
        upgrades: groups.iter().any(Group::needs_upgrades),
        operator_binary: arguments.operator.clone(),
        ..UpOptions::default()
    };
    let (mut total, started) = (Outcome::default(), Instant::now());
    for group in groups {
        let outcome = match arguments.kubeconfig.clone().zip(arguments.image.clone()) {
            Some((kubeconfig, image)) => {
                run_at(arguments, group, Backend::Real { kubeconfig, image }).await
            }
            None => run_locally(arguments, group, &shared).await,
        };
        total.add(group, outcome);
    }
    println!("{:.0} s total", started.elapsed().as_secs_f32());
    total
}

async fn run_at(arguments: &Arguments, group: &Group, backend: Backend) -> anyhow::Result<Outcome> {
    let mut env = TestEnv::connect(backend, &arguments.project, arguments.full).await?;
    suite::run(group, &mut env).await
}

async fn run_locally(
    arguments: &Arguments,
    group: &Group,
    shared: &UpOptions,
) -> anyhow::Result<Outcome> {
    group.build(&arguments.project, &Progress::detect())?;
    let mut dedicated = group.dedicated(shared);
    if let Some(real) = dedicated.as_mut().and_then(|options| options.real.as_mut()) {
        real.clone_from(&arguments.real);
    }
    if let Some((options, build)) = dedicated.as_mut().zip(group.prebuilt) {
        options.release = Release::quickest(arguments.from_source, &Progress::detect());
        // KubeVirt goes first, because the node's programs reuse its packages.
        tools::ensure_for(options.release, &Progress::detect())?;
        build(options.release, &Progress::detect())?;
    }
    match dedicated {
        None => enter(group, shared).await,
        Some(options) if arguments.keep => enter(group, &options).await,
        Some(options) => {
            down(&options.name).await?;
            let outcome = enter(group, &options).await;
            down(&options.name).await?;
            outcome
        }
    }
}

/// Brings an infrastructure up and runs the group in a child process inside its network namespace.
async fn enter(group: &Group, options: &UpOptions) -> anyhow::Result<Outcome> {
    let infra = up(options.clone(), &Progress::detect()).await?;
    let status = infra
        .command(std::env::current_exe()?)
        .args(["--inside", &options.name, &group.id()])
        .args(std::env::args_os().skip(1))
        .status()
        .context("cannot enter the infrastructure's network")?;
    anyhow::ensure!(status.success(), "the group's process failed: {status}");
    let outcome = std::fs::read(outcome_file(&infra))?;
    Ok(serde_json::from_slice(&outcome)?)
}

fn outcome_file(infra: &Infra) -> PathBuf {
    infra.run_dir().root().join("outcome.json")
}
