//! Benchmarks on the local infrastructure: prints figures and ratios, asserts nothing.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Parser;
use guestcluster_e2e::bench::{Figures, fleet, guest, life};
use guestcluster_e2e::bridge::bench::{self as bridge, Contender};
use guestcluster_e2e::install::install_operator;
use guestcluster_e2e::stage::{Place, Stage};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools::ensure_cluster_api;
use guestcluster_infra::up::{Infra, UpOptions, down, up};

/// Measures groups, each on an infrastructure of its own.
#[derive(Parser)]
struct Arguments {
    /// Groups, or parts of groups; all if none is named.
    names: Vec<String>,
    /// Write the figures as a flat JSON object.
    #[arg(long)]
    json: Option<PathBuf>,
    /// How often each thing is measured that is measured more than once; the median counts.
    #[arg(long)]
    rounds: Option<usize>,
    /// The operator's static binary.
    #[arg(long)]
    operator: PathBuf,
    /// The project's folder, for the chart.
    #[arg(long, default_value = ".")]
    project: PathBuf,
    /// Already inside the network of the infrastructure of this group.
    #[arg(long, hide = true, value_parser = Group::parse)]
    inside: Option<Group>,
}

/// What is measured on one infrastructure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Group {
    /// Time to a Ready guest, beside a yardstick driven by hand.
    Guest,
    /// What upgrades, repairs and other changes take, beside bare joins.
    Life,
    /// Memory and pace with 200 guests on paper.
    Fleet,
    /// A guest of Cluster API beside one of ours.
    BridgeGuest,
    /// A hundred of them on paper, of one contender: what another left behind would count for it.
    BridgeFleet(Contender),
}

impl Group {
    const ALL: [Self; 6] = [
        Self::Guest,
        Self::Life,
        Self::Fleet,
        Self::BridgeGuest,
        Self::BridgeFleet(Contender::Capk),
        Self::BridgeFleet(Contender::Native),
    ];

    fn name(self) -> String {
        match self {
            Self::Guest => "guest".to_owned(),
            Self::Life => "life".to_owned(),
            Self::Fleet => "fleet".to_owned(),
            Self::BridgeGuest => "bridge/guest".to_owned(),
            Self::BridgeFleet(contender) => format!("bridge/fleet/{}", contender.name()),
        }
    }

    fn parse(name: &str) -> Result<Self, String> {
        let mut all = Self::ALL.into_iter();
        all.find(|group| group.name() == name)
            .ok_or_else(|| format!("no group is called {name:?}"))
    }

    /// Whether `name` is the group's or that of a whole that it is a part of.
    fn is_in(self, name: &str) -> bool {
        let own = self.name();
        let rest = own.strip_prefix(name);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Five members take five hosts, and many machines on paper take room.
    const fn hosts(self) -> u8 {
        match self {
            Self::Guest | Self::BridgeGuest => 4,
            Self::Life => 5,
            Self::Fleet => 100,
            Self::BridgeFleet(_) => 30,
        }
    }

    /// Whether its machines exist on paper alone.
    const fn is_on_paper(self) -> bool {
        matches!(self, Self::Fleet | Self::BridgeFleet(_))
    }

    /// Whether Cluster API's controllers are needed.
    fn needs_peers(self) -> bool {
        matches!(self, Self::BridgeGuest | Self::BridgeFleet(Contender::Capk))
    }

    /// How often it measures if nobody says so. A guest of Cluster API takes minutes.
    const fn rounds(self) -> usize {
        match self {
            Self::Guest | Self::Life => 3,
            Self::Fleet | Self::BridgeGuest | Self::BridgeFleet(_) => 1,
        }
    }

    /// Parts of a whole come one after another, each on one of its own.
    fn infra(self) -> String {
        let name = self.name();
        format!("bench-{}", name.split('/').next().unwrap_or_default())
    }
}

/// The groups that names stand for, in their order.
fn selected(names: &[String]) -> anyhow::Result<Vec<Group>> {
    for name in names {
        let is_known = Group::ALL.into_iter().any(|group| group.is_in(name));
        let known = Group::ALL.map(Group::name).join(", ");
        anyhow::ensure!(is_known, "no group is called {name:?}; there are {known}");
    }
    let is_named = |group: &Group| names.is_empty() || names.iter().any(|name| group.is_in(name));
    Ok(Group::ALL.into_iter().filter(is_named).collect())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    if let Some(group) = arguments.inside {
        return measure(&arguments, group).await;
    }
    let groups = selected(&arguments.names)?;
    if groups.iter().any(|group| group.needs_peers()) {
        // It asks the module registry, which is not to be reached from inside.
        tokio::task::spawn_blocking(|| ensure_cluster_api(&Progress::detect())).await??;
    }
    let mut all = Figures::default();
    for group in groups {
        all.extend(enter(&arguments, group).await?);
    }
    all.compare(Contender::Capk.name(), Contender::Native.name());
    match &arguments.json {
        Some(file) => all.write(file),
        None => Ok(()),
    }
}

/// Brings the group's infrastructure up, measures inside its network, and takes it down.
async fn enter(arguments: &Arguments, group: Group) -> anyhow::Result<Figures> {
    let options = UpOptions {
        name: group.infra(),
        hosts: group.hosts(),
        paper: group.is_on_paper(),
        upgrades: group == Group::Life,
        operator_binary: Some(arguments.operator.clone()),
        ..UpOptions::default()
    };
    let infra = up(options, &Progress::detect()).await?;
    let figures = infra.run_dir().root().join("figures.json");
    let status = infra
        .command(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .arg("--inside")
        .arg(group.name())
        .status()
        .context("cannot enter the infrastructure's network")?;
    let measured = Figures::read(&figures);
    down(&group.infra()).await?;
    anyhow::ensure!(status.success(), "group {} was not measured", group.name());
    measured
}

async fn measure(arguments: &Arguments, group: Group) -> anyhow::Result<()> {
    let infra = Infra::open(&group.infra()).await?;
    let file = infra.run_dir().root().join("figures.json");
    let stage = Stage::set(Place::Local(Box::new(infra)), &arguments.project, false).await?;
    let rounds = arguments.rounds.unwrap_or(group.rounds());
    let mut figures = Figures::default();
    if matches!(group, Group::Guest | Group::Life | Group::Fleet) {
        install_operator(&stage).await?;
    }
    match group {
        Group::Guest => guest::run(&stage, &mut figures, rounds).await?,
        Group::Life => life::run(&stage, &mut figures, rounds).await?,
        Group::Fleet => fleet::run(&stage, &mut figures).await?,
        Group::BridgeGuest => bridge::guest::run(&stage, &mut figures, rounds).await?,
        Group::BridgeFleet(contender) => {
            bridge::fleet::run(&stage, &mut figures, contender).await?;
        }
    }
    figures.write(&file)
}

#[cfg(test)]
mod tests {
    use super::{Group, selected};

    fn names(wanted: &[&str]) -> Vec<String> {
        let wanted: Vec<_> = wanted.iter().map(|&name| name.to_owned()).collect();
        selected(&wanted)
            .unwrap()
            .into_iter()
            .map(Group::name)
            .collect()
    }

    #[test]
    fn a_name_stands_for_all_of_its_parts() {
        assert_eq!(
            names(&["bridge/fleet"]),
            ["bridge/fleet/capk", "bridge/fleet/native"]
        );
        assert_eq!(names(&["bridge"]).len(), 3);
        assert_eq!(names(&["fleet"]), ["fleet"]);
        assert_eq!(names(&[]).len(), Group::ALL.len());
        assert!(selected(&["bri".to_owned()]).is_err());
    }
}
