//! A machine's persistent disk, stored as a directory:
//!
//! - `image`: digest of the imported node image
//! - `upper`, `work`: overlayfs changes to the root filesystem
//! - `containerd`: the image store, initially hard-linked to the node image
//! - `kubelet`: kubelet state
//! - `etcd.img`: etcd's filesystem, unless it has its own disk
//!
//! Until first boot a disk holds only the digest, so imports and clones are free.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use tokio::process::Command;

use super::{Seed, SeedFormat};
use crate::node_image::{Layers, NodeImage};
use crate::process;

/// Directories bind-mounted at `/var/lib/<name>`. containerd's overlay snapshots cannot be nested
/// on overlayfs, and kubelet state is write-heavy.
pub(super) const STATE_DIRS: [&str; 2] = ["containerd", "kubelet"];

/// Parent of cloud-init's seed directories.
const SEED_DIR: &str = "upper/var/lib/cloud/seed";
/// Parent of cloud-init's state for each instance ID.
const INSTANCES_DIR: &str = "upper/var/lib/cloud/instances";
/// Selects the cloud-init data source, which a VM would detect from the seed disk's label.
const DATASOURCE_CONFIG: &str = "upper/etc/cloud/cloud.cfg.d/91-source.cfg";

/// Holds the image digest.
const IMAGE_FILE: &str = "image";

/// Imports a node image into an empty disk.
pub fn import_image(disk: &Path, image: &NodeImage) -> Result<()> {
    create_dir(disk)?;
    write(&disk.join(IMAGE_FILE), image.digest.as_bytes())
}

/// Returns the digest of the node image that was imported into `disk`, if any.
pub fn imported_image(disk: &Path) -> Result<Option<String>> {
    match fs::read_to_string(disk.join(IMAGE_FILE)) {
        Ok(digest) => Ok(Some(digest)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", disk.display())),
    }
}

/// Creates the disk's directories and, at first boot, its containerd store.
pub(super) async fn prepare(disk: &Path, image: &Layers) -> Result<()> {
    for dir in ["upper", "work", "kubelet"] {
        create_dir(&disk.join(dir))?;
    }
    let store = disk.join("containerd");
    if !store.exists() {
        // Publish by rename, so that an interrupted copy is never used.
        let partial = disk.join("containerd.partial");
        delete_disk(&partial)?;
        copy_store(&linkable_store(&image.containerd, disk).await?, &partial).await?;
        fs::rename(&partial, &store).context("cannot finish the image store")?;
    }
    Ok(())
}

/// Writes the cloud-init seed, replacing that of the previous boot.
pub(super) fn write_seed(disk: &Path, seed: &Seed) -> Result<()> {
    let (source, dir) = match seed.format {
        SeedFormat::NoCloud => ("NoCloud", "nocloud"),
        SeedFormat::ConfigDrive => ("ConfigDrive", "config_drive"),
    };
    let config = disk.join(DATASOURCE_CONFIG);
    create_dir(config.parent().unwrap_or(disk))?;
    write(
        &config,
        format!("datasource_list: [{source}, None]\n").as_bytes(),
    )?;
    // cloud-init reads a NoCloud disk at every boot, but prefers its cache to a seed directory.
    let instances = fs::read_dir(disk.join(INSTANCES_DIR))
        .into_iter()
        .flatten()
        .flatten();
    for instance in instances.filter(|_| seed.format == SeedFormat::NoCloud) {
        let cache = instance.path().join("obj.pkl");
        if cache.exists() {
            fs::remove_file(cache).context("cannot remove cloud-init's cache")?;
        }
    }
    write_seed_files(&disk.join(SEED_DIR).join(dir), seed)
}

/// Lets cloud-init apply the network-data through systemd-networkd, except to the preconfigured `eth0`.
pub(super) fn enable_network_data(disk: &Path) -> Result<()> {
    for (path, content) in [
        (
            "cloud/cloud.cfg.d/91-network.cfg",
            "system_info: {network: {renderers: [networkd]}}\n",
        ),
        (
            "systemd/network/00-eth0.network",
            "[Match]\nName=eth0\n[Link]\nUnmanaged=yes\n",
        ),
        (
            "systemd/system/multi-user.target.d/networkd.conf",
            "[Unit]\nWants=systemd-networkd.service\n",
        ),
    ] {
        let file = disk.join("upper/etc").join(path);
        create_dir(file.parent().unwrap_or(disk))?;
        write(&file, content.as_bytes())?;
    }
    Ok(())
}

/// Writes user-data, meta-data and network-data to `dir`, in the layout of their data source.
fn write_seed_files(dir: &Path, seed: &Seed) -> Result<()> {
    let (dir, files) = match seed.format {
        SeedFormat::NoCloud => (dir.to_owned(), ["user-data", "meta-data", "network-config"]),
        SeedFormat::ConfigDrive => (
            dir.join("openstack/latest"),
            ["user_data", "meta_data.json", "network_data.json"],
        ),
    };
    create_dir(&dir)?;
    let [user_data, meta_data, network] = files.map(|file| dir.join(file));
    write(&user_data, &seed.user_data)?;
    // The user-data holds keys and tokens.
    fs::set_permissions(user_data, fs::Permissions::from_mode(0o600))?;
    write(&meta_data, seed.meta_data.as_bytes())?;
    match &seed.network_config {
        Some(config) => write(&network, config.as_bytes()),
        None => delete_disk(&network),
    }
}

/// Deletes a disk if it exists. Fails if part of it is still mounted.
pub fn delete_disk(disk: &Path) -> Result<()> {
    let removed = if disk.is_dir() {
        fs::remove_dir_all(disk)
    } else {
        fs::remove_file(disk)
    };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot delete {}", disk.display()))
        }
        _ => Ok(()),
    }
}

