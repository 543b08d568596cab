//! Builds the container images preloaded on every node.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::oci::{Files, Layout};
use super::{debian_binaries, sources};
use crate::build_command::{child_command, run};
use crate::progress::Progress;
use crate::tools::{self, Binaries, FLANNEL_VERSION};

/// The upstream image name, so the operator's flannel manifest works unchanged.
const FLANNEL: &str = "ghcr.io/flannel-io/flannel";
/// Provides a shell, web server and HTTP client for test workloads.
const BUSYBOX: &str = "registry.local/busybox:1";

/// The default image of a built-in add-on.
#[derive(Debug)]
pub(super) struct Addon {
    reference: &'static str,
    entrypoint: &'static str,
    binary: PathBuf,
}

impl Addon {
    /// Builds their programs unless they are cached.
    pub(super) fn all(progress: &Progress) -> Result<Vec<Self>> {
        Ok(vec![
            Self {
                reference: "registry.k8s.io/networking/kube-network-policies:v0.8.0",
                entrypoint: "bin/netpol",
                binary: tools::ensure_policy_engine(progress)?,
            },
            Self {
                reference: "registry.k8s.io/metrics-server/metrics-server:v0.8.1",
                entrypoint: "metrics-server",
                binary: tools::ensure_metrics_server(progress)?,
            },
        ])
    }
}

/// The image references that kubeadm expects.
pub(super) struct References {
    all: BTreeMap<String, String>,
    /// The Pod sandbox image.
    pub(super) pause: String,
}

impl References {
    /// Queries kubeadm, because the references change between releases.
    pub(super) fn from_kubeadm(binaries: &Binaries, kubernetes: &str) -> Result<Self> {
        let output = run(child_command(binaries.path("kubeadm")).args([
            "config",
            "images",
            "list",
            "--kubernetes-version",
            kubernetes,
        ]))?;
        Self::parse(&output)
    }

    fn parse(output: &str) -> Result<Self> {
        let all: BTreeMap<String, String> = output
            .lines()
            .filter_map(|line| {
                let (path, _) = line.rsplit_once(':')?;
                let name = path.rsplit_once('/')?.1;
                Some((name.to_owned(), line.to_owned()))
            })
            .collect();
        let pause = all
            .get("pause")
            .context("kubeadm lists no pause image")?
            .clone();
        Ok(Self { all, pause })
    }

    pub(super) fn get(&self, name: &str) -> Result<&str> {
        self.all
            .get(name)
            .map(String::as_str)
            .with_context(|| format!("kubeadm lists no {name} image"))
    }
}

/// An OCI archive of all preloaded images.
pub(super) struct ImageArchive {
    pub(super) archive: PathBuf,
    /// The archive's index, which lists each image by digest.
    pub(super) index: String,
}

/// Images of static binaries: (name, entrypoint path, extra binaries).
const STATIC_IMAGES: &[(&str, &str, &[&str])] = &[
    ("pause", "pause", &[]),
    ("coredns", "coredns", &[]),
    ("kube-apiserver", "usr/local/bin/kube-apiserver", &[]),
    (
        "kube-controller-manager",
        "usr/local/bin/kube-controller-manager",
        &[],
    ),
    ("kube-scheduler", "usr/local/bin/kube-scheduler", &[]),
    // The built etcd may be a different patch release from the tag that kubeadm expects.
    ("etcd", "usr/local/bin/etcd", &["etcdctl", "etcdutl"]),
];

/// How the kube-proxy image starts its binary.
#[derive(Clone, Copy)]
pub(super) enum KubeProxy {
    /// Directly.
    Stock,
    /// Through a script that disables conntrack tuning, which fails in a network namespace.
    Wrapped,
}

