//! Builds a machine's root filesystem and pivots into it.
//!
//! All mounts are private to the machine's mount namespace and disappear with its last process.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::stat::{Mode, SFlag, makedev, mknod, umask};
use nix::unistd::{chdir, pivot_root, sethostname};

use super::boot::BootConfig;
use super::cgroup::CGROUP_ROOT;
use super::kernel_files;

/// Standard device nodes.
///
/// The kubelet requires `kmsg`. It is a null device here, because all machines share the kernel log
/// and would store each other's messages.
const DEVICES: [(&str, u64, u64); 7] = [
    ("null", 1, 3),
    ("zero", 1, 5),
    ("full", 1, 7),
    ("random", 1, 8),
    ("urandom", 1, 9),
    ("kmsg", 1, 3),
    ("tty", 5, 0),
];

/// Non-network sysctls that the kubelet writes. Plain files replace them, because the kernel is
/// shared.
const FAKE_SYSCTLS: [&str; 6] = [
    "vm/overcommit_memory",
    "vm/panic_on_oom",
    "kernel/panic",
    "kernel/panic_on_oops",
    "kernel/keys/root_maxkeys",
    "kernel/keys/root_maxbytes",
];

/// Content of `/etc/machine-id` before first boot.
const UNINITIALIZED: &str = "uninitialized";

/// Builds the root filesystem and pivots this process into it.
pub(super) fn build(boot: &BootConfig, console: &Path) -> Result<()> {
    change_propagation(Path::new("/"), MsFlags::MS_PRIVATE)?;
    disable_rp_filter()?;
    let root = RootFs {
        path: &boot.root,
        files: &boot.files,
    };
    mount_overlay(boot)?;
    root.mount_kernel_filesystems()?;
    root.create_devices(console)?;
    root.mount_cgroups(boot)?;
    for (source, target) in &boot.state {
        let target = within(&boot.root, target);
        if source.is_dir() {
            root.bind(source, &target)?;
        } else {
            copy_device(source, &target)?;
        }
    }
    root.protect_sysctls()?;
    root.override_capacity(boot)?;
    root.set_identity(boot)?;
    enter(&boot.root)
}

/// New network namespaces may inherit rp_filter, which drops replies from the machine's own Service
/// IP.
fn disable_rp_filter() -> Result<()> {
    for interface in ["all", "default", "eth0"] {
        let file = format!("/proc/sys/net/ipv4/conf/{interface}/rp_filter");
        fs::write(&file, "0").with_context(|| format!("cannot write {file}"))?;
    }
    Ok(())
}

fn mount_overlay(boot: &BootConfig) -> Result<()> {
    let paths = [&boot.upper, &boot.work].into_iter().chain(&boot.lower);
    for path in paths {
        let text = path.to_string_lossy();
        // Both are separators in overlayfs mount options.
        ensure!(
            !text.contains([':', ',']),
            "overlay directory {text} must not contain ':' or ','"
        );
    }
    let lower: Vec<_> = boot
        .lower
        .iter()
        .map(|path| path.display().to_string())
        .collect();
    let options = format!(
        "lowerdir={},upperdir={},workdir={}",
        lower.join(":"),
        boot.upper.display(),
        boot.work.display()
    );
    new_mount("overlay", &boot.root, MsFlags::empty(), Some(&options))
}

/// A root filesystem under construction.
struct RootFs<'a> {
    path: &'a Path,
    /// Directory for the /proc and /sys overrides.
    files: &'a Path,
}

