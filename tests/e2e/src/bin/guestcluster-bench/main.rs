//! Runs benchmarks on the local infrastructure. Prints results and ratios, and asserts nothing.

mod group;

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Parser;
use guestcluster_e2e::bench::{
    Results, autoscaling, backup, baking, fleet, growth, host_loss, life, pace, restore, services,
    vip,
};
use guestcluster_e2e::bridge::bench::{self as bridge, Stack, replay::Order};
use guestcluster_e2e::compat::release;
use guestcluster_e2e::env::{Backend, TestEnv};
use guestcluster_e2e::install::{add_former_host_label, install_chart, install_operator};
use guestcluster_infra::options::Delays;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::mirror;
use guestcluster_infra::tools::ensure_cluster_api;
use guestcluster_infra::up::{Infra, UpOptions, down, up};

use crate::group::{Group, selected};

/// Runs benchmark groups, each on a dedicated infrastructure.
#[derive(Clone, Parser)]
struct Arguments {
    /// Groups or subgroups to run (default: all).
    names: Vec<String>,
    /// Write the results to this JSON file.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Number of samples for repeated measurements; the median is reported.
    #[arg(long)]
    rounds: Option<usize>,
    /// Make each machine wait for its disk and its boot, as on real hardware.
    #[arg(long)]
    delays: bool,
    /// Also run this past commit, in turns with the operator.
    #[arg(long, value_name = "COMMIT")]
    against: Option<String>,
    /// Also run this binary on the same fleet: the operator in fleet/copies, or the plugin in tenfold.
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// The chart of a past commit.
    #[arg(long, hide = true)]
    chart: Option<PathBuf>,
    /// The operator's static binary.
    #[arg(long)]
    operator: PathBuf,
    /// The project directory, which contains the chart.
    #[arg(long, default_value = ".")]
    project: PathBuf,
    /// The group whose network namespace this process is in.
    #[arg(long, hide = true, value_parser = Group::parse)]
    inside: Option<Group>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    if let Some(group) = arguments.inside {
        return Box::pin(measure(&arguments, group)).await;
    }
    let groups = selected(&arguments.names)?;
    if groups.iter().any(|group| group.needs_cluster_api()) {
        // The build downloads Go modules, so it must run outside the network namespace.
        tokio::task::spawn_blocking(|| ensure_cluster_api(&Progress::detect())).await??;
    }
    let mut all = Results::default();
    for group in groups {
        all.extend(match &arguments.against {
            Some(commit) => take_turns(&arguments, group, commit).await?,
            None if group.leaves_fleet() => repeat(&arguments, group).await?,
            None => enter(&arguments, group).await?,
        });
    }
    all.compare(Stack::Capk.name(), Stack::Native.name());
    for order in [Order::Operator, Order::VmsLast] {
        all.compare(Stack::Native.name(), order.name());
    }
    match &arguments.json {
        Some(file) => all.write(file),
        None => Ok(()),
    }
}

/// Runs each round on its own infrastructure.
async fn repeat(arguments: &Arguments, group: Group) -> anyhow::Result<Results> {
    let mut runs = Vec::new();
    for _ in 0..arguments.rounds.unwrap_or(group.rounds()) {
        runs.push(enter(arguments, group).await?);
    }
    println!("medians:");
    let mut results = Results::default();
    results.add_medians("", &runs);
    Ok(results)
}

/// Alternates between a past commit and the current operator, so that both see the same machine.
async fn take_turns(arguments: &Arguments, group: Group, commit: &str) -> anyhow::Result<Results> {
    anyhow::ensure!(
        !group.matches("bridge"),
        "the bridge groups cannot run with --against"
    );
    let release = release::ensure(commit, &arguments.project, &Progress::detect())?;
    let current = Arguments {
        rounds: Some(1),
        ..arguments.clone()
    };
    let past = Arguments {
        operator: release.operator,
        chart: Some(release.chart),
        ..current.clone()
    };
    let mut turns = [(commit, past, Vec::new()), ("current", current, Vec::new())];
    for _ in 0..arguments.rounds.unwrap_or(group.rounds()) {
        for (name, arguments, runs) in &mut turns {
            println!("{name}:");
            runs.push(enter(arguments, group).await?);
        }
    }
    let mut results = Results::default();
    for (name, _, runs) in &turns {
        results.add_medians(&format!("{name}_"), runs);
    }
    results.compare("current", commit);
    Ok(results)
}

