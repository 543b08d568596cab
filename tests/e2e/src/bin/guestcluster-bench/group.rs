//! The benchmark groups, and what each needs.

use guestcluster_e2e::bench::pace::drains;
use guestcluster_e2e::bridge::bench::{Stack, replay::Order};

/// Benchmarks that share an infrastructure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    /// Time from the autoscaler's request to a new VM.
    Autoscaling,
    /// Backups of a standalone etcd, against stock tools. Needs no infrastructure.
    BackupSave,
    /// Restores of a one-machine guest, against its creation plus etcdutl.
    BackupRestore,
    /// Time to a Ready guest with a baked image, against a prebuilt one.
    Baking,
    /// The requests that an upgrade of a real guest loses.
    Upgrade,
    /// Time to create one machine and six, and to add two members.
    Growth,
    /// What returns when, after a host has died.
    HostLoss,
    /// Remediation and scaling.
    Life,
    /// Changes of a fake guest with this many workers, against their limits.
    Pace(usize),
    /// Three minors in one edit, against three edits.
    PaceMinors,
    /// Memory and CPU with 1,000 copies of a fake guest of 3 + 3.
    FleetCopies,
    /// The plugin's commands and the operator's loops, at a usual size and at ten times that.
    Tenfold,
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
    const ALL: [Self; 26] = [
        Self::Autoscaling,
        Self::Baking,
        Self::BackupSave,
        Self::BackupRestore,
        Self::Upgrade,
        Self::Growth,
        Self::HostLoss,
        Self::Life,
        Self::Pace(3),
        Self::Pace(drains::WORKERS),
        Self::Pace(100),
        Self::PaceMinors,
        Self::FleetCopies,
        Self::FleetHanging,
        Self::Tenfold,
        Self::LoadBalancer,
        Self::WatchMemory,
        Self::Vip,
        Self::BridgeGuest(Stack::Capk),
        Self::BridgeGuest(Stack::Native),
        Self::BridgeUpgrade(Stack::Capk),
        Self::BridgeUpgrade(Stack::Native),
        Self::BridgeFleet(Stack::Capk),
        Self::BridgeFleet(Stack::Native),
        Self::BridgeReplay(Order::Operator),
        Self::BridgeReplay(Order::VmsLast),
    ];

    pub(crate) fn name(self) -> String {
        match self {
            Self::Autoscaling => "autoscaling".to_owned(),
            Self::BackupSave => "backup/save".to_owned(),
            Self::BackupRestore => "backup/restore".to_owned(),
            Self::Baking => "baking".to_owned(),
            Self::Upgrade => "upgrade".to_owned(),
            Self::HostLoss => "host-loss".to_owned(),
            Self::Life => "life".to_owned(),
            Self::Pace(workers) => format!("pace/{workers}"),
            Self::PaceMinors => "pace/minors".to_owned(),
            Self::FleetCopies => "fleet/copies".to_owned(),
            Self::Tenfold => "tenfold".to_owned(),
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

    pub(crate) fn parse(name: &str) -> Result<Self, String> {
        let mut all = Self::ALL.into_iter();
        all.find(|group| group.name() == name)
            .ok_or_else(|| format!("unknown group {name:?}"))
    }

    /// Whether `name` is this group or one of its parents.
    pub(crate) fn matches(self, name: &str) -> bool {
        let own = self.name();
        let rest = own.strip_prefix(name);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Five etcd members need five hosts, and fake VMs consume capacity too.
    pub(crate) const fn hosts(self) -> u8 {
        match self {
            Self::Autoscaling
            | Self::BackupRestore
            | Self::BridgeGuest(_)
            | Self::LoadBalancer
            | Self::Vip
            | Self::FleetHanging
            | Self::FleetCopies
            | Self::Tenfold
            | Self::Baking
            | Self::HostLoss
            | Self::WatchMemory => 4,
            Self::Growth | Self::Upgrade | Self::Life | Self::BridgeUpgrade(_) => 5,
            Self::BackupSave => 0,
            Self::Pace(_) | Self::PaceMinors => 8,
            Self::BridgeFleet(_) | Self::BridgeReplay(_) => 30,
        }
    }

    pub(crate) const fn uses_fake_vms(self) -> bool {
        matches!(
            self,
            Self::Pace(_)
                | Self::PaceMinors
                | Self::FleetCopies
                | Self::Tenfold
                | Self::FleetHanging
                | Self::BridgeFleet(_)
                | Self::BridgeReplay(_)
        )
    }

    pub(crate) fn needs_cluster_api(self) -> bool {
        matches!(
            self,
            Self::BridgeGuest(Stack::Capk)
                | Self::BridgeFleet(Stack::Capk)
                | Self::BridgeUpgrade(Stack::Capk)
        )
    }

    /// The default number of samples. A Cluster API guest takes minutes.
    pub(crate) const fn rounds(self) -> usize {
        match self {
            Self::Autoscaling
            | Self::BackupRestore
            | Self::BackupSave
            | Self::Growth
            | Self::Life
            | Self::Vip
            | Self::LoadBalancer => 3,
            Self::Pace(_)
            | Self::PaceMinors
            | Self::FleetCopies
            | Self::Tenfold
            | Self::FleetHanging
            | Self::BridgeReplay(_)
            | Self::BridgeGuest(_)
            | Self::BridgeUpgrade(_)
            | Self::BridgeFleet(_)
            | Self::Baking
            | Self::Upgrade
            | Self::HostLoss
            | Self::WatchMemory => 1,
        }
    }

    /// Whether a round leaves its fleet behind, so that the next needs a fresh infrastructure.
    pub(crate) const fn leaves_fleet(self) -> bool {
        self.uses_fake_vms() || matches!(self, Self::WatchMemory | Self::Upgrade | Self::HostLoss)
    }

    /// The infrastructure's name, of at most 12 characters. Subgroups run sequentially and can reuse it.
    pub(crate) fn infra(self) -> String {
        let name = self.name();
        format!("bench-{:.6}", name.split('/').next().unwrap_or_default())
    }
}

/// Resolves names to groups, in run order.
pub(crate) fn selected(names: &[String]) -> anyhow::Result<Vec<Group>> {
    for name in names {
        let is_known = Group::ALL.into_iter().any(|group| group.matches(name));
        let known = Group::ALL.map(Group::name).join(", ");
        anyhow::ensure!(is_known, "unknown group {name:?}; expected one of {known}");
    }
    let is_named = |group: &Group| names.is_empty() || names.iter().any(|name| group.matches(name));
    Ok(Group::ALL.into_iter().filter(is_named).collect())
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
        assert_eq!(names(&["bridge"]).len(), 8);
        assert_eq!(names(&["fleet"]), ["fleet/copies", "fleet/hanging"]);
        assert_eq!(names(&[]).len(), Group::ALL.len());
        assert!(selected(&["bri".to_owned()]).is_err());
    }
}
