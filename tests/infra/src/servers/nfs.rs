//! An NFSv3 server on the router of a local infrastructure.

use std::path::PathBuf;

use anyhow::Result;

use super::Process;
use super::other_s3::rclone_binary;
use crate::addresses::ROUTER;
use crate::build_command::child_command;
use crate::progress::Progress;

/// What a client needs, because the server has no port mapper and no locks.
pub const MOUNT_OPTIONS: [&str; 5] = ["vers=3", "tcp", "port=2049", "mountport=2049", "nolock"];

/// Installs the server, and returns its path.
pub fn install(progress: &Progress) -> Result<PathBuf> {
    rclone_binary(progress)
}

/// Exports a temporary directory as `/` until it is dropped.
pub struct NfsServer {
    _process: Process,
}

impl NfsServer {
    /// Starts `rclone serve nfs`.
    pub fn start() -> Result<Self> {
        let mut rclone = child_command(install(&Progress::detect())?);
        rclone.args("serve nfs . --config= --cache-dir=cache --vfs-cache-mode=full".split(' '));
        rclone.arg(format!("--addr={ROUTER}:2049"));
        let mut process = Process::start(&mut rclone, ROUTER, &[])?;
        let log = process.dir.path().join("log");
        process.wait_for(child_command("grep").arg("NFS Server running").arg(log))?;
        Ok(Self { _process: process })
    }
}
