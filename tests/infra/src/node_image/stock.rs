//! What a bake starts from: a disk without Kubernetes, and the files and images of upstream's releases.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;

use super::containers::{self, KubeProxy, References};
use super::{ImageFormat, LAYER_DIR, Layers, NodeImage, REPOSITORY, STORE_DIR, debian, tree};
use crate::build_command::{Sandbox, child_command, run};
use crate::cache::{Cache, KeyBuilder};
use crate::progress::Progress;
use crate::real_hosts::images::Image;
use crate::tools::{self, Release};

/// The version in the paths of containerd, runc, crictl and the CNI plugins, which are the node image's.
pub(crate) const COMPONENT_VERSION: &str = "v0.0.0-local";
const TAG: &str = "stock";

fn script(name: &str) -> PathBuf {
    super::sources().with_file_name("stock-image").join(name)
}

/// Returns a stock disk in the format of this node image.
pub(crate) fn ensure(node: &NodeImage, progress: &Progress) -> Result<NodeImage> {
    let ImageFormat::Layers(layers) = &node.format else {
        let dir = bootable(progress)?;
        return Ok(NodeImage {
            kubernetes: TAG.to_owned(),
            digest: format!(
                "sha256:{}",
                KeyBuilder::default()
                    .input("dir", dir.display().to_string())
                    .digest()
            ),
            reference: reference(),
            format: ImageFormat::Qcow2(dir.join("disk.qcow2")),
        });
    };
    let script = script("layer.sh");
    let digest = KeyBuilder::default()
        .input("node", &node.digest)
        .input("script", fs::read(&script)?)
        .digest();
    let key = KeyBuilder::default().input("digest", &digest).key();
    let dir = Cache::open()?.ensure("stock-images", &key, progress, |dir| {
        fs::create_dir(dir.join(STORE_DIR))?;
        run(child_command("sh").args([&script, &layers.layer, &dir.join(LAYER_DIR)])).map(drop)
    })?;
    Ok(NodeImage {
        kubernetes: TAG.to_owned(),
        digest: format!("sha256:{digest}"),
        reference: reference(),
        format: ImageFormat::Layers(Layers {
            base: layers.base.clone(),
            layer: dir.join(LAYER_DIR),
            containerd: dir.join(STORE_DIR),
        }),
    })
}

/// Returns a directory with the disk for VMs, and the package repository `packages`.
pub(crate) fn bootable(progress: &Progress) -> Result<PathBuf> {
    let script = script("disk.sh");
    let key = KeyBuilder::default()
        .input("script", fs::read(&script)?)
        .input("repository", fs::read(self::script("repository.sh"))?)
        .key();
    Cache::open()?.ensure("stock-disks", &key, progress, |dir| {
        let step = progress.step("write a Debian 13 cloud disk");
        run(Sandbox::Host.command("sh").arg(&script).arg(dir))?;
        step.done("");
        Ok(())
    })
}

pub(crate) fn reference() -> String {
    format!("{REPOSITORY}:{TAG}")
}

/// Returns a directory with GitHub's paths, the repositories `debian` and `packages`, and `busybox` to serve them.
pub(crate) fn components(release: Release, progress: &Progress) -> Result<PathBuf> {
    let (cache, script) = (Cache::open()?, script("components.sh"));
    let (binaries, debian) = (
        tools::ensure_node(release, progress)?,
        debian::ensure(&cache, progress)?,
    );
    let key = KeyBuilder::default()
        .input("binaries", &binaries.digest)
        .input("debian", &debian.packages)
        .input("repository", fs::read(self::script("repository.sh"))?)
        .input("script", fs::read(&script)?);
    cache.ensure("stock-components", &key.key(), progress, |dir| {
        fs::copy(debian.root.join("usr/bin/busybox"), dir.join("busybox"))?;
        run(child_command("sh")
            .args([&script, &binaries.bin, &debian.root])
            .arg(COMPONENT_VERSION)
            .arg(dir))
        .map(drop)
    })
}

/// Writes the binaries of a release and their checksums to `files`, and its images to `scratch`.
pub(crate) fn write_release(version: &str, files: &Path, scratch: &Path) -> Result<Vec<Image>> {
    let progress = &Progress::detect();
    let binaries = &tools::ensure_release(version, progress)?;
    fs::create_dir_all(files)?;
    for name in ["kubeadm", "kubelet", "kubectl"] {
        std::os::unix::fs::symlink(binaries.path(name), files.join(name))?;
        fs::write(
            files.join(name).with_extension("sha256"),
            tree::digest(&binaries.path(name))?,
        )?;
    }
    write_images(version, binaries, scratch)
}

/// Writes the container images of a release to `scratch`.
pub(crate) fn write_images(
    version: &str,
    binaries: &tools::Binaries,
    scratch: &Path,
) -> Result<Vec<Image>> {
    let debian = debian::ensure(&Cache::open()?, &Progress::detect())?;
    let references = References::from_kubeadm(binaries, version)?;
    let proxy = [(references.get("kube-proxy")?.to_owned(), binaries)];
    let images = containers::write(
        &scratch.join("images"),
        binaries,
        &debian.root,
        &references,
        &proxy,
        KubeProxy::Wrapped,
        &[],
    )?;
    run(child_command("tar")
        .arg("-xf")
        .arg(&images.archive)
        .current_dir(scratch))?;
    // skopeo selects an image of a layout by this annotation.
    let (mut index, mut all): (Value, _) = (serde_json::from_str(&images.index)?, Vec::new());
    for manifest in index["manifests"].as_array_mut().into_iter().flatten() {
        let (name, annotations) = (all.len().to_string(), &mut manifest["annotations"]);
        let reference = annotations["io.containerd.image.name"]
            .as_str()
            .context("an image has no name")?;
        all.push(Image::in_layout(scratch, &name, reference.to_owned()));
        annotations["org.opencontainers.image.ref.name"] = name.into();
    }
    fs::write(scratch.join("index.json"), index.to_string())?;
    Ok(all)
}
