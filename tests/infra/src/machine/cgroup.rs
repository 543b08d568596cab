//! Manages one cgroup per machine in every hierarchy, under a parent cgroup for the run.
//!
//! Supports the hybrid and unified layouts. Freezing and killing always use cgroup v2, because a
//! process frozen by v1 cannot be killed until it is thawed.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

/// Where all hierarchies are mounted.
pub(super) const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// CPU quota period in microseconds (the kernel default).
const CPU_PERIOD: u64 = 100_000;

/// Attempts and interval when waiting for processes to exit or freeze. Ten seconds allow for a
/// loaded system.
const POLL: (u32, Duration) = (500, Duration::from_millis(20));

/// A mounted cgroup hierarchy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hierarchy {
    /// Mount point.
    pub(super) mount: PathBuf,
    /// Mount options that identify a v1 hierarchy; `None` for v2.
    pub(super) v1_options: Option<String>,
}

impl Hierarchy {
    /// Lists the mounted hierarchies.
    pub(super) fn all() -> Result<Vec<Self>> {
        let mounts = fs::read_to_string("/proc/self/mounts").context("cannot read the mounts")?;
        let found = parse_hierarchies(&mounts);
        anyhow::ensure!(
            found.iter().any(|hierarchy| hierarchy.v1_options.is_none()),
            "no cgroup2 hierarchy is mounted under {CGROUP_ROOT}; it is required to freeze and kill machines"
        );
        Ok(found)
    }
}

fn parse_hierarchies(mounts: &str) -> Vec<Hierarchy> {
    let mut found = Vec::new();
    for line in mounts.lines() {
        let mut fields = line.split(' ').skip(1);
        let (Some(mount), Some(kind), Some(options)) =
            (fields.next(), fields.next(), fields.next())
        else {
            continue;
        };
        let v1_options = match kind {
            "cgroup" => Some(selecting_options(options)),
            "cgroup2" => None,
            _ => continue,
        };
        if Path::new(mount).starts_with(CGROUP_ROOT) {
            found.push(Hierarchy {
                mount: mount.into(),
                v1_options,
            });
        }
    }
    found
}

/// Keeps the options that identify a v1 hierarchy: controllers or `none,name=…`, and `xattr`.
fn selecting_options(options: &str) -> String {
    let generic = [
        "rw", "ro", "nosuid", "nodev", "noexec", "relatime", "noatime", "seclabel",
    ];
    let mut selecting: Vec<&str> = options
        .split(',')
        .filter(|option| !generic.contains(option) && !option.starts_with("release_agent="))
        .collect();
    if selecting.iter().any(|option| option.starts_with("name=")) {
        selecting.insert(0, "none");
    }
    selecting.join(",")
}

/// The cgroup of a run (`gc-<name>`) or machine (`gc-<name>/<machine>`) across all hierarchies.
#[derive(Debug, Clone)]
pub(super) struct Cgroup {
    path: PathBuf,
    hierarchies: Vec<Hierarchy>,
}

impl Cgroup {
    pub(super) fn for_run(name: &str) -> Result<Self> {
        Ok(Self {
            path: format!("gc-{name}").into(),
            hierarchies: Hierarchy::all()?,
        })
    }

    pub(super) fn for_machine(&self, id: &str) -> Self {
        Self {
            path: self.path.join(id),
            hierarchies: self.hierarchies.clone(),
        }
    }

    /// Returns each hierarchy with this cgroup's directory in it.
    pub(super) fn dirs(&self) -> Vec<(Hierarchy, PathBuf)> {
        let dir = |hierarchy: &Hierarchy| hierarchy.mount.join(&self.path);
        self.hierarchies
            .iter()
            .map(|hierarchy| (hierarchy.clone(), dir(hierarchy)))
            .collect()
    }

