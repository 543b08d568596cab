//! Runs benchmarks on the local infrastructure. Prints results and ratios, and asserts nothing.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Parser;
use guestcluster_e2e::bench::{
    Results, autoscaling, backup, fleet, growth, guest, life, restore, services, vip,
};
use guestcluster_e2e::bridge::bench::{self as bridge, Stack, replay::Order};
use guestcluster_e2e::compat::release;
use guestcluster_e2e::env::{Backend, TestEnv};
use guestcluster_e2e::install::{install_chart, install_operator};
use guestcluster_infra::options::Delays;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools::ensure_cluster_api;
use guestcluster_infra::up::{Infra, UpOptions, down, up};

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

/// Benchmarks that share an infrastructure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Group {
    /// Time from the autoscaler's request to a new VM.
    Autoscaling,
    /// Backups of a standalone etcd, against stock tools. Needs no infrastructure.
    BackupSave,
    /// Restores of a one-machine guest, against its creation plus etcdutl.
    BackupRestore,
    /// Time to a Ready guest, against a baseline without the operator.
    Guest,
    /// Time to create one machine and six, and to add two members.
    Growth,
    /// Upgrades, remediation and scaling, against baseline joins.
    Life,
    /// Memory, CPU and writes of up to 1,000 idle fake guests.
    FleetScale,
    /// Memory with 1,000 copies of a fake guest of 3 + 3.
    FleetCopies,
    /// Reaction time for one guest while others hang, against a quiet fleet.
    FleetHanging,
    /// A guest's LoadBalancer Services, against Services of the infrastructure.
    LoadBalancer,
    /// Memory for each guest whose Services are watched.
    WatchMemory,
    /// Failover of a VIP endpoint.
    Vip,
    /// A Cluster API guest against a GuestCluster.
    BridgeGuest(Stack),
    /// The same guest, which is then upgraded.
    BridgeUpgrade(Stack),
    /// 100 fake guests. Each stack gets a fresh infrastructure, so leftovers cannot skew its
    /// results.
    BridgeFleet(Stack),
    /// The writes for the same guests without any controller.
    BridgeReplay(Order),
}

impl Group {
    const ALL: [Self; 21] = [
        Self::Autoscaling,
        Self::BackupSave,
        Self::BackupRestore,
        Self::Guest,
        Self::Growth,
        Self::Life,
        Self::FleetScale,
        Self::FleetCopies,
        Self::FleetHanging,
        Self::LoadBalancer,
        Self::WatchMemory,
        Self::Vip,
        Self::BridgeGuest(Stack::Capk),
        Self::BridgeGuest(Stack::Native),
        Self::BridgeGuest(Stack::Provider),
        Self::BridgeUpgrade(Stack::Capk),
        Self::BridgeUpgrade(Stack::Native),
        Self::BridgeFleet(Stack::Capk),
        Self::BridgeFleet(Stack::Native),
        Self::BridgeReplay(Order::Operator),
        Self::BridgeReplay(Order::VmsLast),
    ];

    fn name(self) -> String {
        match self {
            Self::Autoscaling => "autoscaling".to_owned(),
            Self::BackupSave => "backup/save".to_owned(),
            Self::BackupRestore => "backup/restore".to_owned(),
            Self::Guest => "guest".to_owned(),
            Self::Life => "life".to_owned(),
            Self::FleetScale => "fleet/scale".to_owned(),
            Self::FleetCopies => "fleet/copies".to_owned(),
            Self::FleetHanging => "fleet/hanging".to_owned(),
            Self::BridgeReplay(order) => format!("bridge/fleet/{}", order.name()),
            Self::LoadBalancer => "services/load-balancer".to_owned(),
            Self::Vip => "services/vip".to_owned(),
            Self::WatchMemory => "services/memory".to_owned(),
            Self::BridgeGuest(stack) => format!("bridge/guest/{}", stack.name()),
            Self::BridgeUpgrade(stack) => format!("bridge/upgrade/{}", stack.name()),
            Self::Growth => "growth".to_owned(),
            Self::BridgeFleet(stack) => format!("bridge/fleet/{}", stack.name()),
        }
    }

    fn parse(name: &str) -> Result<Self, String> {
        let mut all = Self::ALL.into_iter();
        all.find(|group| group.name() == name)
            .ok_or_else(|| format!("unknown group {name:?}"))
    }

