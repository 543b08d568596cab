//! The release files that a builder downloads, and their checksums.

use super::{GITHUB, KUBERNETES, Sources, mirror, quote};
use crate::Version;

const KUBERNETES_BINARIES: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];
pub(super) const COMPONENTS: [&str; 4] = ["containerd", "runc", "crictl", "cniPlugins"];
const MAX_PINNED_VERSIONS: usize = 32;

struct Download {
    name: &'static str,
    version: String,
    url: String,
    checksum_url: String,
}

impl Sources {
    /// Returns the URL of each checksum file. Without a version, those that depend on it are left out.
    pub fn checksum_files(&self, kubernetes: Option<Version>) -> Vec<String> {
        self.downloads(kubernetes)
            .map(|file| file.checksum_url)
            .collect()
    }

    pub(super) fn release(&self, name: &str, kubernetes: Option<Version>) -> Option<String> {
        let own = self
            .versions
            .get(name)
            .filter(|_| COMPONENTS.contains(&name));
        Some(match (own, name) {
            (Some(own), _) => own.clone(),
            (_, "containerd") => "v2.3.9".to_owned(),
            (_, "runc") => "v1.5.4".to_owned(),
            (_, "cniPlugins") => "v1.9.1".to_owned(),
            (_, "crictl") => format!(
                "v1.{}.0",
                kubernetes?.minor().min(*Version::SUPPORTED_MINORS.end())
            ),
            _ => kubernetes?.to_string(),
        })
    }

    fn downloads(&self, kubernetes: Option<Version>) -> impl Iterator<Item = Download> {
        let names = KUBERNETES_BINARIES.into_iter().chain(COMPONENTS);
        names.filter_map(move |name| Some(self.download(name, self.release(name, kubernetes)?)))
    }

    fn download(&self, name: &'static str, version: String) -> Download {
        let github = |repository: &str, file: &str| {
            let server = mirror(&self.github_mirror, GITHUB);
            format!("{server}/{repository}/releases/download/{version}/{file}")
        };
        let (stem, suffix, checksum) = match name {
            "containerd" => {
                let file = format!(
                    "containerd-{}-linux-amd64.tar.gz",
                    version.trim_start_matches('v')
                );
                (github("containerd/containerd", &file), "", ".sha256sum")
            }
            "runc" => (github("opencontainers/runc", name), ".amd64", ".sha256sum"),
            "crictl" => {
                let file = format!("crictl-{version}-linux-amd64.tar.gz");
                (github("kubernetes-sigs/cri-tools", &file), "", ".sha256")
            }
            "cniPlugins" => {
                let file = format!("cni-plugins-linux-amd64-{version}.tgz");
                (github("containernetworking/plugins", &file), "", ".sha256")
            }
            _ => {
                let server = mirror(&self.kubernetes_mirror, KUBERNETES);
                let url = format!("{server}/release/{version}/bin/linux/amd64/{name}");
                (url, "", ".sha256")
            }
        };
        Download {
            name,
            version,
            url: format!("{stem}{suffix}"),
            checksum_url: format!("{stem}{checksum}"),
        }
    }

    fn pinned(&self, Download { name, version, .. }: &Download) -> Option<&str> {
        if let Some(own) = self.checksums.get(*name).and_then(|all| all.get(version)) {
            return own.strip_prefix("sha256:");
        }
        // A site's mirror may have its own build of a release.
        include_str!("checksums.txt")
            .lines()
            .find_map(|line| line.strip_prefix(&format!("{name} {version} ")))
            .filter(|_| mirror(&self.github_mirror, GITHUB) == GITHUB)
    }

    /// Renders one call of the script's `download` for each file.
    pub(super) fn download_commands(&self, version: Version) -> String {
        let command = |file: Download| {
            let advice = if COMPONENTS.contains(&file.name) {
                "Check that nodeImages.githubMirror is reachable and has this file"
            } else {
                &format!(
                    "Check that {version} is released, and that nodeImages.kubernetesMirror is reachable"
                )
            };
            let pinned = self.pinned(&file).unwrap_or_default();
            let arguments = [file.name, &file.url, &file.checksum_url, advice, pinned];
            format!("download {}\n", arguments.map(quote).join(" "))
        };
        self.downloads(Some(version)).map(command).collect()
    }

    /// A misspelt name or version would pin nothing.
    pub(super) fn validate_checksums(&self) -> Result<(), String> {
        let names = [&KUBERNETES_BINARIES[..], &COMPONENTS].concat();
        let is_digest = |hex: &str| {
            hex.len() == 64 && hex.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f'))
        };
        let is_pin = |(version, sum): (&String, &String)| {
            version.starts_with('v')
                && version.len() <= 63
                && sum.strip_prefix("sha256:").is_some_and(is_digest)
        };
        for (name, pins) in &self.checksums {
            if !names.contains(&name.as_str()) {
                return Err(format!(
                    "checksums: {name:?} must be one of {}",
                    names.join(", ")
                ));
            }
            if pins.len() > MAX_PINNED_VERSIONS || !pins.iter().all(is_pin) {
                return Err(format!(
                    "checksums.{name} must map at most {MAX_PINNED_VERSIONS} versions, such as v1.2.3, to sha256: and 64 lowercase hex digits"
                ));
            }
        }
        Ok(())
    }
}