/// Starts the group's infrastructure, runs the group in its network namespace, and tears it down.
async fn enter(arguments: &Arguments, group: Group) -> anyhow::Result<Results> {
    if group == Group::BackupSave {
        return backup::run(
            &arguments.operator,
            arguments.rounds.unwrap_or(group.rounds()),
        );
    }
    if group == Group::Baking {
        mirror::install(&[], &Progress::detect())?;
    }
    let options = UpOptions {
        name: group.infra(),
        hosts: group.hosts(),
        fake_vms: group.uses_fake_vms(),
        delays: Delays::new(arguments.delays || group.matches("pace")),
        upgrades: matches!(group, Group::Upgrade | Group::BridgeUpgrade(_)),
        operator_binary: Some(arguments.operator.clone()),
        ..UpOptions::default()
    };
    let infra = up(options, &Progress::detect()).await?;
    let results = infra.run_dir().root().join("results.json");
    let status = infra
        .command(std::env::current_exe()?)
        .arg("--operator")
        .arg(&arguments.operator)
        .arg("--project")
        .arg(&arguments.project)
        .args(arguments.rounds.map(|rounds| format!("--rounds={rounds}")))
        .args(
            arguments
                .chart
                .iter()
                .map(|chart| format!("--chart={}", chart.display())),
        )
        .args(
            arguments
                .baseline
                .iter()
                .map(|path| format!("--baseline={}", path.display())),
        )
        .arg("--inside")
        .arg(group.name())
        .status()
        .context("cannot enter the infrastructure's network")?;
    let measured = Results::read(&results);
    down(&group.infra()).await?;
    anyhow::ensure!(status.success(), "group {} failed", group.name());
    measured
}

async fn measure(arguments: &Arguments, group: Group) -> anyhow::Result<()> {
    let infra = Infra::open(&group.infra()).await?;
    let file = infra.run_dir().root().join("results.json");
    let env = TestEnv::connect(Backend::Local(Box::new(infra)), &arguments.project, false).await?;
    let rounds = arguments.rounds.unwrap_or(group.rounds());
    let mut results = Results::default();
    if let Some(chart) = &arguments.chart {
        add_former_host_label(&env).await?;
        install_chart(&env, &chart.to_string_lossy(), &[]).await?;
    } else if !group.matches("bridge") {
        install_operator(&env).await?;
    }
    match group {
        Group::BackupSave => anyhow::bail!("backup/save runs without an infrastructure"),
        Group::BackupRestore => Box::pin(restore::run(&env, &mut results, rounds)).await?,
        Group::Autoscaling => Box::pin(autoscaling::run(&env, &mut results, rounds)).await?,
        Group::Baking => Box::pin(baking::run(&env, &mut results)).await?,
        Group::Upgrade => Box::pin(life::upgrade(&env, &mut results)).await?,
        Group::HostLoss => Box::pin(host_loss::run(&env, &mut results)).await?,
        Group::Life => life::run(&env, &mut results, rounds).await?,
        Group::LoadBalancer => {
            Box::pin(services::load_balancer(&env, &mut results, rounds)).await?;
        }
        Group::Vip => Box::pin(vip::run(&env, &mut results, rounds)).await?,
        Group::WatchMemory => services::memory(&env, &mut results).await?,
        Group::Pace(pace::drains::WORKERS) => {
            Box::pin(pace::drains::run(&env, &mut results)).await?;
        }
        Group::Pace(workers) => Box::pin(pace::run(&env, &mut results, workers)).await?,
        Group::PaceMinors => Box::pin(pace::minors::run(&env, &mut results)).await?,
        Group::FleetCopies => {
            let mut operators = vec![("copies", &*arguments.operator)];
            operators.extend(arguments.baseline.as_deref().map(|path| ("baseline", path)));
            Box::pin(fleet::copies::run(&env, &mut results, &operators)).await?;
        }
        Group::Tenfold => {
            let own = std::env::current_exe()?.with_file_name("kubectl-guestcluster");
            let mut plugins = vec![("plugin", &*own)];
            plugins.extend(arguments.baseline.as_deref().map(|path| ("baseline", path)));
            Box::pin(fleet::tenfold::run(&env, &mut results, &plugins)).await?;
        }
        Group::FleetHanging => fleet::hanging::run(&env, &mut results).await?,
        Group::BridgeReplay(order) => bridge::replay::run(&env, &mut results, order).await?,
        Group::BridgeGuest(stack) | Group::BridgeUpgrade(stack) => {
            let upgrades = group == Group::BridgeUpgrade(stack);
            bridge::guest::run(&env, &mut results, stack, rounds, upgrades).await?;
        }
        Group::Growth => Box::pin(growth::run(&env, &mut results, rounds)).await?,
        Group::BridgeFleet(stack) => {
            bridge::fleet::run(&env, &mut results, stack).await?;
        }
    }
    results.write(&file)
}
