//! Preflight check for free disk space.

use std::path::Path;

use anyhow::{Context, Result};
use nix::sys::statvfs::statvfs;

/// The kubelet's default `imagefs.available` threshold (pkg/kubelet/eviction), which the user-data
/// repeats. Guest kubelets see the local filesystem.
const EVICTION_THRESHOLD_PERCENT: u64 = 15;
/// Upper estimate of what a run with two dozen machines writes.
const RUN_BYTES: u64 = 6 << 30;

/// Fails if guests would soon hit DiskPressure on the filesystem of `dir`.
///
/// All guests would stop scheduling Pods at once, with no hint that the local disk is the cause.
pub fn check(dir: &Path) -> Result<()> {
    let stats = statvfs(dir).with_context(|| format!("statvfs {}", dir.display()))?;
    let bytes = |blocks: u64| blocks.saturating_mul(stats.fragment_size());
    let (size, free) = (bytes(stats.blocks()), bytes(stats.blocks_available()));
    let shortfall = shortfall(size, free);
    anyhow::ensure!(
        shortfall == 0,
        "not enough disk space under {}: guest kubelets evict Pods below \
         {EVICTION_THRESHOLD_PERCENT}% free; free another {} GiB",
        dir.display(),
        shortfall.div_ceil(1 << 30),
    );
    Ok(())
}

/// Returns how many bytes must be freed.
fn shortfall(size: u64, free: u64) -> u64 {
    (size / 100 * EVICTION_THRESHOLD_PERCENT + RUN_BYTES).saturating_sub(free)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requires_headroom_above_eviction_threshold() {
        const GIB: u64 = 1 << 30;
        assert_eq!(shortfall(200 * GIB, 40 * GIB), 0);
        assert!(shortfall(200 * GIB, 35 * GIB) > 0);
        assert_eq!(shortfall(0, 0), RUN_BYTES);
    }
}
