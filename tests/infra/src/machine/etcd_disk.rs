//! A machine's etcd disk: an ext4 filesystem in a sparse file, which can be filled without using
//! space on the host.
//!
//! The host kernel always unmounts it cleanly, so data survives a killed machine without the cost
//! of a journal. A full disk stays full across restarts.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::mount::{MntFlags, umount2};
use tokio::process::Command;

use super::disk::create_dir;
use crate::process;

/// The backing file in the disk's directory.
const IMAGE: &str = "etcd.img";
/// The subdirectory that the machine sees, which keeps the filler file hidden.
const DATA: &str = "data";
/// The file that takes up the free space.
const FILLER: &str = "filler";

/// Exceeds etcd's 2 GiB quota plus its WAL, so only an injected fault fills the disk.
const CAPACITY: u64 = 8 << 30;
/// Allocation sizes for filling the disk, down to a single block.
const FILL_CHUNKS: [i64; 3] = [1 << 30, 1 << 20, 1 << 12];

/// The etcd disk of a running machine.
#[derive(Debug, Clone)]
pub(super) struct EtcdDisk {
    /// Backing file.
    image: PathBuf,
    /// Mount point in the runner's mount namespace.
    mount_point: PathBuf,
}

impl EtcdDisk {
    pub(super) fn new(dir: &Path, mount_point: PathBuf) -> Self {
        Self {
            image: dir.join(IMAGE),
            mount_point,
        }
    }

    /// Returns the directory that becomes the machine's `/var/lib/etcd`.
    pub(super) fn data(&self) -> PathBuf {
        self.mount_point.join(DATA)
    }

    /// Mounts the disk, formatting it on first use.
    pub(super) async fn attach(&self) -> Result<()> {
        if !self.image.exists() {
            self.format().await?;
        }
        create_dir(&self.mount_point)?;
        // mount reuses a loop device that the previous boot has not released yet.
        let mut mount = Command::new("mount");
        mount.args(["-o", "loop,noatime"]);
        process::run(mount.arg(&self.image).arg(&self.mount_point)).await?;
        let data = self.data();
        create_dir(&data)?;
        // ext4 sizes its internal reserve (`reserved_clusters`) at each mount. Some kernels choose a
        // smaller one for a full file system, which makes the difference writable.
        if self.is_full() {
            self.fill()?;
        }
        // etcd expects mode 0700 on its data directory.
        fs::set_permissions(&data, fs::Permissions::from_mode(0o700))
            .with_context(|| format!("cannot set permissions on {}", data.display()))
    }

    /// Formats a temporary file and renames it, so that an interrupted format is never used.
    async fn format(&self) -> Result<()> {
        let partial = self.image.with_extension("partial");
        let file = File::create(&partial)
            .with_context(|| format!("cannot create {}", partial.display()))?;
        file.set_len(CAPACITY)?;
        let mut format = Command::new("mkfs.ext4");
        // No reserved blocks, since everything runs as root, and as few writes as possible.
        format.args(["-q", "-F", "-m", "0", "-O", "^has_journal"]);
        format.args(["-E", "lazy_itable_init=1"]);
        process::run(format.arg(&partial)).await?;
        fs::rename(&partial, &self.image).context("cannot finish the etcd disk")
    }

    /// Lazily unmounts the disk, if it is mounted.
    pub(super) fn detach(&self) -> Result<()> {
        match umount2(&self.mount_point, MntFlags::MNT_DETACH) {
            Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => Ok(()),
            Err(error) => {
                Err(error).with_context(|| format!("unmount {}", self.mount_point.display()))
            }
        }
    }

    /// Allocates all free blocks, so that further allocations fail with ENOSPC.
    ///
    /// As on a real disk, etcd may keep running for a while on its preallocated WAL and reused
    /// database pages.
    pub(super) fn fill(&self) -> Result<()> {
        let filler = self.mount_point.join(FILLER);
        let file = File::options()
            .create(true)
            .append(true)
            .open(&filler)
            .with_context(|| format!("cannot open {}", filler.display()))?;
        for chunk in FILL_CHUNKS {
            loop {
                let end = i64::try_from(file.metadata()?.len())?;
                match fallocate(&file, FallocateFlags::empty(), end, chunk) {
                    Ok(()) => {}
                    Err(Errno::ENOSPC) => break,
                    Err(error) => return Err(error).context("cannot fill the etcd disk"),
                }
            }
        }
        Ok(())
    }

    /// Undoes [`EtcdDisk::fill`]. Idempotent.
    pub(super) fn free(&self) -> Result<()> {
        match fs::remove_file(self.mount_point.join(FILLER)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(error).context("cannot free the etcd disk")
            }
            _ => Ok(()),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.mount_point.join(FILLER).exists()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    /// Needs root and loop devices, as booting machines does.
    #[tokio::test]
    #[ignore = "needs root"]
    async fn full_disk_rejects_writes_and_stays_sparse() {
        let dir = std::env::temp_dir().join(format!("etcd-disk-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let disk = EtcdDisk::new(&dir, dir.join("mount"));
        disk.attach().await.unwrap();
        let write = |name: &str| fs::write(disk.data().join(name), vec![1; 1 << 16]);
        write("before").unwrap();
        disk.fill().unwrap();
        assert!(disk.is_full());
        let error = write("while").unwrap_err();
        assert_eq!(error.raw_os_error(), Some(Errno::ENOSPC as i32));
        // Still full after a restart of the machine.
        disk.detach().unwrap();
        disk.attach().await.unwrap();
        assert!(write("again").is_err());
        disk.free().unwrap();
        write("after").unwrap();
        assert!(disk.data().join("before").exists());
        let blocks = fs::metadata(&disk.image).unwrap().blocks();
        assert!(
            blocks * 512 < 64 << 20,
            "the backing file uses {blocks} blocks"
        );
        disk.detach().unwrap();
        disk.detach().unwrap();
        fs::remove_dir_all(dir).unwrap();
    }
}
