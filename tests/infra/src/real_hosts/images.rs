//! Builds the container images that real hosts pull.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::registry::REGISTRY;
use super::{Accelerator, source};
use crate::build_command::{Sandbox, child_command, run};
use crate::cache::{Cache, KeyBuilder, remove_dir_if_exists};
use crate::host_packages::{self, Marker, package};
use crate::node_image::{ImageFormat, NodeImage, bootable, oci, tree};
use crate::progress::{Progress, mebibytes};
use crate::tools::{self, Binaries, KUBEVIRT_VERSION};

/// The repository of KubeVirt's and CDI's images.
pub(super) const KUBEVIRT_REPOSITORY: &str = "registry.local/kubevirt";
/// KubeVirt's images and their users.
const KUBEVIRT_IMAGES: [(&str, &str); 5] = [
    ("virt-operator", "1001"),
    ("virt-api", "1001"),
    ("virt-controller", "1001"),
    ("virt-handler", "0"),
    ("virt-launcher", "0"),
];
/// The CSI sidecars, by their key in the chart's `volumes.images`.
pub(super) const SIDECARS: [(&str, &str); 6] = [
    ("provisioner", "csi-provisioner"),
    ("attacher", "csi-attacher"),
    ("resizer", "csi-resizer"),
    ("registrar", "csi-node-driver-registrar"),
    ("snapshotter", "csi-snapshotter"),
    ("snapshotController", "snapshot-controller"),
];

/// An image to push to the registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// Its location, with a transport of skopeo.
    pub(crate) source: String,
    pub(crate) reference: String,
}

impl Image {
    pub(super) fn archive(file: &Path, reference: String) -> Self {
        let source = format!("oci-archive:{}", file.display());
        Self { source, reference }
    }

    pub(crate) fn in_layout(layout: &Path, name: &str, reference: String) -> Self {
        let source = format!("oci:{}:{name}", layout.display());
        Self { source, reference }
    }
}

/// Writes the operator's image, with the same content as the Dockerfile's: the binary and nothing else.
pub fn write_operator(archive: &Path, reference: &str, binary: &Path) -> Result<()> {
    const NAME: &str = "guestcluster-operator";
    let mut files = oci::Files::default();
    files.copy(NAME, binary);
    let config = json!({
        "Entrypoint": [format!("/{NAME}")],
        "User": OPERATOR_USER,
        "ExposedPorts": { "8081/tcp": {} },
    });
    oci::write_archive(archive, reference, &files, &config).map(drop)
}

/// The user of the operator's image.
pub const OPERATOR_USER: &str = "65532:65532";

/// Builds KubeVirt's images, which all have the same two layers.
pub(super) fn kubevirt(accelerator: Accelerator, progress: &Progress) -> Result<Vec<Image>> {
    host_packages::install(
        &[package("libcap2-bin", Marker::Binary("setcap"))],
        progress,
    )?;
    let patch = source("patch-kubevirt.sh");
    let build = tools::in_parallel(
        || tools::ensure_kubevirt(&patch, progress),
        || base_layer(progress).map(drop),
    )?;
    let base = base_layer(progress)?;
    let mut trees = vec![source("image")];
    trees.extend((accelerator == Accelerator::Tcg).then(|| source("emulation")));
    let mut key = KeyBuilder::default()
        .input("parts", format!("{} {}", build.display(), base.display()))
        .input("script", fs::read(source("top-layer.sh"))?)
        .input("images", format!("{KUBEVIRT_IMAGES:?}"));
    for files in &trees {
        key = key.input("files", tree::describe(files)?);
    }
    let layout = Cache::open()?.ensure("kubevirt-images", &key.key(), progress, |dir| {
        let step = progress.step("write KubeVirt's images");
        let scratch = tempfile::tempdir_in(dir)?;
        let [root, top, archive] =
            ["root", "top.tar", "images.tar"].map(|name| scratch.path().join(name));
        run(child_command("sh")
            .arg(source("top-layer.sh"))
            .args([&build, &root, &top])
            .args(&trees))?;
        let path = format!("PATH={}", oci::SEARCH_PATH);
        let images = KUBEVIRT_IMAGES.map(|(name, user)| {
            let config =
                json!({"Entrypoint": [format!("/usr/bin/{name}")], "User": user, "Env": [path]});
            (name, config)
        });
        oci::write_shared(&archive, &[base.clone(), top], &images)?;
        // skopeo would unpack an archive once for each image.
        tar::Archive::new(fs::File::open(&archive)?).unpack(dir)?;
        step.done(&mebibytes(fs::metadata(archive)?.len()));
        Ok(())
    })?;
    let image = |(name, _)| {
        let reference = format!("{KUBEVIRT_REPOSITORY}/{name}:{KUBEVIRT_VERSION}");
        Image::in_layout(&layout, name, reference)
    };
    Ok(KUBEVIRT_IMAGES.map(image).into())
}