impl RootFs<'_> {
    fn at(&self, path: &str) -> PathBuf {
        self.path.join(path)
    }

    fn mount_kernel_filesystems(&self) -> Result<()> {
        let safe = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        new_mount("proc", &self.at("proc"), safe, None)?;
        // Read-only, which also tells systemd that there is no udev to run.
        new_mount("sysfs", &self.at("sys"), safe | MsFlags::MS_RDONLY, None)?;
        new_mount(
            "tmpfs",
            &self.at("dev"),
            MsFlags::MS_NOSUID,
            Some("mode=755"),
        )?;
        let temporary = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        new_mount("tmpfs", &self.at("run"), temporary, Some("mode=755"))?;
        new_mount("tmpfs", &self.at("tmp"), temporary, Some("mode=1777"))
    }

    fn create_devices(&self, console: &Path) -> Result<()> {
        let old_umask = umask(Mode::empty());
        for (name, major, minor) in DEVICES {
            let mode = Mode::from_bits_truncate(0o666);
            mknod(
                &self.at("dev").join(name),
                SFlag::S_IFCHR,
                mode,
                makedev(major, minor),
            )
            .with_context(|| format!("cannot create device {name}"))?;
        }
        umask(old_umask);
        for dir in ["dev/pts", "dev/shm", "dev/mqueue"] {
            fs::create_dir(self.at(dir))?;
        }
        let terminals = "newinstance,ptmxmode=0666,mode=620,gid=5";
        new_mount(
            "devpts",
            &self.at("dev/pts"),
            MsFlags::MS_NOSUID,
            Some(terminals),
        )?;
        new_mount(
            "tmpfs",
            &self.at("dev/shm"),
            MsFlags::MS_NOSUID,
            Some("mode=1777"),
        )?;
        new_mount("mqueue", &self.at("dev/mqueue"), MsFlags::empty(), None)?;
        for (link, target) in [
            ("dev/ptmx", "pts/ptmx"),
            ("dev/fd", "/proc/self/fd"),
            ("dev/stdin", "/proc/self/fd/0"),
            ("dev/stdout", "/proc/self/fd/1"),
            ("dev/stderr", "/proc/self/fd/2"),
        ] {
            symlink(target, self.at(link))?;
        }
        self.bind_file(console, &self.at("dev/console"))
    }

    /// Mounts each cgroup hierarchy, rooted at the machine's cgroup.
    fn mount_cgroups(&self, boot: &BootConfig) -> Result<()> {
        let resolve = |mount: &Path| within(self.path, mount);
        let unified = boot
            .cgroups
            .iter()
            .any(|(hierarchy, _)| hierarchy.mount == Path::new(CGROUP_ROOT));
        if !unified {
            new_mount(
                "tmpfs",
                &resolve(Path::new(CGROUP_ROOT)),
                MsFlags::empty(),
                Some("mode=755"),
            )?;
        }
        for (hierarchy, _) in &boot.cgroups {
            let target = resolve(&hierarchy.mount);
            fs::create_dir_all(&target)?;
            match &hierarchy.v1_options {
                Some(options) => new_mount("cgroup", &target, MsFlags::empty(), Some(options))?,
                None => new_mount("cgroup2", &target, MsFlags::empty(), None)?,
            }
        }
        Ok(())
    }

    /// Makes sysctls read-only, except the namespaced ones under `net`.
    fn protect_sysctls(&self) -> Result<()> {
        let sysctls = self.at("proc/sys");
        self.bind(&sysctls, &sysctls)?;
        let read_only = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY;
        mount(
            None::<&str>,
            &sysctls,
            None::<&str>,
            read_only,
            None::<&str>,
        )
        .context("cannot remount /proc/sys read-only")?;
        // Take `net` from a second, writable proc mount.
        let writable = self.files.join("proc");
        fs::create_dir_all(&writable)?;
        new_mount("proc", &writable, MsFlags::empty(), None)?;
        self.bind(&writable.join("sys/net"), &sysctls.join("net"))?;
        umount2(&writable, MntFlags::MNT_DETACH)?;
        for sysctl in FAKE_SYSCTLS {
            let value = fs::read_to_string(Path::new("/proc/sys").join(sysctl))?;
            self.replace(&format!("proc/sys/{sysctl}"), &value)?;
        }
        // Mask sysrq-trigger, if the kernel has it, or a container could reboot the host.
        let trigger = self.at("proc/sysrq-trigger");
        if trigger.exists() {
            self.bind(&self.at("dev/null"), &trigger)
        } else {
            Ok(())
        }
    }

    /// Overrides the reported CPUs and memory. The cgroup enforces the actual limits.
    fn override_capacity(&self, boot: &BootConfig) -> Result<()> {
        let memory = fs::read_to_string("/proc/meminfo")?;
        self.replace(
            "proc/meminfo",
            &kernel_files::meminfo(&memory, boot.memory_bytes),
        )?;
        let cpus = fs::read_to_string("/proc/cpuinfo")?;
        self.replace("proc/cpuinfo", &kernel_files::cpuinfo(&cpus, boot.cpus))?;
        let host_cpus =
            kernel_files::cpu_list(&fs::read_to_string("/sys/devices/system/cpu/online")?);
        let devices = self.files.join("devices");
        for (path, content) in kernel_files::topology(boot.cpus, &host_cpus, boot.memory_bytes) {
            write(&devices.join(path), &content)?;
        }
        for dir in ["cpu", "node"] {
            let target = self.at("sys/devices/system").join(dir);
            // Kernels without NUMA support have no `node` directory.
            if target.is_dir() {
                self.bind(&devices.join(dir), &target)?;
            }
        }
        Ok(())
    }

    fn set_identity(&self, boot: &BootConfig) -> Result<()> {
        sethostname(&boot.hostname).context("cannot set the host name")?;
        write(&self.at("etc/hostname"), &format!("{}\n", boot.hostname))?;
        let id = self.at("etc/machine-id");
        let current = fs::read_to_string(&id).unwrap_or_default();
        if current.trim().is_empty() || current.trim() == UNINITIALIZED {
            // On a VM, systemd derives the machine ID from the firmware UUID.
            write(&id, &format!("{}\n", boot.machine_id))?;
        }
        let resolver = self.at("etc/resolv.conf");
        // The file may be a symlink into a resolver service that is not running.
        match fs::remove_file(&resolver) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
            _ => write(&resolver, &format!("nameserver {}\n", boot.name_server))?,
        }
        // The kubelet detects reboots by the boot ID.
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/uuid")?;
        self.replace("proc/sys/kernel/random/boot_id", &boot_id)
    }

    /// Bind-mounts a file with `content` over a kernel file.
    fn replace(&self, path: &str, content: &str) -> Result<()> {
        let source = self.files.join(path);
        write(&source, content)?;
        self.bind(&source, &self.at(path))
    }

    fn bind_file(&self, source: &Path, target: &Path) -> Result<()> {
        fs::File::create(target)?;
        self.bind(source, target)
    }

    fn bind(&self, source: &Path, target: &Path) -> Result<()> {
        if source.is_dir()
            && !target.starts_with(self.at("proc"))
            && !target.starts_with(self.at("sys"))
        {
            fs::create_dir_all(target)?;
        }
        mount(
            Some(source),
            target,
            None::<&str>,
            MsFlags::MS_BIND,
            None::<&str>,
        )
        .with_context(|| format!("cannot bind {} to {}", source.display(), target.display()))
    }
}

