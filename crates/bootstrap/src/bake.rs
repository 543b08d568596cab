//! Renders the user-data of the builder, the VM that turns a stock disk into a node image.

mod downloads;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use guestcluster_api::spec::RegistryMirror;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::cloud_config::{CloudConfig, File};
use crate::console::PREFIX;
use crate::options::hosts_toml;
use crate::{Error, UserData, Version};

const KUBERNETES: &str = "https://dl.k8s.io";
const GITHUB: &str = "https://github.com";
const MAX_PACKAGES: usize = 64;
const COMMAND: &str =
    "systemd-run --no-block --property=After=cloud-final.service /bin/sh /run/guestcluster/bake";

const FILES: [(&str, &str); 11] = [
    ("/run/guestcluster/bake", include_str!("bake/bake.sh")),
    (
        "/run/guestcluster/console",
        include_str!("scripts/console.sh"),
    ),
    (
        "/etc/containerd/config.toml",
        include_str!("bake/containerd.toml"),
    ),
    (
        "/etc/crictl.yaml",
        "runtime-endpoint: unix:///run/containerd/containerd.sock\ntimeout: 30\n",
    ),
    (
        "/etc/default/grub.d/99-guestcluster.cfg",
        include_str!("bake/grub.cfg"),
    ),
    (
        "/etc/systemd/system/containerd.service",
        include_str!("bake/containerd.service"),
    ),
    (
        "/etc/systemd/system/kubelet.service",
        include_str!("bake/kubelet.service"),
    ),
    (
        "/etc/systemd/system/kubelet.service.d/10-kubeadm.conf",
        include_str!("bake/10-kubeadm.conf"),
    ),
    (
        "/etc/sysctl.d/10-guestcluster-image.conf",
        include_str!("bake/sysctl.conf"),
    ),
    (
        "/etc/systemd/system/guestcluster-storage-identity.service",
        include_str!("bake/storage-identity.service"),
    ),
    (
        "/usr/local/lib/guestcluster/storage-identity",
        include_str!("bake/storage-identity.sh"),
    ),
];

/// What the builder downloads, and from where. An empty field has its default.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Sources {
    kubernetes_mirror: String,
    github_mirror: String,
    registry_mirrors: Vec<RegistryMirror>,
    #[serde(rename = "packageSources")]
    apt: String,
    versions: BTreeMap<String, String>,
    proxy: String,
    no_proxy: Vec<String>,
    /// A Secret with the proxy's URL, which the builder gets as a disk.
    pub proxy_secret: String,
    #[serde(rename = "trustedCAs")]
    trusted_cas: Vec<String>,
    // Skipped while empty: another digest of the settings would restart an unfinished bake.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    packages: Vec<String>,
    /// By component and version.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    checksums: BTreeMap<String, BTreeMap<String, String>>,
}

impl Sources {
    /// Fails if a setting is malformed, or would leave a password on the disk.
    pub fn validate(&self) -> Result<(), String> {
        let endpoints = self
            .registry_mirrors
            .iter()
            .flat_map(|mirror| &mirror.endpoints);
        let urls = [
            ("kubernetesMirror", &self.kubernetes_mirror),
            ("githubMirror", &self.github_mirror),
            ("proxy", &self.proxy),
        ];
        let urls = urls
            .into_iter()
            .chain(endpoints.map(|url| ("registryMirrors", url)));
        for (field, url) in urls.filter(|(_, url)| !url.is_empty()) {
            if !matches!(url.split_once("://"), Some(("http" | "https", _)))
                || url.contains(['@', '\'', ' ', '\n'])
            {
                return Err(format!(
                    "{field} must be an HTTP or HTTPS URL without credentials: put a proxy's into proxySecret"
                ));
            }
        }
        if self
            .apt
            .split_whitespace()
            .any(|word| word.contains("://") && word.contains('@'))
        {
            return Err(
                "packageSources must have no credentials, because tenants can read them".to_owned(),
            );
        }
        for pem in &self.trusted_cas {
            guestcluster_pki::Certificate::from_pem_bundle(pem)
                .map_err(|error| format!("trustedCAs: {error}"))?;
        }
        if self.packages.len() > MAX_PACKAGES {
            return Err(format!("packages must have at most {MAX_PACKAGES} names"));
        }
        if let Some(name) = self.packages.iter().find(|name| !is_package(name)) {
            return Err(format!(
                "packages: {name:?} must be the name of a Debian package, such as open-iscsi"
            ));
        }
        self.validate_checksums()
    }

