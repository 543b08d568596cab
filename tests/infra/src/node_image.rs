//! Builds the guest node image: a Debian root, Kubernetes binaries and a preloaded containerd
//! store.
//!
//! The image is three directories, not a disk. A machine overlays the first two and uses the third
//! as `/var/lib/containerd`. Workarounds for running in namespaces (cgroup v1, conntrack limits)
//! live in the image, so user-data is the same as on a VM.
//!
//! [`bootable`] builds a disk image for real VMs from the same parts, without those workarounds.

pub mod bootable;
mod containers;
mod debian;
mod debian_binaries;
mod layer;
pub mod oci;
pub(crate) mod stock;
mod store;
pub(crate) mod tree;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cache::{Cache, Key, KeyBuilder, remove_dir_if_exists};
use crate::host_packages;
use crate::progress::{Progress, mebibytes};
use crate::tools::{self, Binaries, Release};
use debian::Debian;

/// The name of the image, without version and digest.
pub const REPOSITORY: &str = "registry.local/guest/node";

/// A built node image.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct NodeImage {
    /// Kubernetes version, with the `v` prefix.
    pub kubernetes: String,
    /// Content digest, as `sha256:…`.
    pub digest: String,
    /// `registry.local/guest/node:<version>`, with `@<digest>` unless it is bootable.
    pub reference: String,
    /// Its files.
    pub format: ImageFormat,
}

#[cfg(test)]
impl NodeImage {
    /// An image without files, for tests that boot nothing.
    pub(crate) fn fake(kubernetes: &str, digest: &str) -> Self {
        Self {
            kubernetes: kubernetes.into(),
            digest: digest.into(),
            reference: format!("{REPOSITORY}:{kubernetes}@{digest}"),
            format: ImageFormat::Qcow2(PathBuf::new()),
        }
    }
}

/// How a node image is stored.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum ImageFormat {
    /// Directories, for machines in namespaces.
    Layers(Layers),
    /// A bootable disk, for the VMs of real hosts.
    Qcow2(PathBuf),
}

/// The directories of a node image for machines in namespaces.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Layers {
    /// The Debian root: the lower read-only layer.
    pub base: PathBuf,
    /// Binaries and configuration: the upper read-only layer.
    pub layer: PathBuf,
    /// containerd's root with all images unpacked. Machines copy the `*.db` files and hard-link the
    /// rest, which is immutable.
    pub containerd: PathBuf,
}

/// Builds the node image for `release` unless it is cached.
///
/// All releases share one Debian root. Building needs root and a Debian mirror.
pub fn ensure(release: Release, progress: &Progress) -> Result<NodeImage> {
    let binaries = tools::ensure_node(release, progress)?;
    let cache = Cache::open()?;
    let previous = match release.previous() {
        Some(previous) => Some((previous.version(), tools::ensure_node(previous, progress)?)),
        None => None,
    };
    let recipe = Recipe {
        kubernetes: release.version(),
        previous,
        debian: debian::ensure(&cache, progress)?,
        binaries,
        addons: containers::Addon::all(progress)?,
    };
    let dir = cache.ensure("node-images", &recipe.key()?, progress, |dir| {
        recipe.build(dir, progress)
    })?;
    let file = dir.join(DIGEST_FILE);
    let digest = fs::read_to_string(&file).with_context(|| format!("read {}", file.display()))?;
    Ok(NodeImage {
        kubernetes: recipe.kubernetes.to_owned(),
        reference: format!("{REPOSITORY}:{}@{digest}", recipe.kubernetes),
        digest,
        format: ImageFormat::Layers(Layers {
            base: recipe.debian.root,
            layer: dir.join(LAYER_DIR),
            containerd: dir.join(STORE_DIR),
        }),
    })
}

/// Returns the node's Debian root. It needs no Go binaries, so its build can overlap with theirs.
pub fn debian_root(progress: &Progress) -> Result<PathBuf> {
    Ok(debian::ensure(&Cache::open()?, progress)?.root)
}

const DIGEST_FILE: &str = "digest";
const LAYER_DIR: &str = "layer";
const STORE_DIR: &str = "containerd";

/// Returns the directory of the image's static files.
fn sources() -> PathBuf {
    Path::new(env!("GUESTCLUSTER_CHECKOUT")).join("tests/infra/node-image")
}

/// Returns the directory of the files that the operator bakes into its images.
fn bake_sources() -> PathBuf {
    Path::new(env!("GUESTCLUSTER_CHECKOUT")).join("crates/bootstrap/src/bake")
}

/// The inputs of an image build.
struct Recipe {
    kubernetes: &'static str,
    /// The previous release, whose kube-proxy keeps running until an upgrade has replaced every
    /// machine.
    previous: Option<(&'static str, Binaries)>,
    binaries: Binaries,
    /// Their paths contain their digests. A published image has none.
    addons: Vec<containers::Addon>,
    debian: Debian,
}

impl Recipe {
    /// Returns the cache key. It includes the build code, so there is no version number to bump.
    fn key(&self) -> Result<Key> {
        Ok(KeyBuilder::default()
            .input("programs", &self.binaries.digest)
            .input("addons", format!("{:?}", self.addons))
            .input(
                "before",
                self.previous
                    .as_ref()
                    .map_or("", |(_, binaries)| &binaries.digest),
            )
            .input("debian", &self.debian.packages)
            .input("files", tree::describe(&sources())?)
            .input("units", layer::units()?.concat().concat())
            .input("containers", include_str!("node_image/containers.rs"))
            .input("layer", include_str!("node_image/layer.rs"))
            .input("oci", include_str!("node_image/oci.rs"))
            .input(
                "network-programs",
                include_str!("node_image/debian_binaries.rs"),
            )
            .input("store", include_str!("node_image/store.rs"))
            .key())
    }

    fn build(&self, dir: &Path, progress: &Progress) -> Result<()> {
        host_packages::require_root("build a node image")?;
        let (binaries, debian) = (&self.binaries, &self.debian.root);
        let references = containers::References::from_kubeadm(binaries, self.kubernetes)?;

        let step = progress.step(format!("assemble the node image for {}", self.kubernetes));
        let layer = dir.join(LAYER_DIR);
        layer::write(&layer, binaries, debian, &references.pause)?;
        let content = tree::describe(&layer)?;
        step.done(&mebibytes(tree::size(&layer)?));

        let step = progress.step("write the container images");
        let scratch = dir.join("images");
        let mut proxies = vec![(references.get("kube-proxy")?.to_owned(), binaries)];
        if let Some((version, binaries)) = &self.previous {
            let names = containers::References::from_kubeadm(binaries, version)?;
            proxies.push((names.get("kube-proxy")?.to_owned(), binaries));
        }
        let images = containers::write(
            &scratch,
            binaries,
            debian,
            &references,
            &proxies,
            containers::KubeProxy::Wrapped,
            &self.addons,
        )?;
        step.done(&mebibytes(fs::metadata(&images.archive)?.len()));

        let step = progress.step("unpack the container images");
        let containerd = dir.join(STORE_DIR);
        store::import(&containerd, &images.archive, binaries)?;
        remove_dir_if_exists(&scratch)?;
        step.done(&mebibytes(tree::size(&containerd)?));

        let digest = KeyBuilder::default()
            .input("kubernetes", self.kubernetes)
            .input("debian", &self.debian.packages)
            .input("layer", content)
            .input("containers", images.index)
            .digest();
        fs::write(dir.join(DIGEST_FILE), format!("sha256:{digest}"))?;
        Ok(())
    }
}