/// Creates a node for the same character device. KubeVirt changes its owner, which a bind mount would pass on.
fn copy_device(source: &Path, target: &Path) -> Result<()> {
    let missing = || format!("this machine has no {}", source.display());
    let device = fs::metadata(source).with_context(missing)?.rdev();
    fs::create_dir_all(target.parent().unwrap_or(target))?;
    mknod(target, SFlag::S_IFCHR, Mode::empty(), device)?;
    Ok(fs::set_permissions(
        target,
        fs::Permissions::from_mode(0o666),
    )?)
}

/// Resolves the machine's absolute `path` under `root`.
fn within(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}

fn write(file: &Path, content: &str) -> Result<()> {
    if let Some(dir) = file.parent() {
        fs::create_dir_all(dir)?;
    }
    fs::write(file, content).with_context(|| format!("cannot write {}", file.display()))
}

fn new_mount(kind: &str, target: &Path, flags: MsFlags, options: Option<&str>) -> Result<()> {
    mount(Some(kind), target, Some(kind), flags, options)
        .with_context(|| format!("cannot mount {kind} on {}", target.display()))
}

fn change_propagation(target: &Path, kind: MsFlags) -> Result<()> {
    mount(
        None::<&str>,
        target,
        None::<&str>,
        MsFlags::MS_REC | kind,
        None::<&str>,
    )
    .with_context(|| {
        format!(
            "cannot change the propagation of mounts below {}",
            target.display()
        )
    })
}

/// Pivots into `root` and unmounts the old root.
fn enter(root: &Path) -> Result<()> {
    chdir(root)?;
    // With identical arguments, pivot_root stacks the old root on top of the new one.
    pivot_root(".", ".").context("cannot change the root")?;
    umount2(".", MntFlags::MNT_DETACH).context("cannot unmount the old root")?;
    chdir("/")?;
    // Bidirectional mount propagation in the kubelet needs a shared root.
    change_propagation(Path::new("/"), MsFlags::MS_SHARED)
}
