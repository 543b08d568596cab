//! The node image layer above the Debian root: binaries, systemd units and configuration.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use anyhow::{Context, Result};

use super::{bake_sources, sources, tree};
use crate::tools::Binaries;

/// Install paths. kubeadm goes to libexec because a wrapper script takes its place.
const BINARIES: &[(&str, &str)] = &[
    ("kubelet", "usr/bin/kubelet"),
    ("kubeadm", "usr/libexec/kubeadm"),
    ("kubectl", "usr/bin/kubectl"),
    ("containerd", "usr/local/bin/containerd"),
    (
        "containerd-shim-runc-v2",
        "usr/local/bin/containerd-shim-runc-v2",
    ),
    ("ctr", "usr/local/bin/ctr"),
    ("crictl", "usr/local/bin/crictl"),
    ("etcdctl", "usr/local/bin/etcdctl"),
];

/// The units shared with baked images, and their directories.
const BAKED_UNITS: [(&str, &str); 3] = [
    ("containerd.service", "etc/systemd/system"),
    ("kubelet.service", "etc/systemd/system"),
    ("10-kubeadm.conf", "etc/systemd/system/kubelet.service.d"),
];

/// The services that start at boot.
const ENABLED: &[&str] = &["containerd.service", "kubelet.service"];

/// Units a node does not need: console logins, module loading and time sync (the host provides
/// both), and timers that would wake an idle machine.
const MASKED: &[&str] = &[
    "apt-daily-upgrade.timer",
    "apt-daily.timer",
    "console-getty.service",
    "dpkg-db-backup.timer",
    "e2scrub_all.timer",
    "e2scrub_reap.service",
    "fstrim.timer",
    "getty.target",
    "proc-sys-fs-binfmt_misc.automount",
    "systemd-modules-load.service",
    "systemd-networkd-wait-online.service",
    "systemd-pstore.service",
    "systemd-timesyncd.service",
];

/// Returns the path and the text of each unit.
pub(super) fn units() -> Result<Vec<[String; 2]>> {
    let read = |(name, dir): (&str, &str)| {
        let text = fs::read_to_string(bake_sources().join(name))
            .with_context(|| format!("read {name}"))?;
        Ok([format!("{dir}/{name}"), text])
    };
    BAKED_UNITS.into_iter().map(read).collect()
}

/// Writes the layer. `pause` is the sandbox image reference.
pub(super) fn write(layer: &Path, binaries: &Binaries, debian: &Path, pause: &str) -> Result<()> {
    create_dir(layer)?;
    copy_files(&sources().join("root"), layer)?;
    for [path, text] in units()? {
        write_file(layer, &path, &text)?;
    }
    for (binary, target) in BINARIES {
        let target = layer.join(target);
        create_parent(&target, layer)?;
        // A hard link keeps one copy of each binary in the cache.
        fs::hard_link(binaries.path(binary), &target)
            .with_context(|| format!("link {}", target.display()))?;
    }
    write_file(
        layer,
        "etc/containerd/conf.d/pause.toml",
        &sandbox_settings(pause),
    )?;
    // Left empty so that each machine generates its own ID at first boot.
    write_file(layer, "etc/machine-id", "")?;
    link_units(layer)?;
    link_plugins(layer, debian)
}

fn sandbox_settings(pause: &str) -> String {
    format!(
        "version = 3\n\n[plugins.'io.containerd.cri.v1.images'.pinned_images]\n  sandbox = '{pause}'\n"
    )
}

fn link_units(layer: &Path) -> Result<()> {
    for unit in ENABLED {
        let target = format!("/etc/systemd/system/{unit}");
        link(
            layer,
            &format!("etc/systemd/system/multi-user.target.wants/{unit}"),
            &target,
        )?;
    }
    MASKED
        .iter()
        .try_for_each(|unit| link(layer, &format!("etc/systemd/system/{unit}"), "/dev/null"))
}

/// Links the CNI plugins into `/opt/cni/bin` individually, so plugins added later stay out of
/// Debian's directory.
fn link_plugins(layer: &Path, debian: &Path) -> Result<()> {
    for (plugin, _) in tree::list(&debian.join("usr/lib/cni"))? {
        let plugin = plugin.display();
        link(
            layer,
            &format!("opt/cni/bin/{plugin}"),
            &format!("/usr/lib/cni/{plugin}"),
        )?;
    }
    Ok(())
}

/// Copies a directory, keeping only the executable bit; other mode bits depend on the user's umask.
fn copy_files(from: &Path, to: &Path) -> Result<()> {
    for (path, metadata) in tree::list(from)? {
        let target = to.join(&path);
        if metadata.is_dir() {
            create_dir(&target)?;
            continue;
        }
        fs::copy(from.join(&path), &target)
            .with_context(|| format!("write {}", target.display()))?;
        let executable = metadata.permissions().mode() & 0o100 != 0;
        fs::set_permissions(
            &target,
            PermissionsExt::from_mode(if executable { 0o755 } else { 0o644 }),
        )?;
    }
    Ok(())
}

fn write_file(layer: &Path, path: &str, text: &str) -> Result<()> {
    let target = layer.join(path);
    create_parent(&target, layer)?;
    fs::write(&target, text).with_context(|| format!("write {}", target.display()))?;
    Ok(fs::set_permissions(
        &target,
        PermissionsExt::from_mode(0o644),
    )?)
}

fn link(layer: &Path, path: &str, target: &str) -> Result<()> {
    let path = layer.join(path);
    create_parent(&path, layer)?;
    symlink(target, &path).with_context(|| format!("link {}", path.display()))
}

/// Creates missing parent directories with mode 0755.
fn create_parent(path: &Path, layer: &Path) -> Result<()> {
    let Some(parent) = path
        .parent()
        .filter(|parent| *parent != layer && !parent.is_dir())
    else {
        return Ok(());
    };
    create_parent(parent, layer)?;
    create_dir(parent)
}

fn create_dir(dir: &Path) -> Result<()> {
    fs::create_dir(dir).with_context(|| format!("create {}", dir.display()))?;
    Ok(fs::set_permissions(dir, PermissionsExt::from_mode(0o755))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enabled_units_exist_and_are_not_masked() {
        for unit in ENABLED {
            let expected = format!("etc/systemd/system/{unit}");
            assert!(
                units().unwrap().iter().any(|[path, _]| *path == expected),
                "{unit}"
            );
            assert!(!MASKED.contains(unit), "{unit}");
        }
    }

    #[test]
    fn configures_sandbox_image() {
        assert!(
            sandbox_settings("registry.example/pause:1")
                .contains("sandbox = 'registry.example/pause:1'")
        );
    }
}
