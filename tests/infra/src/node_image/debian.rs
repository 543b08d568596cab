//! The Debian root of the node image.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::build_command::{Sandbox, run};
use crate::cache::{Cache, KeyBuilder, remove_dir_if_exists};
use crate::host_packages;
use crate::progress::{Progress, mebibytes};

use super::tree;

const SUITE: &str = "bookworm";

/// Packages installed on top of minbase.
const PACKAGES: &[&str] = &[
    // Init and user-data.
    "systemd",
    "systemd-sysv",
    "dbus",
    "cloud-init",
    // Container runtime (built with seccomp) and the standard CNI plugins.
    "runc",
    "containernetworking-plugins",
    // Used by kubeadm, kubelet and kube-proxy.
    "conntrack",
    "ethtool",
    "iproute2",
    "iptables",
    "kmod",
    "mount",
    "nftables",
    "procps",
    "socat",
    "util-linux",
    // Announces a VIP endpoint. Its service starts only once it has a configuration.
    "keepalived",
    // CA certificates, service names and debugging tools.
    "busybox-static",
    "ca-certificates",
    "curl",
    "iputils-ping",
    "netbase",
];

/// Skips documentation and translations, and fsync, since the build can be repeated.
const DPKG_CONFIG: &str = "force-unsafe-io
path-exclude=/usr/share/doc/*
path-exclude=/usr/share/info/*
path-exclude=/usr/share/locale/*
path-exclude=/usr/share/man/*
";

/// Keeps packages from starting services while they are installed.
const POLICY_RC_D: &str = "#!/bin/sh\nexit 101\n";

/// A built Debian root.
pub(super) struct Debian {
    pub(super) root: PathBuf,
    /// Installed packages and versions, one per line.
    pub(super) packages: String,
}

/// Builds the root unless it is cached.
///
/// Package versions depend on the mirror, so they are read from the result and are not part of the
/// key.
pub(super) fn ensure(cache: &Cache, progress: &Progress) -> Result<Debian> {
    let key = KeyBuilder::default()
        .input("recipe", include_str!("debian.rs"))
        .input("architecture", std::env::consts::ARCH)
        .key();
    let dir = cache.ensure("debian", &key, progress, |dir| {
        host_packages::require_root("build a Debian root")?;
        host_packages::ensure(progress)?;
        build(dir, progress)
    })?;
    let file = dir.join("packages");
    Ok(Debian {
        root: dir.join("root"),
        packages: fs::read_to_string(&file).with_context(|| format!("read {}", file.display()))?,
    })
}

fn build(dir: &Path, progress: &Progress) -> Result<()> {
    let root = dir.join("root");
    let step = progress.step(format!("build a Debian {SUITE} root"));
    run(Sandbox::Host
        .command("debootstrap")
        .args(["--variant=minbase", SUITE])
        .arg(&root))?;
    step.done("");

    let step = progress.step(format!(
        "install {} packages into the Debian root",
        PACKAGES.len()
    ));
    fs::write(root.join("etc/dpkg/dpkg.cfg.d/node-image"), DPKG_CONFIG)?;
    let policy = root.join("usr/sbin/policy-rc.d");
    fs::write(&policy, POLICY_RC_D)?;
    fs::set_permissions(&policy, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
    // Borrow the host's DNS configuration while downloading packages.
    let resolver_files = ["etc/resolv.conf", "etc/hosts"];
    for file in resolver_files {
        fs::copy(Path::new("/").join(file), root.join(file))
            .with_context(|| format!("copy /{file}"))?;
    }
    let apt = |arguments: &[&str]| {
        let mut command = Sandbox::Root(&root).command("apt-get");
        run(command
            .env("DEBIAN_FRONTEND", "noninteractive")
            .args(arguments))
    };
    apt(&["-q", "update"])?;
    let install = ["-q", "-y", "--no-install-recommends", "install"];
    apt(&[install.as_slice(), PACKAGES].concat())?;
    apt(&["clean"])?;
    // debootstrap copied the build host's identity; each machine sets its own at first boot.
    for file in resolver_files
        .iter()
        .chain(&["etc/hostname", "etc/machine-id"])
    {
        fs::remove_file(root.join(file)).with_context(|| format!("remove /{file} of the root"))?;
    }
    fs::remove_file(policy)?;
    for dir in [
        "var/lib/apt/lists",
        "usr/share/doc",
        "usr/share/info",
        "usr/share/locale",
        "usr/share/man",
    ] {
        remove_dir_if_exists(&root.join(dir))?;
    }
    let packages = run(Sandbox::Root(&root).command("dpkg-query").args([
        "-W",
        "-f",
        "${Package}=${Version}\\n",
    ]))?;
    fs::write(dir.join("packages"), &packages)?;
    step.done(&format!(
        "{}, {} packages in all",
        mebibytes(tree::size(&root)?),
        packages.lines().count()
    ));
    Ok(())
}