    /// Whether `name` is this group or one of its parents.
    fn matches(self, name: &str) -> bool {
        let own = self.name();
        let rest = own.strip_prefix(name);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Five etcd members need five hosts, and fake VMs consume capacity too.
    const fn hosts(self) -> u8 {
        match self {
            Self::Guest
            | Self::Autoscaling
            | Self::BackupRestore
            | Self::BridgeGuest(_)
            | Self::LoadBalancer
            | Self::Vip
            | Self::FleetHanging
            | Self::FleetCopies
            | Self::WatchMemory => 4,
            Self::Growth | Self::Life | Self::BridgeUpgrade(_) => 5,
            Self::BackupSave => 0,
            Self::FleetScale => 80,
            Self::BridgeFleet(_) | Self::BridgeReplay(_) => 30,
        }
    }

    const fn uses_fake_vms(self) -> bool {
        matches!(
            self,
            Self::FleetScale
                | Self::FleetCopies
                | Self::FleetHanging
                | Self::BridgeFleet(_)
                | Self::BridgeReplay(_)
        )
    }

    fn needs_cluster_api(self) -> bool {
        matches!(
            self,
            Self::BridgeGuest(Stack::Capk | Stack::Provider)
                | Self::BridgeFleet(Stack::Capk)
                | Self::BridgeUpgrade(Stack::Capk)
        )
    }

    /// The default number of samples. A Cluster API guest takes minutes.
    const fn rounds(self) -> usize {
        match self {
            Self::Autoscaling
            | Self::BackupRestore
            | Self::BackupSave
            | Self::Guest
            | Self::Growth
            | Self::Life
            | Self::Vip
            | Self::LoadBalancer => 3,
            Self::FleetScale
            | Self::FleetCopies
            | Self::FleetHanging
            | Self::BridgeReplay(_)
            | Self::BridgeGuest(_)
            | Self::BridgeUpgrade(_)
            | Self::BridgeFleet(_)
            | Self::WatchMemory => 1,
        }
    }

    /// The infrastructure's name, of at most 12 characters. Subgroups run sequentially and can reuse it.
    fn infra(self) -> String {
        let name = self.name();
        format!("bench-{:.6}", name.split('/').next().unwrap_or_default())
    }
}

/// Resolves names to groups, in run order.
fn selected(names: &[String]) -> anyhow::Result<Vec<Group>> {
    for name in names {
        let is_known = Group::ALL.into_iter().any(|group| group.matches(name));
        let known = Group::ALL.map(Group::name).join(", ");
        anyhow::ensure!(is_known, "unknown group {name:?}; expected one of {known}");
    }
    let is_named = |group: &Group| names.is_empty() || names.iter().any(|name| group.matches(name));
    Ok(Group::ALL.into_iter().filter(is_named).collect())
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
        results.add_medians(name, runs);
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
    let options = UpOptions {
        name: group.infra(),
        hosts: group.hosts(),
        fake_vms: group.uses_fake_vms(),
        delays: Delays::new(arguments.delays),
        upgrades: matches!(group, Group::Life | Group::BridgeUpgrade(_)),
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
        install_chart(&env, &chart.to_string_lossy(), &[]).await?;
    } else if !group.matches("bridge") {
        install_operator(&env).await?;
    }
    match group {
        Group::BackupSave => anyhow::bail!("backup/save runs without an infrastructure"),
        Group::BackupRestore => Box::pin(restore::run(&env, &mut results, rounds)).await?,
        Group::Autoscaling => Box::pin(autoscaling::run(&env, &mut results, rounds)).await?,
        Group::Guest => guest::run(&env, &mut results, rounds).await?,
        Group::Life => life::run(&env, &mut results, rounds).await?,
        Group::LoadBalancer => {
            Box::pin(services::load_balancer(&env, &mut results, rounds)).await?;
        }
        Group::Vip => Box::pin(vip::run(&env, &mut results, rounds)).await?,
        Group::WatchMemory => services::memory(&env, &mut results).await?,
        Group::FleetScale => fleet::scale::run(&env, &mut results).await?,
        Group::FleetCopies => {
            Box::pin(fleet::copies::run(&env, &mut results, &arguments.operator)).await?;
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

#[cfg(test)]
mod tests {
    use super::{Group, selected};

    fn names(desired: &[&str]) -> Vec<String> {
        let desired: Vec<_> = desired.iter().map(|&name| name.to_owned()).collect();
        selected(&desired)
            .unwrap()
            .into_iter()
            .map(Group::name)
            .collect()
    }

    #[test]
    fn name_selects_subgroups() {
        assert_eq!(
            names(&["bridge/fleet"]),
            [
                "bridge/fleet/capk",
                "bridge/fleet/native",
                "bridge/fleet/replay",
                "bridge/fleet/vms-last"
            ]
        );
        assert_eq!(names(&["bridge"]).len(), 9);
        assert_eq!(
            names(&["fleet"]),
            ["fleet/scale", "fleet/copies", "fleet/hanging"]
        );
        assert_eq!(names(&[]).len(), Group::ALL.len());
        assert!(selected(&["bri".to_owned()]).is_err());
    }
}
