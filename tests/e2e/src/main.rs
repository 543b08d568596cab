//! The end-to-end suite: the operator, its chart and its CRDs together, on the local infrastructure
//! or on any cluster with KubeVirt.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::Context as _;
use clap::Parser;
use guestcluster_e2e::stage::{Place, Stage};
use guestcluster_e2e::suite::{self, Group, Outcome};
use guestcluster_infra::machine::Accelerator;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::up::{Infra, UpOptions, down, up};

/// Runs groups of end-to-end scenarios and ends with `N passed, N failed, N skipped`.
#[expect(clippy::struct_excessive_bools, reason = "command-line flags")]
#[derive(Parser)]
struct Arguments {
    /// Groups, or single scenarios as GROUP/SCENARIO; all groups if none is named.
    names: Vec<String>,
    /// List the scenarios and run none.
    #[arg(long)]
    list: bool,
    /// With --list: one line per independent part, with its estimated minutes and its scenarios.
    #[arg(long, requires = "list")]
    parts: bool,
    /// The operator's static binary, for the local infrastructure.
    #[arg(long, required_unless_present_any = ["list", "kubeconfig"])]
    operator: Option<PathBuf>,
    /// The project's folder, for chart and examples.
    #[arg(long, default_value = ".")]
    project: PathBuf,
    /// Which local infrastructure; it is brought up if it is not.
    #[arg(long, default_value = "infra")]
    infra: String,
    /// Run against this cluster with KubeVirt instead; scenarios that break hosts are skipped.
    #[arg(long, requires = "image")]
    kubeconfig: Option<PathBuf>,
    /// Guest node image for --kubeconfig, as in spec.image.registry.
    #[arg(long, requires = "kubeconfig")]
    image: Option<String>,
    /// Also the scenarios that take long, and the longer forms of those that have one.
    #[arg(long)]
    full: bool,
    /// Reuse a group's dedicated infrastructure (INFRA-own) and leave it up, for debugging.
    #[arg(long)]
    keep: bool,
    /// Run the VMs of group `vm` with KVM instead of software emulation.
    #[arg(long, conflicts_with = "kubeconfig")]
    kvm: bool,
    /// The infrastructure whose network namespace this process is in, and the group to run there.
    #[arg(long, hide = true, num_args = 2)]
    inside: Vec<String>,
}

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    let groups = suite::select(&arguments.names, arguments.full)?;
    if arguments.list {
        for part in groups.iter().flat_map(Group::parts) {
            if arguments.parts {
                println!("{} {}", part.minutes, part.names.join(" "));
            } else {
                println!("{}", part.names.join("\n"));
            }
        }
    } else if let [infra, group] = arguments.inside.as_slice() {
        let group = groups.iter().find(|known| known.name == group);
        let infra = Infra::open(infra).await?;
        let file = outcome_file(&infra);
        let place = Place::Local(Box::new(infra));
        let outcome = run_at(&arguments, group.context("no such group")?, place).await?;
        std::fs::write(file, serde_json::to_vec(&outcome)?)?;
    } else {
        return Ok(run_all(&arguments, &groups).await.report());
    }
    Ok(ExitCode::SUCCESS)
}

async fn run_all(arguments: &Arguments, groups: &[Group]) -> Outcome {
    let shared = UpOptions {
        name: arguments.infra.clone(),
        // A control plane of five needs as many.
        hosts: 5,
        upgrades: groups.iter().any(Group::needs_upgrades),
        operator_binary: arguments.operator.clone(),
        ..UpOptions::default()
    };
    let (mut total, started) = (Outcome::default(), Instant::now());
    for group in groups {
        let outcome = match arguments.kubeconfig.clone().zip(arguments.image.clone()) {
            Some((kubeconfig, image)) => {
                run_at(arguments, group, Place::Real { kubeconfig, image }).await
            }
            None => run_locally(arguments, group, &shared).await,
        };
        total.add(group, outcome);
    }
    println!("{:.0} s in all", started.elapsed().as_secs_f32());
    total
}

async fn run_at(arguments: &Arguments, group: &Group, place: Place) -> anyhow::Result<Outcome> {
    let mut stage = Stage::set(place, &arguments.project, arguments.full).await?;
    suite::run(group, &mut stage).await
}

async fn run_locally(
    arguments: &Arguments,
    group: &Group,
    shared: &UpOptions,
) -> anyhow::Result<Outcome> {
    group.build(&arguments.project, &Progress::detect())?;
    let mut dedicated = group.dedicated(shared);
    if arguments.kvm
        && let Some(options) = &mut dedicated
    {
        options.qemu = options.qemu.and(Some(Accelerator::Kvm));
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
        .args(["--inside", &options.name, group.name])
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
