//! Builds the infrastructure and node binaries from the Go modules pinned in `tests/tools`.
//!
//! Outputs are cached by a digest of the module's files and the build arguments, so changing one Go
//! module does not rebuild the others.

mod argocd;
mod build;
mod catalogue;
mod cilium;
mod cluster_api;
mod common;
mod conformance;
mod crds;
mod kubevirt;
mod releases;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result};

use crate::cache::{Cache, Key, KeyBuilder};
use crate::progress::Progress;
use catalogue::Module;

pub(crate) use argocd::ensure_argocd;
pub use argocd::ensure_argocd_health;
pub(crate) use catalogue::METALLB_VERSION;
pub use catalogue::{
    CONTAINERD_VERSION, COREDNS_VERSION, ETCD_VERSION, FLANNEL_VERSION, HELM_VERSION,
    KUBERNETES_VERSION, KUBEVIRT_VERSION, NEXT_COREDNS_VERSION, NEXT_ETCD_VERSION,
    NEXT_KUBERNETES_VERSION, Release,
};
pub(crate) use cilium::{CILIUM_VERSION, ensure_cilium};
pub use cluster_api::{CAPK_VERSION, CLUSTER_API_VERSION, ClusterApi, ensure_cluster_api};
pub(crate) use conformance::{ensure_conformance, kubernetes_source};
pub(crate) use kubevirt::ensure_kubevirt;
pub use releases::{LAST_WITH_ETCD_3_5_VERSION, PREVIOUS_KUBERNETES_VERSION, ensure_release};

/// A set of built binaries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binaries {
    /// The directory that contains them.
    pub bin: PathBuf,
    /// Digest of the pinned sources, build arguments and compiler.
    pub digest: String,
}

impl Binaries {
    /// Returns the path of a binary, such as `kube-apiserver`.
    pub fn path(&self, binary: &str) -> PathBuf {
        self.bin.join(binary)
    }
}

/// The binaries and CRDs of the local infrastructure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tools {
    /// The built binaries.
    pub binaries: Binaries,
    /// Directory of CDI's CRDs, one YAML file each.
    pub cdi_crds: PathBuf,
}

/// Builds the tools unless they are cached.
///
/// Needs Go, and a module proxy for anything not cached.
pub fn ensure(progress: &Progress) -> Result<Tools> {
    ensure_for(Release::Current, progress)
}

/// Like [`ensure`], with the Kubernetes of `release`.
pub fn ensure_for(release: Release, progress: &Progress) -> Result<Tools> {
    let (root, digest) = assemble("tools", &release.infrastructure_modules(), progress)?;
    Ok(Tools {
        binaries: Binaries {
            bin: root.join("bin"),
            digest,
        },
        cdi_crds: root.join("cdi-crds"),
    })
}

/// The tools needed to generate the clusterctl components file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packaging {
    /// The Helm binary.
    pub helm: PathBuf,
    /// Directory of CAPK's CRDs, one YAML file each.
    pub capk_crds: PathBuf,
}

/// Like [`ensure`], but builds only the packaging tools.
pub fn ensure_packaging(progress: &Progress) -> Result<Packaging> {
    let (root, _) = assemble("packaging", catalogue::PACKAGING, progress)?;
    Ok(Packaging {
        helm: root.join("bin/helm"),
        capk_crds: root.join("capk-crds"),
    })
}

/// Builds the node binaries of `release` unless they are cached.
///
/// They have their own digest, so that a KubeVirt update does not change the node image.
pub fn ensure_node(release: Release, progress: &Progress) -> Result<Binaries> {
    let (root, digest) = assemble("node-programs", &release.node_modules(), progress)?;
    Ok(Binaries {
        bin: root.join("bin"),
        digest,
    })
}

/// Builds kube-network-policies unless it is cached, and returns its path.
pub fn ensure_policy_engine(progress: &Progress) -> Result<PathBuf> {
    const MODULE: Module = Module::plain(
        "network-policies",
        &[catalogue::binary(
            "kube-network-policies",
            "sigs.k8s.io/kube-network-policies/cmd",
        )],
    );
    let (root, _) = assemble("policy-engine", &[&MODULE], progress)?;
    Ok(root.join("bin/kube-network-policies"))
}

/// Builds metrics-server unless it is cached, and returns its path.
pub(crate) fn ensure_metrics_server(progress: &Progress) -> Result<PathBuf> {
    const MODULE: Module = Module::plain(
        "metrics-server",
        &[catalogue::binary(
            "metrics-server",
            "sigs.k8s.io/metrics-server/cmd/metrics-server",
        )],
    );
    let (root, _) = assemble("metrics-server", &[&MODULE], progress)?;
    Ok(root.join("bin/metrics-server"))
}

