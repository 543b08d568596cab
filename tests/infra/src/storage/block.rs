//! Block volumes of real hosts: a loop device over the volume's disk file.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::Result;
use tokio::process::Command;

use super::DISK_FILE;
use crate::process::run;

/// The device node lies beside the volume's directory, where every host sees it and no clone copies it.
const NODE: &str = "device";

/// Returns the device node of the volume in `dir`.
pub(super) async fn attach(dir: &Path, bytes: u64) -> Result<PathBuf> {
    let (file, node) = (dir.join(DISK_FILE), dir.with_extension(NODE));
    if !node.exists() {
        let disk = File::options().create(true).append(true).open(&file)?;
        disk.set_len(bytes)?;
        let flags = ["--find", "--show", "--nooverlap"];
        let device = run(Command::new("losetup").args(flags).arg(file)).await?;
        run(Command::new("cp")
            .args(["--archive", device.trim()])
            .arg(&node))
        .await?;
    }
    Ok(node)
}

/// Frees the loop devices of the volume in `dir`, if it has any.
pub(super) async fn detach(dir: &Path) -> Result<()> {
    let node = dir.with_extension(NODE);
    if !node.exists() {
        return Ok(());
    }
    // A kubelet holds the node with a loop device of its own, which outlives a killed host.
    for backing in [&node, &dir.join(DISK_FILE)] {
        let flags = ["--list", "--noheadings", "--output=NAME", "--associated"];
        let devices = run(Command::new("losetup").args(flags).arg(backing)).await?;
        for device in devices.split_whitespace() {
            run(Command::new("losetup").args(["--detach", device])).await?;
        }
    }
    Ok(fs::remove_file(node)?)
}

/// Frees the loop devices of all volumes in `disks`.
pub(crate) async fn detach_all(disks: &Path) -> Result<()> {
    for entry in fs::read_dir(disks).into_iter().flatten() {
        detach(&entry?.path().with_extension("")).await?;
    }
    Ok(())
}