    /// Creates the cgroup if needed and sets its limits.
    pub(super) fn create(&self, cpus: u32, memory_bytes: u64) -> Result<()> {
        for (hierarchy, dir) in self.dirs() {
            self.create_dirs(&hierarchy)?;
            let quota = u64::from(cpus) * CPU_PERIOD;
            let limits = [
                ("memory.limit_in_bytes", memory_bytes.to_string()),
                ("memory.max", memory_bytes.to_string()),
                ("cpu.cfs_period_us", CPU_PERIOD.to_string()),
                ("cpu.cfs_quota_us", quota.to_string()),
                ("cpu.max", format!("{quota} {CPU_PERIOD}")),
            ];
            // Each hierarchy has the files of its own controllers only.
            for (file, value) in limits {
                write_if_exists(&dir.join(file), &value)?;
            }
        }
        Ok(())
    }

    /// Gives the cgroup `factor` times the default share of a busy CPU.
    pub(super) fn favour(&self, factor: u32) -> Result<()> {
        for (_, dir) in self.dirs() {
            write_if_exists(&dir.join("cpu.shares"), &(1024 * factor).to_string())?;
            write_if_exists(&dir.join("cpu.weight"), &(100 * factor).to_string())?;
        }
        Ok(())
    }

    /// Creates the cgroup and its ancestors, each configured to allow children.
    fn create_dirs(&self, hierarchy: &Hierarchy) -> Result<()> {
        let mut dir = hierarchy.mount.clone();
        for part in &self.path {
            if hierarchy.v1_options.is_none() {
                let _ = delegate(&dir);
            }
            let parent = dir.clone();
            dir.push(part);
            fs::create_dir_all(&dir)
                .with_context(|| format!("cannot create control group {}", dir.display()))?;
            // A new v1 cpuset is empty and rejects processes until both files are set.
            for file in ["cpuset.cpus", "cpuset.mems"] {
                if hierarchy.v1_options.is_some() && dir.join(file).exists() {
                    let value = fs::read_to_string(parent.join(file))?;
                    write_if_exists(&dir.join(file), value.trim())?;
                }
            }
            if hierarchy.v1_options.is_some() {
                write_if_exists(&dir.join("cgroup.clone_children"), "1")?;
            }
        }
        Ok(())
    }

    /// Returns whether the cgroup contains any process.
    pub(super) fn populated(&self) -> bool {
        self.unified().any(|dir| has_event(&dir, "populated 1"))
    }

    /// Lists the PIDs with this command name in the cgroup and its descendants.
    pub(super) fn processes_named(&self, name: &str) -> Vec<i32> {
        let mut found = Vec::new();
        for dir in self.unified() {
            collect_processes(&dir, &mut found);
        }
        let is_named = |pid: &i32| {
            let comm = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
            comm.trim_end() == name
        };
        found.retain(is_named);
        found
    }

    /// Freezes or thaws all processes.
    pub(super) fn set_frozen(&self, frozen: bool) -> Result<()> {
        let value = if frozen { "1" } else { "0" };
        for dir in self.unified() {
            fs::write(dir.join("cgroup.freeze"), value)
                .with_context(|| format!("cannot freeze or thaw {}", dir.display()))?;
            let desired = format!("frozen {value}");
            wait(|| has_event(&dir, &desired))
                .with_context(|| format!("{} did not report {desired}", dir.display()))?;
        }
        Ok(())
    }

    /// Kills all processes, even frozen ones. Succeeds if the cgroup is gone.
    pub(super) fn kill(&self) -> Result<()> {
        for dir in self.unified() {
            write_if_exists(&dir.join("cgroup.freeze"), "0")?;
            write_if_exists(&dir.join("cgroup.kill"), "1")?;
        }
        for (_, dir) in self.dirs() {
            thaw_v1(&dir);
        }
        Ok(())
    }

    /// Removes the cgroup tree once it is empty, and describes what was removed.
    pub(super) fn remove(&self) -> Result<Vec<String>> {
        let mut removed = Vec::new();
        for (_, dir) in self.dirs() {
            if dir.exists() {
                remove_tree(&dir)
                    .with_context(|| format!("cannot remove control group {}", dir.display()))?;
                removed.push(format!("control group {}", dir.display()));
            }
        }
        Ok(removed)
    }

    fn unified(&self) -> impl Iterator<Item = PathBuf> {
        self.dirs()
            .into_iter()
            .filter(|(hierarchy, _)| hierarchy.v1_options.is_none())
            .map(|(_, dir)| dir)
    }
}

