//! Options of the local infrastructure's runner.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use crate::addresses::MAX_HOSTS;
use crate::node_image::NodeImage;
use crate::real_hosts::{Accelerator, RealHosts};
use crate::run_dir::RunDir;
use crate::sites::Site;
use crate::tools::Release;

/// Waits that stand in for real hardware. They cost no CPU time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delays {
    /// From a running VMI to the start of its init system.
    pub boot: Duration,
    /// To fill a machine's disk, whether by a clone or by the VM's own import.
    pub disk: Duration,
    /// To shut a fake VM down.
    #[serde(default)]
    pub shutdown: Duration,
}

impl Delays {
    /// Returns the model of real hardware, or no delays.
    pub const fn new(enabled: bool) -> Self {
        let (boot, disk, shutdown) = if enabled { (40, 15, 10) } else { (0, 0, 0) };
        Self {
            boot: Duration::from_secs(boot),
            disk: Duration::from_secs(disk),
            shutdown: Duration::from_secs(shutdown),
        }
    }
}

/// Runner options, written to a file by `up`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunnerOptions {
    /// The name of the infrastructure.
    pub name: String,
    /// The Kubernetes release of `programs` and `image`.
    #[serde(default)]
    pub release: Release,
    /// Number of hosts.
    pub hosts: u8,
    /// Number of fake hosts beside real ones.
    #[serde(default)]
    pub extra_fake_hosts: u8,
    /// Use fake VMs: VMIs become Running without booting anything.
    pub fake_vms: bool,
    /// Delays of each machine.
    #[serde(default)]
    pub delays: Delays,
    /// Directory of the binaries.
    pub programs: PathBuf,
    /// The platform that it models.
    #[serde(default)]
    pub site: Site,
    /// Directory of the site's own control-plane binaries.
    pub site_programs: Option<PathBuf>,
    /// Directory of the CDI CRDs.
    pub cdi_crds: PathBuf,
    /// Node image with the infrastructure's Kubernetes version; `None` with fake VMs.
    pub image: Option<NodeImage>,
    /// Node image of the next minor version, if requested for upgrade tests.
    pub next_image: Option<NodeImage>,
    /// A disk without Kubernetes, from which the operator bakes images on fake hosts.
    pub stock_image: Option<NodeImage>,
    /// Set if the hosts are real.
    pub real: Option<RealHosts>,
    /// The NetworkPolicy engine of fake hosts. Fake VMs need none.
    pub policy_engine: Option<PathBuf>,
    /// The helper that starts machines.
    pub machine_helper: PathBuf,
    /// The static binary that Pods of the operator's image run.
    pub operator_binary: Option<PathBuf>,
}

impl RunnerOptions {
    /// Reads the options from the run directory.
    pub fn read(run: &RunDir) -> anyhow::Result<Self> {
        let file = run.options();
        let text = std::fs::read_to_string(&file)
            .with_context(|| format!("cannot read {}", file.display()))?;
        serde_json::from_str(&text).with_context(|| format!("cannot parse {}", file.display()))
    }

    /// Writes the options to the run directory.
    pub fn write(&self, run: &RunDir) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self)?;
        std::fs::write(run.options(), text).context("cannot write the runner's options")
    }

    /// Validates the options.
    pub fn validate(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            (1..=MAX_HOSTS).contains(&self.hosts.saturating_add(self.extra_fake_hosts)),
            "the number of hosts must be 1 to {MAX_HOSTS}"
        );
        anyhow::ensure!(
            self.fake_vms || self.image.is_some(),
            "a node image is required unless all VMs are fake (--fake-vms)"
        );
        Ok(())
    }

    /// Returns whether CDI and the CSI driver are upstream's.
    pub fn has_upstream_images(&self) -> bool {
        self.real.as_ref().is_some_and(|real| {
            real.upstream
                .iter()
                .any(crate::real_hosts::Upstream::has_cdi)
        })
    }

    /// Returns whether KubeVirt's CSI driver can run.
    pub fn has_csi_driver(&self) -> bool {
        self.real.iter().any(|real| real.upstream.is_some())
    }

    /// Returns whether real hosts can run two VMs. An emulated control plane alone fills two cores.
    pub fn carries_two_vms(&self) -> bool {
        let has_cores = std::thread::available_parallelism().is_ok_and(|cores| cores.get() >= 4);
        let real = self.real.as_ref();
        real.is_some_and(|real| has_cores || real.accelerator == Accelerator::Kvm)
    }

    /// Lists the available node images.
    pub fn images(&self) -> impl Iterator<Item = &NodeImage> {
        self.image
            .iter()
            .chain(&self.next_image)
            .chain(&self.stock_image)
    }

    /// Returns the path of a binary.
    pub fn binary(&self, name: &str) -> PathBuf {
        let own = self.site_programs.as_ref().map(|dir| dir.join(name));
        own.filter(|path| path.exists())
            .unwrap_or_else(|| self.programs.join(name))
    }
}