/// Returns a directory with the Gateway API's CRDs.
pub fn ensure_gateway_crds(progress: &Progress) -> Result<PathBuf> {
    Ok(assemble("gateway-api", &[&crds::GATEWAY_API], progress)?
        .0
        .join("gateway-crds"))
}

/// Returns a directory with the snapshot CRDs, and builds no sidecar.
pub fn ensure_snapshot_crds(progress: &Progress) -> Result<PathBuf> {
    const MODULE: Module = Module {
        name: "snapshot-crds",
        binaries: &[],
        ..catalogue::SNAPSHOTTER
    };
    Ok(assemble("snapshot-api", &[&MODULE], progress)?
        .0
        .join(MODULE.name))
}

/// Builds the CSI sidecars unless they are cached. Returns them and the directory of the snapshot CRDs.
pub(crate) fn ensure_csi_sidecars(progress: &Progress) -> Result<(Binaries, PathBuf)> {
    let modules = [&catalogue::CSI, &catalogue::SNAPSHOTTER];
    let (root, digest) = assemble("csi-sidecars", &modules, progress)?;
    let bin = root.join("bin");
    Ok((Binaries { bin, digest }, root.join("snapshotter")))
}

/// Builds MetalLB unless it is cached. Returns its binaries and its manifest for layer 2 and native BGP.
pub(crate) fn ensure_metallb(progress: &Progress) -> Result<(Binaries, PathBuf)> {
    let (root, digest) = assemble("metallb", &[&catalogue::METALLB], progress)?;
    let bin = root.join("bin");
    let manifest = root.join("metallb/metallb-native.yaml");
    Ok((Binaries { bin, digest }, manifest))
}

fn ensure_module(module: &Module, progress: &Progress) -> Result<(Key, PathBuf)> {
    let key = build::key(module)?;
    let kind = format!("tool-modules/{}", module.name);
    let dir = Cache::open()?.ensure(&kind, &key, progress, |dir| {
        build::module(module, dir, progress)
    })?;
    Ok((key, dir))
}

/// Two builds keep the cores busy while one downloads or links. Kubernetes and KubeVirt compile most
/// of the packages that the others share, so those wait for them.
fn build_all(modules: &[&Module], progress: &Progress) -> Result<()> {
    let (first, rest): (Vec<&Module>, Vec<&Module>) = modules
        .iter()
        .partition(|module| module.name.starts_with("kube"));
    for queue in [first, rest] {
        let next = AtomicUsize::new(0);
        let work = || {
            std::iter::from_fn(|| queue.get(next.fetch_add(1, Ordering::Relaxed)))
                .try_for_each(|module| ensure_module(module, progress).map(drop))
        };
        in_parallel(work, work)?;
    }
    Ok(())
}

/// Builds `modules` into one directory, and returns it with the digest of their inputs.
fn assemble(name: &str, modules: &[&Module], progress: &Progress) -> Result<(PathBuf, String)> {
    build_all(modules, progress)?;
    let mut key = KeyBuilder::default();
    let mut dirs = Vec::new();
    for module in modules {
        let (module_key, dir) = ensure_module(module, progress)?;
        key = key.input(module.name, module_key.to_string());
        dirs.push(dir);
    }
    let digest = key.digest();
    let key = KeyBuilder::default().input(name, &digest).key();
    let root = Cache::open()?.ensure(name, &key, progress, |dir| {
        dirs.iter().try_for_each(|module| link_tree(module, dir))
    })?;
    Ok((root, digest))
}

/// Runs two builds concurrently and returns the result of `main`. Fails if either fails.
pub fn in_parallel<T>(
    main: impl FnOnce() -> Result<T>,
    background: impl FnOnce() -> Result<()> + Send,
) -> Result<T> {
    std::thread::scope(|scope| {
        let background = scope.spawn(background);
        let result = main();
        background
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        result
    })
}

/// Merges a tree into `to` with hard links, which take no extra space.
fn link_tree(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).with_context(|| format!("create {}", to.display()))?;
    for entry in fs::read_dir(from).with_context(|| format!("list {}", from.display()))? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            link_tree(&entry.path(), &target)?;
        } else {
            fs::hard_link(entry.path(), &target)
                .with_context(|| format!("link {}", target.display()))?;
        }
    }
    Ok(())
}
