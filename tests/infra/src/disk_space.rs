//! Keeps guest kubelets, which see the run directory's filesystem, out of DiskPressure.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context, Result};
use nix::sys::statvfs::statvfs;
use tokio::process::Command;

use crate::process;

/// The kubelet's default `imagefs.available` threshold (pkg/kubelet/eviction), which the user-data
/// repeats.
const EVICTION_THRESHOLD_PERCENT: u64 = 15;
/// Upper estimate of what a run with two dozen machines writes.
const RUN_BYTES: u64 = 6 << 30;
/// What a run may add to that if it bakes images, since each machine then has a copy.
const BAKED_BYTES: u64 = 14 << 30;
/// Real hosts add their images, and the disks of VMs.
const REAL_HOSTS_BYTES: u64 = 14 << 30;
/// Room for copies of the node images' stores, and for a build beside the run.
const SPARE_BYTES: u64 = 4 << 30;
/// Apparent size of a run's own filesystem.
const OWN_BYTES: u64 = 128 << 30;

#[derive(Debug, PartialEq, Eq)]
enum Space {
    Ample,
    /// Enough bytes, but too small a share of a large disk.
    NearThreshold,
    Missing(u64),
}

/// Fails if a run does not fit into the empty directory `dir`. Mounts a filesystem there if guests
/// would otherwise evict their Pods.
pub async fn provide(dir: &Path, has_real_hosts: bool) -> Result<()> {
    let stats = statvfs(dir).with_context(|| format!("statvfs {}", dir.display()))?;
    let bytes = |blocks: u64| blocks.saturating_mul(stats.fragment_size());
    let more = if has_real_hosts { REAL_HOSTS_BYTES } else { 0 };
    match space(bytes(stats.blocks()), bytes(stats.blocks_available()), more) {
        Space::Ample => Ok(()),
        Space::NearThreshold => mount_own(dir).await,
        Space::Missing(bytes) => anyhow::bail!(
            "not enough disk space under {}: free another {} GiB",
            dir.display(),
            bytes.div_ceil(1 << 30),
        ),
    }
}

fn space(size: u64, free: u64, more: u64) -> Space {
    let needed = RUN_BYTES + SPARE_BYTES + more;
    match free.checked_sub(needed) {
        None => Space::Missing(needed - free),
        Some(left) if left < size / 100 * EVICTION_THRESHOLD_PERCENT + BAKED_BYTES => {
            Space::NearThreshold
        }
        Some(_) => Space::Ample,
    }
}

/// The sparse backing file is hidden under the mount, and is deleted with the directory.
async fn mount_own(dir: &Path) -> Result<()> {
    let image = dir.join("filesystem.img");
    File::create(&image)
        .and_then(|file| file.set_len(OWN_BYTES))
        .with_context(|| format!("cannot create {}", image.display()))?;
    let mut format = Command::new("mkfs.ext4");
    format.args(["-q", "-F", "-m", "0", "-O", "^has_journal"]);
    process::run(format.arg(&image)).await?;
    let mut mount = Command::new("mount");
    // With barriers, each fsync of an etcd would wait for the writes of all machines.
    mount.args(["-o", "loop,noatime,nobarrier,discard,noinit_itable"]);
    process::run(mount.arg(&image).arg(dir)).await?;
    Ok(fs::remove_dir(dir.join("lost+found"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_disk_needs_no_more_free_space_than_a_small_one() {
        const GIB: u64 = 1 << 30;
        assert_eq!(space(200 * GIB, 55 * GIB, 0), Space::Ample);
        assert_eq!(
            space(200 * GIB, 55 * GIB, REAL_HOSTS_BYTES),
            Space::NearThreshold
        );
        assert_eq!(space(200 * GIB, 45 * GIB, 0), Space::NearThreshold);
        assert_eq!(space(2000 * GIB, 10 * GIB, 0), Space::NearThreshold);
        assert_eq!(space(20 * GIB, 8 * GIB, 0), Space::Missing(2 * GIB));
    }
}
