//! Optional settings of a machine: files, commands, container runtime, kubelet and API server.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::net::SocketAddrV4;

use guestcluster_api::spec::Vip;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::cloud_config::{CloudConfig, File};
use crate::{ApiServerOptions, Error, KubeletOptions};

/// A Secret holds 1 MiB. 64 KiB of it are kept for the scripts, the PKI and kubeadm's configuration.
pub const MAX_OPTIONS_BYTES: usize = (1024 - 64) << 10;

/// The user that SSH keys log in as.
pub const SSH_USER: &str = "guestcluster";

/// Proxy variables, in a syntax that both `sh` and systemd read.
pub const PROXY_ENV: &str = "/etc/guestcluster/proxy.env";

/// Optional settings of a machine. The default adds nothing.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Public keys of [`SSH_USER`].
    pub ssh_authorized_keys: Vec<String>,
    /// The user's files.
    pub files: Vec<NodeFile>,
    /// Script lines to run before kubeadm.
    pub pre_kubeadm_commands: Vec<String>,
    /// Script lines to run after kubeadm.
    pub post_kubeadm_commands: Vec<String>,
    /// Mirror URLs by registry.
    pub registry_mirrors: BTreeMap<String, Vec<String>>,
    /// PEM certificates for the trust store.
    pub trusted_cas: Vec<String>,
    /// Proxy variables by upper-case name.
    pub proxy: BTreeMap<String, String>,
    /// NTP servers.
    pub ntp_servers: Vec<String>,
    /// kubeadm's `imageRepository`.
    pub image_repository: Option<String>,
    /// Do not install kube-proxy.
    pub skip_kube_proxy: bool,
    /// Kubelet settings.
    pub kubelet: KubeletOptions,
    /// API server settings; leave at the default for workers.
    pub api_server: ApiServerOptions,
    /// A ClusterIP of the infrastructure that is known to serve. The machine warns if it cannot connect.
    pub cluster_ip_probe: Option<SocketAddrV4>,
    /// Wait without a time limit until the guest knows the join token.
    pub waits_for_turn: bool,
    /// Fail unless the image's kubeadm has the cluster's minor version.
    pub require_matching_kubeadm: bool,
    /// How long kubeadm waits for each step. Default: [`crate::DEFAULT_KUBEADM_TIMEOUT`].
    pub kubeadm_timeout_seconds: Option<i64>,
    /// Where the first machine downloads an etcd snapshot to start from.
    pub snapshot_server: Option<SocketAddrV4>,
    /// Another port of that server. The machine starts no control plane until it answers.
    pub snapshot_gate: Option<u16>,
    /// Names of the secondary networks. The machine warns if one has no address.
    pub secondary_networks: Vec<String>,
    /// The VIP to announce on one of them; leave unset for workers.
    pub vip: Option<Vip>,
    /// During a rotation: the CAs and key to trust too; leave unset for workers.
    pub other_generation: Option<crate::OtherGeneration>,
}

/// A file with arbitrary bytes, owned by root.
#[derive(Clone)]
pub struct NodeFile {
    /// Absolute path.
    pub path: String,
    /// Octal mode.
    pub permissions: String,
    /// Content, which may be secret.
    pub content: Zeroizing<Vec<u8>>,
}

impl fmt::Debug for NodeFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeFile({}, {} bytes)", self.path, self.content.len())
    }
}

impl NodeFile {
    /// Creates a file with this mode and content.
    pub fn new(path: &str, permissions: &str, content: impl Into<Vec<u8>>) -> Self {
        Self {
            path: path.to_owned(),
            permissions: permissions.to_owned(),
            content: Zeroizing::new(content.into()),
        }
    }
}

impl Options {
    /// Fails if the settings do not fit into the user-data Secret.
    pub fn check_size(&self) -> Result<(), Error> {
        let document = CloudConfig::new("", self.write_files(), Vec::new()).with(self.modules());
        let (size, limit) = (document.to_user_data()?.expose().len(), MAX_OPTIONS_BYTES);
        if size > limit {
            return Err(Error::TooLarge { size, limit });
        }
        Ok(())
    }