/// Creates `scratch` and writes all images into one archive there. `proxies` lists the reference
/// and binaries of each kube-proxy version.
pub(super) fn write(
    scratch: &Path,
    binaries: &Binaries,
    debian: &Path,
    references: &References,
    proxies: &[(String, &Binaries)],
    kube_proxy: KubeProxy,
    addons: &[Addon],
) -> Result<ImageArchive> {
    fs::create_dir(scratch).with_context(|| format!("create {}", scratch.display()))?;
    let mut layout = Layout::new(scratch);
    add_static_images(&mut layout, binaries, debian, references)?;

    let mut files = skeleton();
    debian_binaries::add_busybox(&mut files, debian)?;
    let busybox = layout.layer(&files)?;
    layout.image(BUSYBOX, "/usr/bin/busybox", &[&busybox])?;

    let mut files = Files::default();
    debian_binaries::add_network(&mut files, debian)?;
    let network = layout.layer(&files)?;

    for (reference, binaries) in proxies {
        let mut files = Files::default();
        let entrypoint = match kube_proxy {
            KubeProxy::Stock => binaries.path("kube-proxy"),
            KubeProxy::Wrapped => {
                files.copy("usr/local/libexec/kube-proxy", binaries.path("kube-proxy"));
                sources().join("kube-proxy/kube-proxy")
            }
        };
        files.copy("usr/local/bin/kube-proxy", entrypoint);
        debian_binaries::add_libc(&mut files, debian, &binaries.path("kube-proxy"));
        let proxy = layout.layer(&files)?;
        let layers = [&busybox, &network, &proxy];
        layout.image(reference, "/usr/local/bin/kube-proxy", &layers)?;
    }

    let mut files = Files::default();
    files.copy("opt/bin/flanneld", binaries.path("flanneld"));
    let flannel = layout.layer(&files)?;
    let reference = format!("{FLANNEL}:{FLANNEL_VERSION}");
    layout.image(
        &reference,
        "/opt/bin/flanneld",
        &[&busybox, &network, &flannel],
    )?;

    for addon in addons {
        let mut files = skeleton();
        files.copy(addon.entrypoint, &addon.binary);
        let layer = layout.layer(&files)?;
        let entrypoint = format!("/{}", addon.entrypoint);
        layout.image(addon.reference, &entrypoint, &[&layer])?;
    }

    let archive = scratch.join("images.tar");
    let index = layout.write(&archive)?;
    Ok(ImageArchive { archive, index })
}

fn add_static_images(
    layout: &mut Layout,
    binaries: &Binaries,
    debian: &Path,
    references: &References,
) -> Result<()> {
    for (binary, path, extras) in STATIC_IMAGES {
        let mut files = skeleton();
        files.copy(path, binaries.path(binary));
        debian_binaries::add_libc(&mut files, debian, &binaries.path(binary));
        for other in extras.iter().filter(|name| binaries.path(name).exists()) {
            files.copy(&format!("usr/local/bin/{other}"), binaries.path(other));
        }
        let layer = layout.layer(&files)?;
        layout.image(references.get(binary)?, &format!("/{path}"), &[&layer])?;
    }
    Ok(())
}

/// Returns the files and directories that every image needs.
fn skeleton() -> Files {
    let mut files = Files::default();
    files.dir("tmp", 0o1777);
    for dir in ["run", "var/lib", "var/run"] {
        files.dir(dir, 0o755);
    }
    files.text(
        "etc/passwd",
        "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n",
    );
    files.text("etc/group", "root:x:0:\nnogroup:x:65534:\n");
    files.text("etc/nsswitch.conf", "hosts: files dns\n");
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn looks_up_images_by_base_name() {
        let references = References::parse(
            "registry.example/kube-apiserver:v1.2.3\nregistry.example/coredns/coredns:v1.0.0\nregistry.example/pause:3\n",
        )
        .unwrap();
        assert_eq!(references.pause, "registry.example/pause:3");
        assert_eq!(
            references.get("coredns").unwrap(),
            "registry.example/coredns/coredns:v1.0.0"
        );
        assert!(references.get("etcd").is_err());
    }

    #[test]
    fn requires_pause_image() {
        assert!(References::parse("registry.example/etcd:3\n").is_err());
    }
}
