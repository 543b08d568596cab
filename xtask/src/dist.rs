//! `cargo xtask dist`: builds the release artifacts.

mod chart;
mod plugin;
mod reference;
mod sbom;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use clap::Args;
use guestcluster_infra::real_hosts::images::write_operator;
use guestcluster_infra::static_binary;

use crate::project::Project;
use crate::{operator, process, test};
use chart::Helm;
use plugin::{PLUGIN, copy_executable};
use reference::ImageReference;

const DEFAULT_IMAGE: &str = "registry.local/guestcluster/operator";
const ARCHIVE: &str = "guestcluster-operator.oci.tar";
const CHART: &str = concat!("guestcluster-operator-", env!("CARGO_PKG_VERSION"), ".tgz");
const MANIFEST: &str = "install.yaml";
const CHECKSUMS: &str = "SHA256SUMS";
const SBOM: &str = "sbom.cdx.json";

/// Writes the operator's OCI image archive, the chart package, install.yaml, the kubectl plugin, an
/// SBOM and their checksums, and counts the stale test jobs. Needs no container engine.
#[derive(Args)]
pub struct Options {
    /// Where you will push the image; the chart and install.yaml refer to it. The default tag is the
    /// project's version.
    #[arg(long, value_name = "REGISTRY/NAME[:TAG]", default_value = DEFAULT_IMAGE)]
    image: ImageReference,
    /// Output directory; default: target/dist.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// A chart value for install.yaml, as in `helm --set`; may be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Package this static operator binary instead of building one.
    #[arg(long, value_name = "FILE")]
    operator: Option<PathBuf>,
    /// Package this kubectl plugin instead of building one.
    #[arg(long, value_name = "FILE")]
    plugin: Option<PathBuf>,
    /// Also package the plugin for another platform, such as darwin-arm64; may be repeated.
    #[arg(long, value_name = "OS-ARCH=FILE")]
    plugin_for: Vec<plugin::Build>,
    /// Where you will publish the files; writes the Krew manifest guestcluster.yaml.
    #[arg(long, value_name = "URL")]
    download_url: Option<String>,
}

/// Runs the subcommand.
pub fn run(project: &Project, options: &Options) -> Result<ExitCode> {
    let out = options.out.clone();
    let out = out.unwrap_or_else(|| project.path("target/dist"));
    // A failed run must not leave a mix of old and new artifacts.
    let staging = out.join(format!(".staging-{}", std::process::id()));
    fs::create_dir_all(&staging).with_context(|| format!("create {}", out.display()))?;
    let result =
        build(project, options, &staging).and_then(|names| publish(&staging, &out, &names));
    let removed = fs::remove_dir_all(&staging);
    result?;
    removed.with_context(|| format!("remove {}", staging.display()))?;
    test::stale::warn(project);
    Ok(ExitCode::SUCCESS)
}

/// Returns the names of the artifacts.
fn build(project: &Project, options: &Options, staging: &Path) -> Result<Vec<String>> {
    // The chart comes first, so that a wrong value fails before the long build.
    let helm = Helm::find()?;
    helm.package(project, &options.image, staging)?;
    let manifest = helm.install_manifest(&staging.join(CHART), &options.set)?;
    fs::write(staging.join(MANIFEST), manifest).context("write install.yaml")?;

    let binary = match &options.operator {
        Some(binary) => static_binary::check(binary)?,
        None => operator::build(project)?,
    };
    let executable = staging.join("guestcluster-operator");
    copy_executable(&binary, &executable)?;
    write_operator(
        &staging.join(ARCHIVE),
        &options.image.to_string(),
        &executable,
    )?;

    let plugin = match &options.plugin {
        Some(binary) => binary.clone(),
        None => operator::build_static(project, "guestcluster-cli", PLUGIN)?,
    };
    copy_executable(&plugin, &staging.join(PLUGIN))?;

    let mut names = [ARCHIVE, CHART, MANIFEST, PLUGIN, SBOM]
        .map(str::to_owned)
        .to_vec();
    let native = plugin::Build::native(plugin);
    let builds: Vec<_> = [&native].into_iter().chain(&options.plugin_for).collect();
    names.extend(plugin::package(
        project,
        &builds,
        options.download_url.as_deref(),
        staging,
    )?);
    fs::write(staging.join(SBOM), sbom::render(project)?).context("write the SBOM")?;

    let mut sha256sum = Command::new("sha256sum");
    let sums = process::output(sha256sum.current_dir(staging).args(&names))?;
    fs::write(staging.join(CHECKSUMS), sums).context("write the checksums")?;
    names.push(CHECKSUMS.to_owned());
    Ok(names)
}

fn publish(staging: &Path, out: &Path, names: &[String]) -> Result<()> {
    for name in names {
        let target = out.join(name);
        fs::rename(staging.join(name), &target)
            .with_context(|| format!("write {}", target.display()))?;
        println!("{}", target.display());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use guestcluster_infra::real_hosts::images::OPERATOR_USER;

    #[test]
    fn the_dockerfile_sets_the_same_user() {
        let dockerfile = Project::current().unwrap().path("Dockerfile");
        let dockerfile = fs::read_to_string(dockerfile).unwrap();
        assert!(dockerfile.contains(&format!("\nUSER {OPERATOR_USER}\n")));
    }
}
