//! Cilium's chart and images, for guests and for real hosts.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::build_command::{Sandbox, child_command, run};
use crate::cache::{Cache, KeyBuilder};
use crate::node_image::{self, oci};
use crate::progress::Progress;
use crate::real_hosts::images::Image;
use crate::servers::registry::{self, Registry};
use crate::tools::{self, CILIUM_VERSION};

const IMAGES: [&str; 2] = ["cilium", "operator-generic"];

/// A built Cilium.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cilium {
    chart: PathBuf,
    layout: PathBuf,
}

impl Cilium {
    /// Builds the images unless they are cached.
    pub fn ensure(progress: &Progress) -> Result<Self> {
        registry::install(progress)?;
        let (binaries, source) = tools::ensure_cilium(progress)?;
        let debian = node_image::debian_root(progress)?;
        let script = files().join("layer.sh");
        let key = KeyBuilder::default()
            .input("binaries", &binaries.digest)
            .input("script", fs::read(&script)?)
            .key();
        let layout = Cache::open()?.ensure("cilium-images", &key, progress, |dir| {
            let step = progress.step("build Cilium's images");
            let scratch = tempfile::tempdir_in(dir)?;
            run(Sandbox::Host.command("sh").args([
                &script,
                scratch.path(),
                &debian,
                &binaries.bin,
                &source,
            ]))?;
            let images =
                IMAGES.map(|name| (name, json!({"Env": [format!("PATH={}", oci::SEARCH_PATH)]})));
            let [layer, archive] =
                ["layer.tar", "images.tar"].map(|name| scratch.path().join(name));
            oci::write_shared(&archive, &[layer], &images)?;
            tar::Archive::new(fs::File::open(&archive)?).unpack(dir)?;
            step.done("");
            Ok(())
        })?;
        Ok(Self {
            chart: source.join("install/kubernetes/cilium"),
            layout,
        })
    }

    pub(crate) fn images(&self) -> [Image; 2] {
        IMAGES.map(|name| {
            Image::in_layout(
                &self.layout,
                name,
                format!("quay.io/cilium/{name}:v{CILIUM_VERSION}"),
            )
        })
    }

    /// Pushes the images, so that `registry` can be a mirror of `quay.io`.
    pub async fn push_images(&self, registry: &Registry) -> Result<()> {
        for image in self.images() {
            registry.push(&image).await?;
        }
        Ok(())
    }

    /// Renders the chart with these values, and with those that the local build needs.
    pub fn manifest(&self, helm: &Path, values: &str) -> Result<String> {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(&file, values)?;
        let mut template = child_command(helm);
        template
            .args(["template", "-n", "kube-system", "--no-hooks", "cilium"])
            .arg(&self.chart);
        run(template
            .arg("-f")
            .arg(files().join("local.yaml"))
            .arg("-f")
            .arg(file.path()))
    }

    /// Renders the chart as the CNI of real hosts.
    pub(crate) fn host_manifest(&self, helm: &Path) -> Result<String> {
        self.manifest(helm, &fs::read_to_string(files().join("hosts.yaml"))?)
    }
}

fn files() -> PathBuf {
    Path::new(env!("GUESTCLUSTER_CHECKOUT")).join("tests/infra/cilium")
}
