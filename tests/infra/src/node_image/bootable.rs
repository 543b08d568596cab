//! The node image for real VMs: a qcow2 disk with a kernel, GRUB, stock cloud-init and netplan.
//!
//! The OS and the disk are cached separately, so new Kubernetes binaries do not reinstall Debian packages.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::containers::{self, KubeProxy, References};
use super::debian::{self, Debian};
use super::{DIGEST_FILE, ImageFormat, NodeImage, REPOSITORY, Recipe, STORE_DIR, oci, store, tree};
use crate::build_command::{Sandbox, run};
use crate::cache::{Cache, KeyBuilder, remove_dir_if_exists};
use crate::host_packages::{self, Marker, package};
use crate::progress::{Progress, mebibytes};
use crate::tools::{self, Release};

/// The disk's virtual size. cloud-init grows the root file system to the size of the PVC.
const DISK_BYTES: u64 = 4 << 30;
/// File name of the disk.
pub const DISK_FILE: &str = "node.qcow2";
/// The user that KubeVirt runs QEMU as.
const QEMU_UID: u64 = 107;

/// Builds the image unless it is cached. Building needs root and a Debian mirror.
pub fn ensure(progress: &Progress) -> Result<NodeImage> {
    ensure!(
        cfg!(target_arch = "x86_64"),
        "the bootable node image can only be built on x86-64"
    );
    host_packages::ensure(progress)?;
    let cache = Cache::open()?;
    let debian = debian::ensure(&cache, progress)?;
    let os = ensure_os(&cache, &debian, progress)?;
    let recipe = Recipe {
        addons: Vec::new(),
        kubernetes: Release::Current.version(),
        previous: None,
        binaries: tools::ensure_node(Release::Current, progress)?,
        debian,
    };
    let key = KeyBuilder::default()
        .input("shared", recipe.key()?.to_string())
        .input("packages", fs::read(os.join("var/lib/dpkg/status"))?)
        .input("files", tree::describe(&sources())?)
        .input(
            "containerd",
            fs::read(super::bake_sources().join("containerd.toml"))?,
        )
        .input("recipe", include_str!("bootable.rs"))
        .key();
    let dir = cache.ensure("vm-images", &key, progress, |dir| {
        build_disk(dir, &recipe, &os, progress)
    })?;
    let digest = fs::read_to_string(dir.join(DIGEST_FILE)).context("read the image's digest")?;
    Ok(NodeImage {
        kubernetes: recipe.kubernetes.to_owned(),
        reference: format!("{REPOSITORY}:{}", recipe.kubernetes),
        digest,
        format: ImageFormat::Qcow2(std::path::absolute(dir.join(DISK_FILE))?),
    })
}

/// Wraps a disk as a containerDisk OCI archive and returns the manifest digest.
pub fn write_container_disk(archive: &Path, reference: &str, disk: &Path) -> Result<String> {
    let mut files = oci::Files::owned_by(QEMU_UID);
    files.copy(&format!("disk/{DISK_FILE}"), disk);
    oci::write_archive(archive, reference, &files, &json!({}))
}

fn sources() -> PathBuf {
    super::sources().with_file_name("vm-image")
}

/// The Debian root with the packages that only a VM needs.
fn ensure_os(cache: &Cache, debian: &Debian, progress: &Progress) -> Result<PathBuf> {
    let script = sources().join("install-os.sh");
    let key = KeyBuilder::default()
        .input("debian", &debian.packages)
        .input("script", fs::read(&script)?)
        .key();
    let dir = cache.ensure("vm-roots", &key, progress, |dir| {
        host_packages::require_root("build a node image")?;
        let step = progress.step("install the kernel and boot loader");
        run(Sandbox::Host
            .command("sh")
            .arg(&script)
            .arg(&debian.root)
            .arg(dir.join("root")))?;
        step.done(&mebibytes(tree::size(dir)?));
        Ok(())
    })?;
    Ok(dir.join("root"))
}

fn build_disk(dir: &Path, recipe: &Recipe, os: &Path, progress: &Progress) -> Result<()> {
    host_packages::require_root("build a node image")?;
    let packages = [
        package("qemu-utils", Marker::Binary("qemu-img")),
        package("fdisk", Marker::Binary("sfdisk")),
        package("mtools", Marker::Binary("mformat")),
    ];
    host_packages::install(&packages, progress)?;
    let (binaries, scratch) = (&recipe.binaries, dir.join("scratch"));
    fs::create_dir(&scratch)?;

    // The namespace image's store cannot be reused: its kube-proxy image is wrapped.
    let step = progress.step("unpack the container images");
    let references = References::from_kubeadm(binaries, recipe.kubernetes)?;
    let proxy = [(references.get("kube-proxy")?.to_owned(), binaries)];
    let blobs = scratch.join("images");
    let images = containers::write(
        &blobs,
        binaries,
        &recipe.debian.root,
        &references,
        &proxy,
        KubeProxy::Stock,
        &[],
    )?;
    store::import(&scratch.join(STORE_DIR), &images.archive, binaries)?;
    remove_dir_if_exists(&blobs)?;
    step.done("");

    let step = progress.step(format!("write the bootable disk of {}", recipe.kubernetes));
    let disk = dir.join(DISK_FILE);
    run(Sandbox::Host
        .command("sh")
        .arg(sources().join("write-disk.sh"))
        .args([os, &binaries.bin, &scratch, &disk])
        .args([&DISK_BYTES.to_string(), &references.pause]))?;
    remove_dir_if_exists(&scratch)?;
    fs::write(
        dir.join(DIGEST_FILE),
        format!("sha256:{}", tree::digest(&disk)?),
    )?;
    step.done(&mebibytes(fs::metadata(disk)?.len()));
    Ok(())
}
