//! Raises kernel limits that are too low for many machines.

use std::fs;

use anyhow::{Context, Result};

/// Each machine uses about two dozen of root's inotify instances, so five exhaust the default of
/// 128.
const INOTIFY_INSTANCES: (&str, u64) = ("/proc/sys/fs/inotify/max_user_instances", 1024);

/// Raises the limits to fit a dozen machines and describes each change. Requires root.
///
/// The changes are not reverted, because other processes may come to rely on them.
pub fn raise_limits() -> Result<Vec<String>> {
    let (file, desired) = INOTIFY_INSTANCES;
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {file}"))?;
    let current: u64 = text
        .trim()
        .parse()
        .with_context(|| format!("{file} is not a number"))?;
    if current >= desired {
        return Ok(Vec::new());
    }
    fs::write(file, desired.to_string()).with_context(|| format!("cannot write {file}"))?;
    Ok(vec![format!(
        "raised fs.inotify.max_user_instances from {current} to {desired}"
    )])
}
