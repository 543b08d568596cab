//! Copies binaries and their shared libraries from the Debian root into container images.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::oci::Files;
use super::tree;
use crate::build_command::{Sandbox, run};

/// Adds busybox and a symlink for each applet, using Debian's merged `/usr` layout.
pub(super) fn add_busybox(files: &mut Files, debian: &Path) -> Result<()> {
    let names = run(Sandbox::Root(debian).command("busybox").arg("--list"))?;
    for name in names.lines() {
        files.link(&format!("usr/bin/{name}"), "busybox");
    }
    // Must follow the symlinks, because busybox lists itself as an applet.
    files.copy("usr/bin/busybox", debian.join("usr/bin/busybox"));
    files.link("bin", "usr/bin");
    files.link("sbin", "usr/sbin");
    Ok(())
}

/// Binaries that configure packet filters, routes and links.
const NETWORK: &[&str] = &[
    "usr/sbin/xtables-nft-multi",
    "usr/sbin/nft",
    "usr/sbin/conntrack",
    "usr/bin/ip",
];

/// Symlinks to `xtables-nft-multi`.
const IPTABLES: &[&str] = &[
    "iptables",
    "iptables-save",
    "iptables-restore",
    "ip6tables",
    "ip6tables-save",
    "ip6tables-restore",
];

/// Adds iptables, nft, conntrack and ip.
pub(super) fn add_network(files: &mut Files, debian: &Path) -> Result<()> {
    let mut dynamic: Vec<String> = NETWORK.iter().map(|&path| path.to_owned()).collect();
    // iptables loads its matches and targets by name, and many names are links to others.
    for (path, metadata) in tree::list(&debian.join("usr/lib"))? {
        let path = format!("usr/lib/{}", path.display());
        if !path.contains("/xtables/") {
            continue;
        }
        if metadata.is_symlink() {
            let target = fs::read_link(debian.join(&path))?;
            files.link(&path, &target.to_string_lossy());
        } else {
            dynamic.push(path);
        }
    }
    for path in &dynamic {
        files.copy(path, debian.join(path));
    }
    for name in IPTABLES {
        files.link(&format!("usr/sbin/{name}"), "xtables-nft-multi");
    }
    for (library, source) in shared_libraries(&dynamic, debian)? {
        // Binaries refer to /lib and /lib64, which are symlinks into /usr.
        files.copy(&format!("usr{library}"), source);
    }
    files.link("lib", "usr/lib");
    files.link("lib64", "usr/lib64");
    Ok(())
}

/// Adds glibc if `binary` needs it, as those from conda-forge do.
pub(super) fn add_libc(files: &mut Files, debian: &Path, binary: &Path) {
    if crate::static_binary::check(binary).is_ok() {
        return;
    }
    let dir = "usr/lib/x86_64-linux-gnu";
    for name in [
        "libc.so.6",
        "libdl.so.2",
        "libpthread.so.0",
        "libresolv.so.2",
    ] {
        files.copy(&format!("{dir}/{name}"), debian.join(dir).join(name));
    }
    files.copy(
        "usr/lib64/ld-linux-x86-64.so.2",
        debian.join(dir).join("ld-linux-x86-64.so.2"),
    );
    files.link("lib64", "usr/lib64");
}

/// Returns the libraries that `paths` load, as (path in the root, path on the host).
///
/// Library symlinks may be absolute, so they are resolved inside the root.
fn shared_libraries(paths: &[String], debian: &Path) -> Result<Vec<(String, PathBuf)>> {
    let inside = Sandbox::Root(debian);
    let paths = paths.iter().map(|path| format!("/{path}"));
    let libraries = parse_ldd(&run(inside.command("ldd").args(paths))?);
    let files = run(inside.command("readlink").arg("-e").args(&libraries))?;
    let files = files
        .lines()
        .map(|file| debian.join(file.trim_start_matches('/')));
    Ok(libraries.into_iter().zip(files).collect())
}

/// Parses ldd lines: `name => /path (address)` or `/path (address)`.
fn parse_ldd(output: &str) -> BTreeSet<String> {
    output
        .lines()
        .filter(|line| line.trim_end().ends_with(')'))
        .filter_map(|line| {
            line.split_whitespace()
                .find(|word| word.starts_with("/lib"))
        })
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_ldd_output() {
        let output = "/usr/sbin/nft:\n\
            \tlinux-vdso.so.1 (0x00007ffe)\n\
            \tlibmnl.so.0 => /lib/x86_64-linux-gnu/libmnl.so.0 (0x00007f)\n\
            \t/lib64/ld-linux-x86-64.so.2 (0x00007f)\n";
        let found: Vec<String> = parse_ldd(output).into_iter().collect();
        assert_eq!(
            found,
            [
                "/lib/x86_64-linux-gnu/libmnl.so.0",
                "/lib64/ld-linux-x86-64.so.2"
            ]
        );
    }
}
