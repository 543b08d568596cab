//! Minimal container runtime: sets up namespaces and mounts, then execs the command.

use std::convert::Infallible;
use std::ffi::CString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::Context;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::prctl;
use nix::unistd::{Gid, Uid, chdir, chroot, execve, setgid, setgroups, sethostname, setuid};
use serde::{Deserialize, Serialize};

/// A bind mount from the host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// Path on the host.
    pub source: PathBuf,
    /// Absolute path in the container.
    pub target: PathBuf,
    /// Mount read-only.
    pub read_only: bool,
}

/// Runtime configuration of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerConfig {
    /// The Pod's network namespace.
    pub network: PathBuf,
    /// The Pod's host name.
    pub hostname: String,
    /// Root filesystem directory.
    pub root: PathBuf,
    /// Mount the root filesystem read-only.
    pub read_only_root: bool,
    /// Additional mounts.
    pub mounts: Vec<Mount>,
    /// Command and arguments.
    pub argv: Vec<String>,
    /// The complete environment.
    pub environment: Vec<(String, String)>,
    /// Working directory.
    pub folder: PathBuf,
    /// UID to run as.
    pub user: u32,
    /// GID to run as.
    pub group: u32,
    /// Supplementary groups.
    pub groups: Vec<u32>,
}

/// Replaces the calling process, which must be single-threaded, with the container described in the
/// file `config`.
pub fn exec(config: &Path) -> anyhow::Result<Infallible> {
    let text = fs::read_to_string(config).with_context(|| format!("read {}", config.display()))?;
    let config: ContainerConfig = serde_json::from_str(&text)?;
    let network = File::open(&config.network).context("open the Pod's network namespace")?;
    setns(network, CloneFlags::CLONE_NEWNET).context("enter the Pod's network namespace")?;
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC | CloneFlags::CLONE_NEWUTS)?;
    sethostname(&config.hostname)?;
    build_root(&config)?;
    chroot(&config.root).context("enter the root")?;
    chdir(&config.folder).with_context(|| {
        format!(
            "working directory {} not found in the image",
            config.folder.display()
        )
    })?;
    drop_privileges(&config)?;
    let argv = config.argv.iter().map(|arg| CString::new(arg.as_str()));
    let argv = argv.collect::<Result<Vec<_>, _>>()?;
    let environment = config.environment.iter();
    let environment = environment
        .map(|(name, value)| CString::new(format!("{name}={value}")))
        .collect::<Result<Vec<_>, _>>()?;
    let program = argv.first().context("the container has no command")?;
    execve(program, &argv, &environment).with_context(|| {
        let program = program.to_string_lossy();
        format!("exec {program} (the binary must be statically linked)")
    })
}

fn build_root(config: &ContainerConfig) -> anyhow::Result<()> {
    let root = &config.root;
    let none = None::<&str>;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)?;
    bind(root, root, false)?;
    for dir in ["proc", "dev", "etc"] {
        fs::create_dir_all(root.join(dir))?;
    }
    let resolver = format!(
        "nameserver {}\nsearch cluster.local\n",
        crate::addresses::ROUTER
    );
    fs::write(root.join("etc/resolv.conf"), resolver)?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), &root.join("proc"), Some("proc"), flags, none).context("mount /proc")?;
    for device in ["null", "zero", "random", "urandom"] {
        let target = root.join("dev").join(device);
        File::create(&target)?;
        bind(&Path::new("/dev").join(device), &target, false)?;
    }
    for volume in &config.mounts {
        let target = root.join(volume.target.strip_prefix("/").unwrap_or(&volume.target));
        if volume.source.is_dir() {
            fs::create_dir_all(&target)?;
        } else {
            fs::create_dir_all(target.parent().unwrap_or(root))?;
            File::create(&target)?;
        }
        bind(&volume.source, &target, volume.read_only)?;
    }
    if config.read_only_root {
        remount_read_only(root)?;
    }
    Ok(())
}

fn bind(source: &Path, target: &Path, read_only: bool) -> anyhow::Result<()> {
    let none = None::<&str>;
    mount(
        Some(source),
        target,
        none,
        MsFlags::MS_BIND | MsFlags::MS_REC,
        none,
    )
    .with_context(|| format!("mount {} at {}", source.display(), target.display()))?;
    if read_only {
        remount_read_only(target)?;
    }
    Ok(())
}

fn remount_read_only(target: &Path) -> anyhow::Result<()> {
    let none = None::<&str>;
    let flags = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
    mount(none, target, none, flags, none)
        .with_context(|| format!("make {} read-only", target.display()))
}

fn drop_privileges(config: &ContainerConfig) -> anyhow::Result<()> {
    let groups: Vec<_> = config.groups.iter().copied().map(Gid::from_raw).collect();
    setgroups(&groups)?;
    setgid(Gid::from_raw(config.group))?;
    // Must come last: the calls above need root.
    setuid(Uid::from_raw(config.user))?;
    prctl::set_no_new_privs()?;
    Ok(())
}