/// Collects the PIDs of a v2 cgroup tree, skipping cgroups that disappear.
fn collect_processes(dir: &Path, found: &mut Vec<i32>) {
    let listed = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
    found.extend(listed.lines().filter_map(|pid| pid.parse::<i32>().ok()));
    for child in children(dir) {
        collect_processes(&child, found);
    }
}

/// runc freezes a container while it updates it, and a shutdown can end runc before it thaws that.
fn thaw_v1(dir: &Path) {
    // Only the freezer's hierarchy has this file, and a cgroup may disappear meanwhile.
    let state = dir.join("freezer.state");
    if state.exists() && fs::write(state, "THAWED").is_ok() {
        children(dir).for_each(|child| thaw_v1(&child));
    }
}

fn children(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
}

/// Returns whether `cgroup.events` contains `state`, such as `frozen 1`.
fn has_event(dir: &Path, state: &str) -> bool {
    let events = fs::read_to_string(dir.join("cgroup.events")).unwrap_or_default();
    events.lines().any(|line| line == state)
}

/// Enables all controllers of a v2 cgroup for its children.
fn delegate(dir: &Path) -> io::Result<()> {
    let controllers = fs::read_to_string(dir.join("cgroup.controllers"))?;
    let desired: Vec<String> = controllers
        .split_whitespace()
        .map(|name| format!("+{name}"))
        .collect();
    fs::write(dir.join("cgroup.subtree_control"), desired.join(" "))
}

/// Writes a control file that not every hierarchy has.
fn write_if_exists(file: &Path, value: &str) -> Result<()> {
    if !file.exists() {
        return Ok(());
    }
    fs::write(file, value).with_context(|| format!("cannot write {value} to {}", file.display()))
}

/// Removes a cgroup tree bottom-up, waiting for killed processes to exit.
fn remove_tree(dir: &Path) -> Result<()> {
    let children: Vec<PathBuf> = match fs::read_dir(dir) {
        Ok(entries) => entries
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| path.is_dir())
            .collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    for child in children {
        remove_tree(&child)?;
    }
    wait(|| match fs::remove_dir(dir) {
        Ok(()) => true,
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    })
    .context("the cgroup still has processes")
}

fn wait(mut done: impl FnMut() -> bool) -> Result<()> {
    for _ in 0..POLL.0 {
        if done() {
            return Ok(());
        }
        thread::sleep(POLL.1);
    }
    anyhow::bail!("timed out after {:?}", POLL.1 * POLL.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_hybrid_layout() {
        let mounts = "tmpfs /sys/fs/cgroup tmpfs rw,relatime,mode=755 0 0
cgroup /sys/fs/cgroup/cpu,cpuacct cgroup rw,nosuid,relatime,cpu,cpuacct 0 0
cgroup /sys/fs/cgroup/systemd cgroup rw,xattr,name=systemd 0 0
cgroup2 /sys/fs/cgroup/unified cgroup2 rw,nosuid,relatime 0 0
cgroup2 /mnt/elsewhere cgroup2 rw 0 0
";
        let found: Vec<_> = parse_hierarchies(mounts)
            .into_iter()
            .map(|hierarchy| (hierarchy.mount, hierarchy.v1_options))
            .collect();
        assert_eq!(
            found,
            [
                (
                    "/sys/fs/cgroup/cpu,cpuacct".into(),
                    Some("cpu,cpuacct".to_owned())
                ),
                (
                    "/sys/fs/cgroup/systemd".into(),
                    Some("none,xattr,name=systemd".to_owned())
                ),
                ("/sys/fs/cgroup/unified".into(), None),
            ]
        );
    }

    #[test]
    fn parses_unified_layout() {
        let mounts =
            "cgroup2 /sys/fs/cgroup cgroup2 rw,nosuid,nodev,noexec,relatime,nsdelegate 0 0\n";
        let found = parse_hierarchies(mounts);
        assert_eq!(
            found,
            [Hierarchy {
                mount: "/sys/fs/cgroup".into(),
                v1_options: None
            }]
        );
    }
}
