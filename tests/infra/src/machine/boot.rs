//! Boot configuration that the machine host passes to the helper binary.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::cgroup::Hierarchy;

/// Everything PID 1 needs to set up a machine.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct BootConfig {
    /// Host name.
    pub(super) hostname: String,
    /// Number of CPUs.
    pub(super) cpus: u32,
    /// Memory in bytes.
    pub(super) memory_bytes: u64,
    /// Machine ID, as 32 hex digits.
    pub(super) machine_id: String,
    /// Path of the network namespace.
    pub(super) network: PathBuf,
    /// Each cgroup hierarchy with the machine's directory in it.
    pub(super) cgroups: Vec<(Hierarchy, PathBuf)>,
    /// Read-only overlayfs layers, topmost first.
    pub(super) lower: Vec<PathBuf>,
    /// Writable overlayfs layer.
    pub(super) upper: PathBuf,
    /// overlayfs work directory.
    pub(super) work: PathBuf,
    /// Source and target of bind mounts for shared paths, and for state that cannot be on overlayfs.
    pub(super) state: Vec<(PathBuf, PathBuf)>,
    /// Mount point of the root filesystem.
    pub(super) root: PathBuf,
    /// Directory for the /proc and /sys overrides, recreated at each start.
    pub(super) files: PathBuf,
    /// Console log file.
    pub(super) console: PathBuf,
    /// DNS server.
    pub(super) name_server: Ipv4Addr,
    /// Time until init starts.
    pub(super) delay: std::time::Duration,
}

impl BootConfig {
    pub(super) fn write(&self, path: &Path) -> Result<()> {
        fs::write(path, serde_json::to_vec_pretty(self)?)
            .with_context(|| format!("cannot write {}", path.display()))
    }

    pub(super) fn read(path: &Path) -> Result<Self> {
        let text = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        serde_json::from_slice(&text).with_context(|| format!("{} is not valid", path.display()))
    }
}
