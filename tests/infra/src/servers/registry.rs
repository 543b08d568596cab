//! A container registry on the router.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::Process;
use crate::addresses::ROUTER;
use crate::build_command::child_command;
use crate::host_packages::{self, Marker, package};
use crate::node_image::stock;
use crate::progress::Progress;
use crate::real_hosts::images::Image;
use crate::tools::{Release, ensure_node};

pub(super) const PORT: u16 = 5000;

/// Installs the registry and its client, and returns the registry's binary.
pub fn install(progress: &Progress) -> Result<PathBuf> {
    host_packages::install(&[package("skopeo", Marker::Binary("skopeo"))], progress)?;
    crate::debian::binary("docker-registry", "docker-registry")
}

/// Returns the configuration of a registry that serves TLS.
pub(crate) fn config(storage: &Path, port: u16, certificate: &Path, key: &Path) -> Value {
    json!({
        "version": 0.1,
        "log": {"level": "warn"},
        "storage": {"filesystem": {"rootdirectory": storage}},
        "http": {"addr": format!(":{port}"), "tls": {"certificate": certificate, "key": key}},
    })
}

/// Pushes an image to the router's `port`, whatever registry its reference names. It is not compressed,
/// which would take longer than all transfers.
pub(crate) async fn push(image: &Image, port: u16, ca: &Path) -> Result<()> {
    let (_, path) = image.reference.split_once('/').context("no registry")?;
    let mut skopeo = tokio::process::Command::new("skopeo");
    skopeo
        .args(["--insecure-policy", "copy", "--quiet", "--preserve-digests"])
        .args([&image.source, &format!("docker://{ROUTER}:{port}/{path}")])
        .env("SSL_CERT_FILE", ca)
        .env("NO_PROXY", "*");
    let pushed = crate::process::run(&mut skopeo).await;
    pushed
        .map(drop)
        .with_context(|| format!("push {}", image.reference))
}

/// An empty registry with a self-signed certificate. Start it inside the infrastructure's network.
pub struct Registry(Process);

impl Registry {
    /// Starts the registry. It also ends with the calling thread.
    pub fn start() -> Result<Self> {
        let [storage, certificate, key] = ["data", "tls.crt", "tls.key"].map(Path::new);
        let config = config(storage, PORT, certificate, key).to_string();
        let mut serve = child_command(install(&Progress::detect())?);
        serve.args(["serve", "config"]);
        let mut process = Process::start(&mut serve, ROUTER, &[("config", &config)])?;
        let mut probe = Command::new("curl");
        probe
            .current_dir(&process.dir)
            .args("-fsS -m 5 --noproxy * --cacert ca.crt".split(' '));
        process.wait_for(probe.arg(Self::url()))?;
        Ok(Self(process))
    }

    /// Returns the `spec.node` of a guest that pulls the images of `mirrored` from here.
    pub fn node_settings(&self, mirrored: &str) -> Result<Value> {
        Ok(json!({
            "trustedCAs": [std::fs::read_to_string(self.ca())?],
            "registryMirrors": [{"registry": mirrored, "endpoints": [Self::url()]}],
        }))
    }

    /// Pushes kube-proxy and CoreDNS of both node images, which machines pull during an upgrade.
    pub async fn push_upgrade_images(&self) -> Result<()> {
        for release in [Release::Current, Release::Next] {
            let (scratch, binaries) = (
                tempfile::tempdir()?,
                ensure_node(release, &Progress::detect())?,
            );
            for image in stock::write_images(release.version(), &binaries, scratch.path())? {
                if ["/kube-proxy:", "/coredns:"]
                    .iter()
                    .any(|name| image.reference.contains(name))
                {
                    self.push(&image).await?;
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn push(&self, image: &Image) -> Result<()> {
        push(image, PORT, &self.ca()).await
    }

    fn url() -> String {
        format!("https://{ROUTER}:{PORT}")
    }

    fn ca(&self) -> PathBuf {
        self.0.dir.path().join("ca.crt")
    }
}
