//! A site's mirror of everything that a bake downloads, under upstream's paths.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use serde_json::{Value, json};

use super::Process;
use super::proxy::Proxy;
use super::registry::{self, Registry};
use crate::addresses::ROUTER;
use crate::build_command::child_command;
use crate::node_image::stock::{self, COMPONENT_VERSION};
use crate::progress::Progress;
use crate::tools::Release;

const PORT: u16 = 5001;

/// Builds or downloads what a mirror of these Kubernetes versions needs.
pub fn install(versions: &[&str], progress: &Progress) -> Result<()> {
    install_components(Release::Current, progress)?;
    versions
        .iter()
        .try_for_each(|version| crate::tools::ensure_release(version, progress).map(drop))
}

/// Builds or downloads what a mirror needs besides Kubernetes, with the runtime of `release`'s nodes.
pub fn install_components(release: Release, progress: &Progress) -> Result<()> {
    registry::install(progress)?;
    stock::components(release, progress).map(drop)
}

/// A file server and a registry on the router. Dropping it stops both.
pub struct Mirror {
    files: Process,
    registry: Registry,
}

impl Mirror {
    /// Starts a mirror without any Kubernetes release, inside the infrastructure's network.
    pub fn start() -> Result<Self> {
        Self::start_with(Release::Current)
    }

    /// Like [`Self::start`], with the runtime of `release`'s nodes.
    pub fn start_with(release: Release) -> Result<Self> {
        let components = stock::components(release, &Progress::detect())?;
        let mut httpd = child_command(components.join("busybox"));
        httpd.args(["httpd", "-f", "-p", &format!("{ROUTER}:{PORT}")]);
        let mut files = Process::start(&mut httpd, ROUTER, &[("index.html", "")])?;
        std::os::unix::fs::symlink(components, files.dir.path().join("github"))?;
        files.wait_for(Command::new("curl").args([
            "-fsS",
            "-m5",
            "--noproxy",
            "*",
            &Self::url(),
        ]))?;
        Ok(Self {
            files,
            registry: Registry::start()?,
        })
    }

    /// Returns the registry, which mirrors all others.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Returns the file server's URL.
    pub fn url() -> String {
        format!("http://{ROUTER}:{PORT}")
    }

    /// Returns the directory of a release's binaries and checksums.
    pub fn release_dir(&self, version: &str) -> PathBuf {
        self.files
            .dir
            .path()
            .join(format!("release/{version}/bin/linux/amd64"))
    }

    /// Adds a release, as the newest of its minor.
    pub async fn publish(&self, version: &str) -> Result<()> {
        let scratch = tempfile::tempdir()?;
        for image in stock::write_release(version, &self.release_dir(version), scratch.path())? {
            self.registry.push(&image).await?;
        }
        let (minor, _) = version[1..].rsplit_once('.').unwrap_or_default();
        Ok(fs::write(
            self.files
                .dir
                .path()
                .join(format!("release/stable-{minor}.txt")),
            version,
        )?)
    }

    /// Adds the packages that the stock disk of real hosts lacks. Returns the chart's `packageSources`.
    pub fn publish_packages(&self) -> Result<String> {
        let packages = stock::bootable(&Progress::detect())?.join("packages");
        std::os::unix::fs::symlink(packages, self.files.dir.path().join("packages"))?;
        Ok(package_sources("packages"))
    }

    /// Starts a proxy through which machines reach the mirror.
    pub fn start_proxy() -> Result<Proxy> {
        Proxy::start_on(ROUTER, registry::PORT)
    }

    /// Returns the chart value `nodeImages`.
    pub fn chart_values(&self) -> Result<Value> {
        let (url, mut values) = (Self::url(), self.registry.node_settings("_default")?);
        values["base"] = json!({ "registry": stock::reference() });
        values["githubMirror"] = format!("{url}/github").into();
        values["packageSources"] = package_sources("github/packages").into();
        values["kubernetesMirror"] = url.into();
        for name in ["containerd", "runc", "crictl", "cniPlugins"] {
            values["versions"][name] = COMPONENT_VERSION.into();
        }
        Ok(values)
    }
}

/// The tests' own packages, and those of the stock disk's Debian release in `path`.
fn package_sources(path: &str) -> String {
    let url = Mirror::url();
    format!("Types: deb\nURIs: {url}/github/debian {url}/{path}\nSuites: ./\nTrusted: yes\n")
}
