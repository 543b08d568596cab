//! Kubernetes' e2e suite, and a registry with its images.
//!
//! The images have upstream's names and programs, on Debian instead of Alpine.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::{Value, json};

use crate::build_command::{Sandbox, run};
use crate::cache::{Cache, KeyBuilder};
use crate::node_image::oci;
use crate::progress::Progress;
use crate::real_hosts::images::Image;
use crate::servers::registry::{self, Registry};
use crate::tools::{self, Binaries};

/// The built suite.
pub struct Suite {
    /// `ginkgo` and `e2e.test`.
    pub binaries: Binaries,
    /// One OCI layout for each layer.
    layouts: PathBuf,
}

/// The images of each layer, with the tags that the pinned suite asks for.
fn images() -> [(&'static str, Vec<(&'static str, Value)>); 2] {
    let agnhost = |command| json!({"Entrypoint": ["/agnhost"], "Cmd": [command]});
    let nginx = json!({"Cmd": ["nginx", "-g", "daemon off;"], "StopSignal": "SIGQUIT"});
    let debian = vec![
        ("agnhost:2.55", agnhost("pause")),
        ("agnhost:2.63.0", agnhost("pause")),
        ("glibc-dns-testing:2.0.0", json!({"Cmd": ["bash"]})),
        ("nautilus:1.8", agnhost("test-webserver")),
        ("nginx:1.15-4", nginx.clone()),
        ("nginx:1.27-0", nginx),
        ("nonewprivs:1.4", json!({"Cmd": ["nnp"]})),
        (
            "sample-apiserver:1.29.2",
            json!({"Entrypoint": ["/sample-apiserver"]}),
        ),
    ];
    let busybox = vec![("busybox:1.37.0-1", json!({"Cmd": ["sh"]}))];
    [("debian", debian), ("busybox", busybox)]
}

impl Suite {
    /// Builds the suite and its images unless they are cached.
    pub fn ensure(progress: &Progress) -> Result<Self> {
        registry::install(progress)?;
        let binaries = tools::ensure_conformance(progress)?;
        let script =
            Path::new(env!("GUESTCLUSTER_CHECKOUT")).join("tests/infra/conformance/layers.sh");
        let key = KeyBuilder::default()
            .input("binaries", &binaries.digest)
            .input("script", fs::read(&script)?)
            .input("images", format!("{:?}", images()))
            .key();
        let layouts = Cache::open()?.ensure("conformance-images", &key, progress, |dir| {
            let step = progress.step("build the e2e suite's images");
            let scratch = tempfile::tempdir_in(dir)?;
            let sources = tools::kubernetes_source()?.join("test/images");
            let arguments = [&script, scratch.path(), &binaries.bin, &sources];
            run(Sandbox::Host.command("sh").args(arguments))?;
            for (layer, mut images) in images() {
                for (name, config) in &mut images {
                    config["Env"] = json!([format!("PATH={}", oci::SEARCH_PATH)]);
                    // Tests that change an image expect another image ID.
                    config["Labels"] = json!({"name": name});
                }
                let tar = scratch.path().join(layer).with_extension("tar");
                let archive = scratch.path().join("images.tar");
                oci::write_shared(&archive, &[tar], &images)?;
                tar::Archive::new(fs::File::open(&archive)?).unpack(dir.join(layer))?;
            }
            step.done("");
            Ok(())
        })?;
        Ok(Self { binaries, layouts })
    }

    /// Pushes the images, so that `registry` can be a mirror of `registry.k8s.io`.
    pub async fn push_images(&self, registry: &Registry) -> Result<()> {
        for (layer, images) in images() {
            for (name, _) in images {
                let reference = format!("registry.k8s.io/e2e-test-images/{name}");
                let image = Image::in_layout(&self.layouts.join(layer), name, reference);
                registry.push(&image).await?;
            }
        }
        Ok(())
    }
}