fn base_layer(progress: &Progress) -> Result<PathBuf> {
    const FILE: &str = "layer.tar";
    let script = source("base-layer.sh");
    let key = KeyBuilder::default()
        .input("script", fs::read(&script)?)
        .key();
    let dir = Cache::open()?.ensure("kubevirt-base", &key, progress, |dir| {
        let step = progress.step("build a Debian root with libvirt and QEMU");
        let (root, layer) = (dir.join("root"), dir.join(FILE));
        run(Sandbox::Host.command("sh").args([&script, &root, &layer]))?;
        remove_dir_if_exists(&root)?;
        step.done(&mebibytes(fs::metadata(layer)?.len()));
        Ok(())
    })?;
    Ok(dir.join(FILE))
}

/// Wraps a bootable disk as a containerDisk.
pub(super) fn container_disk(image: &NodeImage, progress: &Progress) -> Result<Image> {
    const FILE: &str = "node.oci.tar";
    let ImageFormat::Qcow2(disk) = &image.format else {
        bail!("{} is not bootable", image.reference);
    };
    let key = KeyBuilder::default().input("disk", &image.digest).key();
    let dir = Cache::open()?.ensure("container-disks", &key, progress, |dir| {
        bootable::write_container_disk(&dir.join(FILE), &image.reference, disk).map(drop)
    })?;
    Ok(Image::archive(&dir.join(FILE), image.reference.clone()))
}

/// Builds an image for each CSI sidecar. Also returns the directory of the snapshot CRDs.
pub(super) fn sidecars(progress: &Progress) -> Result<(Vec<Image>, PathBuf)> {
    let (binaries, crds) = tools::ensure_csi_sidecars(progress)?;
    let images = SIDECARS.map(|(_, name)| (name, csi_reference(name)));
    Ok((
        of_binaries("csi-images", &binaries, &images, progress)?,
        crds,
    ))
}

/// Builds an image of one static binary for each name and reference.
pub(super) fn of_binaries(
    kind: &str,
    binaries: &Binaries,
    images: &[(&str, String)],
    progress: &Progress,
) -> Result<Vec<Image>> {
    let key = KeyBuilder::default()
        .input("binaries", &binaries.digest)
        .key();
    let dir = Cache::open()?.ensure(kind, &key, progress, |dir| {
        for (name, reference) in images {
            let mut files = oci::Files::default();
            files.copy(name, binaries.path(name));
            let config = json!({"Entrypoint": [format!("/{name}")]});
            oci::write_archive(&dir.join(name), reference, &files, &config)?;
        }
        Ok(())
    })?;
    let images = images.iter().cloned();
    Ok(images
        .map(|(name, reference)| Image::archive(&dir.join(name), reference))
        .collect())
}

/// Returns the reference of the CSI driver or a sidecar.
pub(super) fn csi_reference(name: &str) -> String {
    format!("{REGISTRY}/csi/{name}:local")
}