    /// Returns the release of each component besides Kubernetes.
    pub fn versions(&self, kubernetes: Version) -> [String; 4] {
        downloads::COMPONENTS.map(|name| self.release(name, Some(kubernetes)).unwrap_or_default())
    }

    /// Returns the URL of each server that a bake cannot do without.
    pub fn servers(&self) -> Vec<String> {
        let mut packages = self
            .apt
            .lines()
            .filter_map(|line| line.strip_prefix("URIs:")?.split_whitespace().next());
        vec![
            mirror(&self.kubernetes_mirror, KUBERNETES),
            mirror(&self.github_mirror, GITHUB),
            self.registry(),
            mirror(
                packages.next().unwrap_or_default(),
                "https://deb.debian.org",
            ),
        ]
    }

    /// Returns the URL of the registry that has the images of Kubernetes.
    pub fn registry(&self) -> String {
        let endpoint = ["registry.k8s.io", "_default"].iter().find_map(|name| {
            let mut mirrors = self.registry_mirrors.iter();
            mirrors.find(|own| own.registry == *name)?.endpoints.first()
        });
        mirror(
            endpoint.map_or("", String::as_str),
            "https://registry.k8s.io",
        )
    }

    fn variables(&self, version: Version, optional_images: &[&str]) -> String {
        [
            ("version", version.to_string()),
            ("packages", self.packages.join(" ")),
            ("optional_images", optional_images.join(" ")),
            ("proxy", self.proxy.clone()),
            ("direct", self.no_proxy.join(",")),
            ("has_proxy_secret", self.proxy_secret.clone()),
        ]
        .map(|(name, value)| format!("{name}={}\n", quote(&value)))
        .concat()
    }
}

fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// apt takes a leading `-` for an option, and a trailing one for a removal.
fn is_package(name: &str) -> bool {
    (2..=100).contains(&name.len())
        && name
            .bytes()
            .all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'+' | b'-' | b'.'))
        && !name.starts_with(['+', '-', '.'])
        && !name.ends_with(['-', '.'])
}

fn mirror(own: &str, default: &str) -> String {
    let url = if own.is_empty() { default } else { own };
    url.trim_end_matches('/').to_owned()
}

/// Renders the builder's user-data. It holds no secret. A bake survives the lack of an optional image.
pub fn user_data(
    sources: &Sources,
    version: Version,
    optional_images: &[&str],
) -> Result<UserData, Error> {
    let mut files = Vec::from(FILES.map(|(path, text)| File::public(path, text)));
    let variables = sources.variables(version, optional_images);
    files.push(File::public("/run/guestcluster/settings", &variables));
    let downloads = sources.download_commands(version);
    files.push(File::public("/run/guestcluster/downloads", &downloads));
    if !sources.apt.is_empty() {
        files.push(File::public(
            "/run/guestcluster/apt/site.sources",
            &sources.apt,
        ));
    }
    // The mirrors stay in the image: during an upgrade, machines pull the kube-proxy of another version.
    for mirror in &sources.registry_mirrors {
        files.push(File::encoded(&hosts_toml(
            &mirror.registry,
            &mirror.endpoints,
        )));
    }
    for (index, pem) in sources.trusted_cas.iter().enumerate() {
        files.push(File::public(
            &format!("/usr/local/share/ca-certificates/site-{index}.crt"),
            pem,
        ));
    }
    CloudConfig::new("builder", files, COMMAND.split(' ').collect())
        // The default would add the distribution's user.
        .with([("users", json!(["root"]))].into())
        .to_user_data()
}

/// Reads from the builder's console what it has installed.
pub fn contents(lines: &[String]) -> BTreeMap<String, String> {
    let entry = |line: &String| {
        let (name, value) = line
            .split_once(PREFIX)?
            .1
            .strip_prefix("contains ")?
            .split_once('=')?;
        Some((format!("{name:.63}"), format!("{value:.600}")))
    };
    lines.iter().filter_map(entry).collect()
}
