//! A group of scenarios and what it needs from the local infrastructure.

use std::path::Path;
use std::time::Duration;

use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools::{Release, ensure_cluster_api};
use guestcluster_infra::up::UpOptions;

use super::{Needs, Scenario};

/// Builds something for a group, given the project's directory.
type Prepare = fn(&Path, &Progress) -> anyhow::Result<()>;

/// Builds something for the release that a group will run on.
type PrepareRelease = fn(Release, &Progress) -> anyhow::Result<()>;

/// Scenarios that run in order on one infrastructure and may share guests.
pub struct Group {
    /// Name on the command line.
    pub name: &'static str,
    /// Set if its dedicated infrastructure may run conda-forge's Kubernetes.
    pub prebuilt: Option<PrepareRelease>,
    pub(super) scenarios: Vec<Scenario>,
    pub(super) installs_operator: bool,
    pub(super) timeout: Option<Duration>,
    rig: Option<fn(&mut UpOptions)>,
    prepare: Option<Prepare>,
}

impl Group {
    /// A group on the shared infrastructure.
    pub fn new(name: &'static str, scenarios: fn() -> Vec<Scenario>) -> Self {
        Self {
            name,
            scenarios: scenarios(),
            prebuilt: None,
            installs_operator: false,
            timeout: None,
            rig: None,
            prepare: None,
        }
    }

    /// Runs the group on a dedicated infrastructure with these options.
    #[must_use]
    pub fn rig(mut self, change: fn(&mut UpOptions)) -> Self {
        self.rig = Some(change);
        self
    }

    /// Runs the group on a dedicated infrastructure that has no operator yet.
    #[must_use]
    pub const fn installs_operator(mut self) -> Self {
        self.installs_operator = true;
        self
    }

    /// Lets its dedicated infrastructure run conda-forge's Kubernetes. `build` runs first.
    #[must_use]
    pub fn prebuilt(mut self, build: PrepareRelease) -> Self {
        self.prebuilt = Some(build);
        self
    }

    /// Runs `build` first. Scenarios cannot download: their network namespace has no route out.
    #[must_use]
    pub fn prepare(mut self, build: Prepare) -> Self {
        self.prepare = Some(build);
        self
    }

    /// Overrides the time after which one scenario counts as hung.
    #[must_use]
    pub const fn timeout(mut self, minutes: u64) -> Self {
        self.timeout = Some(Duration::from_secs(minutes * 60));
        self
    }

    /// Whether a scenario needs the node image of the next Kubernetes minor.
    pub fn needs_upgrades(&self) -> bool {
        self.scenarios.iter().any(|scenario| scenario.upgrades)
    }

    /// Returns one group for each site profile that its scenarios need.
    pub(super) fn split_by_site(&self) -> impl Iterator<Item = Self> {
        let runs = self.scenarios.chunk_by(|a, b| a.site == b.site);
        runs.map(|scenarios| Self {
            scenarios: scenarios.to_vec(),
            ..*self
        })
    }

    fn site(&self) -> Option<&'static str> {
        self.scenarios.first()?.site
    }

    /// Identifies it among the selected groups.
    pub fn id(&self) -> String {
        self.names().next().unwrap_or_default()
    }

    /// Options of the group's dedicated infrastructure, or `None` if it uses the shared one.
    pub fn dedicated(&self, shared: &UpOptions) -> Option<UpOptions> {
        let mut options = UpOptions {
            // Names are limited to 12 characters.
            name: format!("{:.8}-own", shared.name),
            upgrades: self.needs_upgrades(),
            stock_disk: self.scenarios.iter().any(|s| s.needs == Needs::StockDisk),
            site: self.site().map(str::to_owned),
            ..shared.clone()
        };
        if let Some(change) = self.rig {
            change(&mut options);
        }
        (self.rig.is_some() || self.installs_operator).then_some(options)
    }

    /// Builds what the scenarios need besides the infrastructure.
    pub fn build(&self, project: &Path, progress: &Progress) -> anyhow::Result<()> {
        if self.scenarios.iter().any(|s| s.needs == Needs::ClusterApi) {
            ensure_cluster_api(progress)?;
        }
        self.prepare
            .map_or(Ok(()), |build| build(project, progress))
    }

    /// The scenarios, as GROUP/SCENARIO.
    pub fn names(&self) -> impl Iterator<Item = String> {
        self.scenarios
            .iter()
            .map(|scenario| format!("{}/{}", self.name, scenario.name))
    }
}