/// Returns `store`, or one copy for all machines if their run directory is another filesystem.
async fn linkable_store(store: &Path, disk: &Path) -> Result<PathBuf> {
    static COPYING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let is_run_dir = |dir: &&Path| dir.parent() == Some(Path::new(crate::run_dir::PARENT));
    let source = fs::metadata(store).with_context(|| format!("cannot read {}", store.display()))?;
    let run = match disk.ancestors().find(is_run_dir) {
        Some(run) if fs::metadata(run)?.dev() != source.dev() => run,
        _ => return Ok(store.to_owned()),
    };
    let copy = run.join(format!("store-{}", source.ino()));
    let _guard = COPYING.lock().await;
    if !copy.exists() {
        let partial = copy.with_extension("partial");
        delete_disk(&partial)?;
        process::run(cp().arg("--").arg(store.join(".")).arg(&partial)).await?;
        fs::rename(&partial, &copy).context("cannot finish the image store")?;
    }
    Ok(copy)
}

/// Hard-links the immutable blobs and layers, and copies the databases.
async fn copy_store(from: &Path, to: &Path) -> Result<()> {
    let source = from.join(".");
    let linked = process::run(cp().args(["--link", "--"]).arg(&source).arg(to)).await;
    if linked.is_err() {
        // Hard links fail across filesystems, so fall back to a full copy.
        delete_disk(to)?;
        process::run(cp().args(["--reflink=auto", "--"]).arg(&source).arg(to)).await?;
        return Ok(());
    }
    for database in databases(from)? {
        let relative = database.strip_prefix(from)?;
        let copy = to.join(relative);
        fs::remove_file(&copy)?;
        fs::copy(&database, &copy)
            .with_context(|| format!("cannot copy {}", database.display()))?;
    }
    Ok(())
}

fn cp() -> Command {
    let mut command = Command::new("cp");
    command.arg("--archive");
    command
}

/// Lists the bolt databases of a containerd store: `<plugin>/*.db`.
fn databases(store: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for plugin in fs::read_dir(store).with_context(|| format!("cannot read {}", store.display()))? {
        let plugin = plugin?.path();
        if !plugin.is_dir() {
            continue;
        }
        for entry in fs::read_dir(&plugin)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "db") {
                found.push(path);
            }
        }
    }
    Ok(found)
}

pub(super) fn create_dir(dir: &Path) -> Result<()> {
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))
}

fn write(file: &Path, content: &[u8]) -> Result<()> {
    fs::write(file, content).with_context(|| format!("cannot write {}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scratch(name: &str) -> PathBuf {
        let dir = std::env::temp_dir().join(format!("disk-{name}-{}", std::process::id()));
        delete_disk(&dir).unwrap();
        fs::create_dir_all(&dir).unwrap();
        dir
    }

    #[tokio::test]
    async fn store_links_blobs_and_copies_databases() {
        let dir = scratch("store");
        let image = dir.join("image");
        fs::create_dir_all(image.join("meta")).unwrap();
        fs::write(image.join("meta/meta.db"), "index").unwrap();
        fs::write(image.join("meta/blob"), "layer").unwrap();
        copy_store(&image, &dir.join("disk")).await.unwrap();
        let inode = |path: &str| fs::metadata(dir.join(path)).unwrap().ino();
        assert_eq!(inode("image/meta/blob"), inode("disk/meta/blob"));
        assert_ne!(inode("image/meta/meta.db"), inode("disk/meta/meta.db"));
        assert_eq!(
            fs::read_to_string(dir.join("disk/meta/meta.db")).unwrap(),
            "index"
        );
        delete_disk(&dir).unwrap();
    }

    #[test]
    fn seed_replaces_previous_seed() {
        let disk = scratch("seed");
        let mut seed = Seed {
            format: SeedFormat::NoCloud,
            user_data: b"secret".to_vec(),
            meta_data: "instance-id: a".to_owned(),
            network_config: Some("version: 2".to_owned()),
        };
        write_seed(&disk, &seed).unwrap();
        seed.user_data = b"#cloud-config".to_vec();
        seed.network_config = None;
        write_seed(&disk, &seed).unwrap();
        let dir = disk.join(SEED_DIR).join("nocloud");
        assert_eq!(fs::read(dir.join("user-data")).unwrap(), b"#cloud-config");
        assert!(!dir.join("network-config").exists());
        delete_disk(&disk).unwrap();
    }

    #[test]
    fn config_drive_uses_openstack_layout() {
        let disk = scratch("config-drive");
        let seed = Seed {
            format: SeedFormat::ConfigDrive,
            user_data: b"#cloud-config".to_vec(),
            meta_data: "{}".to_owned(),
            network_config: None,
        };
        write_seed(&disk, &seed).unwrap();
        let dir = disk.join(SEED_DIR).join("config_drive/openstack/latest");
        for file in ["user_data", "meta_data.json"] {
            assert!(dir.join(file).is_file(), "{file}");
        }
        let source = fs::read_to_string(disk.join(DATASOURCE_CONFIG)).unwrap();
        assert_eq!(source, "datasource_list: [ConfigDrive, None]\n");
        delete_disk(&disk).unwrap();
    }

    #[test]
    fn records_imported_image() {
        let disk = scratch("image");
        assert_eq!(imported_image(&disk).unwrap(), None);
        let image = NodeImage::fake("v1.37.2", "sha256:abc");
        import_image(&disk, &image).unwrap();
        assert_eq!(imported_image(&disk).unwrap(), Some("sha256:abc".into()));
        delete_disk(&disk).unwrap();
    }

    #[test]
    fn delete_is_idempotent() {
        let disk = scratch("twice");
        delete_disk(&disk).unwrap();
        delete_disk(&disk).unwrap();
    }
}
