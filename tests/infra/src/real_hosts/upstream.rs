//! CDI and two CSI drivers, which the user provides because they cannot be built from a Go module.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::images::{Image, KUBEVIRT_REPOSITORY, csi_reference};

/// The manifest of a CDI release.
const MANIFEST: &str = "cdi-operator.yaml";
const RELEASE_REPOSITORY: &str = "quay.io/kubevirt";
const CDI_IMAGES: [&str; 7] = [
    "cdi-operator",
    "cdi-controller",
    "cdi-apiserver",
    "cdi-importer",
    "cdi-cloner",
    "cdi-uploadserver",
    "cdi-uploadproxy",
];
/// The CSI driver's image.
pub(super) const CSI_DRIVER: &str = "kubevirt-csi-driver";
/// The image of csi-driver-host-path, which takes snapshots.
pub(super) const HOST_PATH: &str = "hostpathplugin";

/// A directory with an OCI archive `NAME.tar` for each image. Without CDI's manifest, only KubeVirt's
/// CSI driver is used.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upstream {
    dir: PathBuf,
    cdi_version: Option<String>,
}

impl Upstream {
    /// Fails unless the directory is complete.
    pub(crate) fn open(dir: &Path) -> Result<Self> {
        let upstream = Self {
            cdi_version: cdi_version(dir)?,
            dir: dir
                .canonicalize()
                .with_context(|| format!("open {}", dir.display()))?,
        };
        let files = upstream.references().map(|(name, _)| format!("{name}.tar"));
        let missing: Vec<_> = files.filter(|file| !dir.join(file).is_file()).collect();
        ensure!(
            missing.is_empty(),
            "{} lacks {}: see \"Real KubeVirt\" in docs/dev/testing.md",
            dir.display(),
            missing.join(", ")
        );
        Ok(upstream)
    }

    pub(crate) const fn has_cdi(&self) -> bool {
        self.cdi_version.is_some()
    }

    fn references(&self) -> impl Iterator<Item = (&'static str, String)> {
        let cdi = self.cdi_version.iter().flat_map(|version| {
            let cdi =
                CDI_IMAGES.map(|name| (name, format!("{KUBEVIRT_REPOSITORY}/{name}:{version}")));
            cdi.into_iter()
                .chain([(HOST_PATH, csi_reference(HOST_PATH))])
        });
        cdi.chain([(CSI_DRIVER, csi_reference(CSI_DRIVER))])
    }

    pub(super) fn images(&self) -> impl Iterator<Item = Image> {
        self.references().map(|(name, reference)| {
            Image::archive(&self.dir.join(format!("{name}.tar")), reference)
        })
    }

    /// Returns CDI's manifest, with its images in the local registry.
    pub(super) fn cdi_manifest(&self) -> Result<String> {
        let manifest = fs::read_to_string(self.dir.join(MANIFEST))?;
        Ok(manifest.replace(RELEASE_REPOSITORY, KUBEVIRT_REPOSITORY))
    }
}

fn cdi_version(dir: &Path) -> Result<Option<String>> {
    if !dir.join(MANIFEST).exists() {
        return Ok(None);
    }
    let image = format!("{RELEASE_REPOSITORY}/cdi-operator:");
    let manifest =
        fs::read_to_string(dir.join(MANIFEST)).with_context(|| format!("read {MANIFEST}"))?;
    let (_, rest) = manifest
        .split_once(&image)
        .with_context(|| format!("{MANIFEST} does not name the image {image}VERSION"))?;
    let is_tag = |c: &char| c.is_ascii_alphanumeric() || "._-".contains(*c);
    Ok(Some(rest.chars().take_while(is_tag).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needs_every_archive_and_takes_the_tag_from_the_manifest() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
        let error = || Upstream::open(dir.path()).unwrap_err().to_string();
        assert!(error().contains("lacks kubevirt-csi-driver.tar:"));
        write("kubevirt-csi-driver.tar", "");
        assert_eq!(Upstream::open(dir.path()).unwrap().images().count(), 1);
        write(MANIFEST, "kind: CDI\n");
        assert!(error().contains("does not name the image"));
        write(
            MANIFEST,
            "image: \"quay.io/kubevirt/cdi-operator:v1.65.0\"\r\n",
        );
        assert!(error().contains("cdi-uploadproxy.tar, hostpathplugin.tar:"));
        for name in CDI_IMAGES.into_iter().chain([HOST_PATH]) {
            write(&format!("{name}.tar"), "");
        }
        let first = Upstream::open(dir.path()).unwrap().images().next().unwrap();
        assert_eq!(
            first.reference,
            "registry.local/kubevirt/cdi-operator:v1.65.0"
        );
    }
}
