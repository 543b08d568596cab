//! Packages the kubectl plugin for each platform, and describes the packages to Krew.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::str::FromStr;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::generate::crd::yaml;
use crate::process;
use crate::project::Project;

pub const PLUGIN: &str = "kubectl-guestcluster";
/// Krew requires the file to have the plugin's name.
const KREW_MANIFEST: &str = "guestcluster.yaml";

/// The plugin's binary for one platform, named as in Go.
#[derive(Clone, Debug)]
pub struct Build {
    os: String,
    arch: String,
    binary: PathBuf,
}

impl FromStr for Build {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let parts = text
            .split_once('=')
            .and_then(|(platform, file)| Some((platform.split_once('-')?, file)));
        let ((os, arch), file) = parts.context("use OS-ARCH=FILE")?;
        ensure!(
            ["darwin", "linux", "windows"].contains(&os) && ["amd64", "arm64"].contains(&arch),
            "OS must be darwin, linux or windows, and ARCH amd64 or arm64"
        );
        ensure!(Path::new(file).is_file(), "{file} is not a file");
        Ok(Self {
            os: os.to_owned(),
            arch: arch.to_owned(),
            binary: file.into(),
        })
    }
}

impl Build {
    pub fn native(binary: PathBuf) -> Self {
        Self {
            os: "linux".to_owned(),
            arch: "amd64".to_owned(),
            binary,
        }
    }
}

/// Writes an archive for each build, and with `url` the Krew manifest. Returns their names.
pub fn package(
    project: &Project,
    builds: &[&Build],
    url: Option<&str>,
    staging: &Path,
) -> Result<BTreeSet<String>> {
    let (mut names, mut platforms) = (BTreeSet::new(), Vec::new());
    for Build { os, arch, binary } in builds {
        let name = format!("{PLUGIN}-{os}-{arch}.tar.gz");
        ensure!(names.insert(name.clone()), "{os}-{arch} is packaged twice");
        let content = staging.join(format!("{os}-{arch}"));
        let file = format!("{PLUGIN}{}", if os == "windows" { ".exe" } else { "" });
        fs::create_dir(&content)?;
        copy_executable(binary, &content.join(&file))?;
        fs::copy(project.path("LICENSE"), content.join("LICENSE"))?;
        let mut tar = Command::new("tar");
        tar.args(["--owner=0", "--group=0", "--mtime=@0", "-czf"])
            .arg(staging.join(&name));
        process::quiet(tar.arg("-C").arg(&content).args([&file, "LICENSE"]))?;
        let sum = process::output(Command::new("sha256sum").current_dir(staging).arg(&name))?;
        platforms.extend(url.map(|url| {
            json!({
                "selector": { "matchLabels": { "os": os, "arch": arch } },
                "uri": format!("{}/{name}", url.trim_end_matches('/')),
                "sha256": sum.split(' ').next(),
                "bin": file,
            })
        }));
    }
    if url.is_some() {
        fs::write(
            staging.join(KREW_MANIFEST),
            yaml(&krew_manifest(&platforms))?,
        )?;
        names.insert(KREW_MANIFEST.to_owned());
    }
    Ok(names)
}

fn krew_manifest(platforms: &[Value]) -> Value {
    json!({
        "apiVersion": "krew.googlecontainertools.github.com/v1alpha2",
        "kind": "Plugin",
        "metadata": { "name": "guestcluster" },
        "spec": {
            "version": concat!("v", env!("CARGO_PKG_VERSION")),
            "shortDescription": "Manage Kubernetes clusters on KubeVirt",
            "description": "Creates, inspects, backs up and restores GuestClusters.",
            "platforms": platforms,
        },
    })
}

/// Binaries downloaded from a CI system often lack the executable bit.
pub fn copy_executable(from: &Path, to: &Path) -> Result<()> {
    fs::copy(from, to)
        .and_then(|_| fs::set_permissions(to, fs::Permissions::from_mode(0o755)))
        .with_context(|| format!("copy {}", from.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_builds_are_explained() {
        for (text, cause) in [
            ("darwin=file", "OS-ARCH=FILE"),
            ("macos-arm64=file", "OS must be"),
            ("darwin-arm64=/nowhere", "not a file"),
        ] {
            let error = text.parse::<Build>().unwrap_err().to_string();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    #[test]
    fn manifest_describes_each_archive() {
        let (project, staging) = (Project::current().unwrap(), tempfile::tempdir().unwrap());
        let binary = project.path("README.md");
        let windows: Build = format!("windows-amd64={}", binary.display())
            .parse()
            .unwrap();
        let builds = [&Build::native(binary), &windows];
        package(
            &project,
            &builds,
            Some("https://example.com/v1/"),
            staging.path(),
        )
        .unwrap();
        let manifest = fs::read_to_string(staging.path().join(KREW_MANIFEST)).unwrap();
        let manifest: Value = serde_saphyr::from_str(&manifest).unwrap();
        let platform = &manifest["spec"]["platforms"][1];
        let archive = "kubectl-guestcluster-windows-amd64.tar.gz";
        assert_eq!(platform["uri"], format!("https://example.com/v1/{archive}"));
        let run = |program, flag| {
            process::output(
                Command::new(program)
                    .current_dir(&staging)
                    .args([flag, archive]),
            )
            .unwrap()
        };
        assert!(run("sha256sum", "--").starts_with(platform["sha256"].as_str().unwrap()));
        assert_eq!(run("tar", "-tf"), "kubectl-guestcluster.exe\nLICENSE\n");
        assert_eq!(platform["bin"], "kubectl-guestcluster.exe");
    }
}