    /// Returns containerd's mirror and proxy configuration.
    pub fn containerd_files(&self) -> Vec<NodeFile> {
        let mirrors = self.registry_mirrors.iter();
        let mut files: Vec<_> = mirrors
            .map(|(registry, urls)| hosts_toml(registry, urls))
            .collect();
        if !self.proxy.is_empty() {
            let mut variables = String::new();
            for (name, value) in &self.proxy {
                // curl and apt read only the lower-case names.
                let (lower, value) = (name.to_lowercase(), value.replace('\'', "%27"));
                let _ = writeln!(variables, "{name}='{value}'\n{lower}='{value}'");
            }
            files.push(NodeFile::new(PROXY_ENV, "0600", variables));
            let drop_in = "/etc/systemd/system/containerd.service.d/50-guestcluster-proxy.conf";
            files.push(NodeFile::new(
                drop_in,
                "0644",
                format!("[Service]\nEnvironmentFile={PROXY_ENV}\n"),
            ));
        }
        files
    }

    /// The user's files come last. Only a stored guest can have one at a [reserved](Self::reserves) path.
    pub(crate) fn write_files(&self) -> Vec<File> {
        let mut files = self.containerd_files();
        files.extend(self.api_server.files());
        let probe = self.cluster_ip_probe.map(|address| address.to_string());
        // containerd reads its configuration, environment and trust store only when it starts.
        let restart =
            !(self.files.is_empty() && self.proxy.is_empty() && self.trusted_cas.is_empty());
        let restart = restart.then(|| "systemctl try-restart containerd.service".to_owned());
        let check = self.require_matching_kubeadm.then(|| "true".to_owned());
        let inputs = [
            ("require-matching-kubeadm", check.as_slice()),
            ("restart-containerd", restart.as_slice()),
            ("preKubeadmCommands", &self.pre_kubeadm_commands),
            ("postKubeadmCommands", &self.post_kubeadm_commands),
            ("cluster-ip", probe.as_slice()),
        ];
        for (name, lines) in inputs.into_iter().filter(|(_, lines)| !lines.is_empty()) {
            files.push(NodeFile::new(
                &format!("/run/guestcluster/{name}"),
                "0600",
                lines.join("\n") + "\n",
            ));
        }
        let script = File::public(
            "/run/guestcluster/mirrors",
            include_str!("scripts/mirrors.sh"),
        );
        let script = (!self.registry_mirrors.is_empty()).then_some(script);
        let files = files.iter().chain(&self.files).map(File::encoded);
        script.into_iter().chain(files).collect()
    }

    /// Configures cloud-init's own modules, which know each distribution's paths.
    pub(crate) fn modules(&self) -> BTreeMap<&'static str, Value> {
        let mut modules = BTreeMap::new();
        if !self.ssh_authorized_keys.is_empty() {
            let keys: Vec<_> = self
                .ssh_authorized_keys
                .iter()
                .map(|key| key.trim())
                .collect();
            let user = json!({
                "name": SSH_USER,
                "shell": "/bin/bash",
                "sudo": "ALL=(ALL) NOPASSWD:ALL",
                "ssh_authorized_keys": keys,
            });
            modules.insert("users", json!([user]));
        }
        if !self.trusted_cas.is_empty() {
            modules.insert("ca_certs", json!({ "trusted": self.trusted_cas }));
        }
        if !self.ntp_servers.is_empty() {
            modules.insert(
                "ntp",
                json!({ "enabled": true, "servers": self.ntp_servers }),
            );
        }
        modules
    }
}

pub(crate) fn hosts_toml(registry: &str, urls: &[String]) -> NodeFile {
    let mut text = String::new();
    for url in urls {
        let _ = writeln!(
            text,
            "[host.{}]\ncapabilities = [\"pull\", \"resolve\"]",
            json!(url)
        );
        if url.contains("/v2/") {
            text.push_str("override_path = true\n");
        }
    }
    NodeFile::new(
        &format!("/etc/containerd/certs.d/{registry}/hosts.toml"),
        "0644",
        text,
    )
}
