//! Installs missing Debian packages on the developer machine.

use std::path::Path;

use anyhow::{Result, bail};
use guestcluster_preflight::find_binary;

use crate::build_command::{child_command, run};
use crate::progress::Progress;

/// How to detect that a package is installed.
pub enum Marker {
    /// A binary in `PATH`.
    Binary(&'static str),
    /// A file.
    File(&'static str),
}

/// A Debian package.
pub struct Package {
    name: &'static str,
    marker: Marker,
}

/// Packages required to build and run the infrastructure.
const PACKAGES: &[Package] = &[
    // Builds the root filesystem of the node image.
    package("debootstrap", Marker::Binary("debootstrap")),
    // Namespaces, their links and routes.
    package("iproute2", Marker::Binary("ip")),
    package("util-linux", Marker::Binary("nsenter")),
    // kube-proxy of the infrastructure runs these.
    package("iptables", Marker::Binary("iptables")),
    package("nftables", Marker::Binary("nft")),
    package("conntrack", Marker::Binary("conntrack")),
    // Formats the etcd disks.
    package("e2fsprogs", Marker::Binary("mkfs.ext4")),
    // Simulates slow disks by delaying system calls.
    package("strace", Marker::Binary("strace")),
];

/// Declares a package that counts as installed when `marker` exists.
pub const fn package(name: &'static str, marker: Marker) -> Package {
    Package { name, marker }
}

/// Installs any missing packages, which requires root and apt-get.
pub fn ensure(progress: &Progress) -> Result<()> {
    install(PACKAGES, progress)
}

/// Like [`ensure`], for packages that only some subcommands need.
pub fn install(packages: &[Package], progress: &Progress) -> Result<()> {
    let missing: Vec<&str> = packages
        .iter()
        .filter(|package| !present(&package.marker))
        .map(|package| package.name)
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    let names = missing.join(" ");
    if find_binary("apt-get").is_none() {
        bail!(
            "cannot install {names}: apt-get not found; the local infrastructure requires Debian"
        );
    }
    require_root(&format!("install {names}"))?;
    let step = progress.step(format!("install {names}"));
    // A missing or stale package index would fail the install with unknown packages.
    run(child_command("apt-get").args(["-q", "update"]))?;
    run(child_command("apt-get")
        .env("DEBIAN_FRONTEND", "noninteractive")
        .args([
            "-q",
            "-y",
            "--no-install-recommends",
            "-o",
            "DPkg::Lock::Timeout=300",
            "install",
        ])
        .args(&missing))?;
    step.done("");
    Ok(())
}

/// Fails unless the caller is root. The error includes `purpose`.
pub fn require_root(purpose: &str) -> Result<()> {
    if nix::unistd::geteuid().is_root() {
        return Ok(());
    }
    bail!("root is needed to {purpose}: run this again as root, for example with sudo")
}

fn present(marker: &Marker) -> bool {
    match marker {
        Marker::Binary(name) => find_binary(name).is_some(),
        Marker::File(path) => Path::new(path).exists(),
    }
}
