//! Node settings as the files, commands, users and NTP servers of a KubeadmConfig.

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{self, KeyRef, Topology};
use guestcluster_bootstrap::{
    NodeFile, Options, PATCHES, PROXY_ENV, PlainFile, SSH_USER, Size, converged_files,
    kernel_files, patch_paths,
};
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Pool};
use serde_json::{Value, json};

use super::metadata::pool_name;
use crate::file_content::{MAX_INLINE, encode};
use crate::serve::user_data::UNPIN_MAC;
use crate::spec_diff::digest;

/// Path prefix of the trusted CAs.
pub(crate) const TRUSTED_CA: &str = "/etc/guestcluster/trusted-ca-";
/// The fields of a KubeadmConfig that hold commands.
pub(crate) const HOOKS: [&str; 2] = ["preKubeadmCommands", "postKubeadmCommands"];
/// The rule that gives a user unrestricted sudo.
pub(crate) const SUDO: &str = "ALL=(ALL) NOPASSWD:ALL";

const BASE_COMMANDS: [&str; 3] = [
    UNPIN_MAC,
    "modprobe br_netfilter || true",
    "sysctl -e -q --system || true",
];
/// A KubeadmConfig cannot use cloud-init's `ca_certs`. This covers the Debian and Red Hat families.
const INSTALL_CAS: &str = "{ cp /etc/guestcluster/trusted-ca-* /usr/local/share/ca-certificates/ && update-ca-certificates; } \
    || { cp /etc/guestcluster/trusted-ca-* /etc/pki/ca-trust/source/anchors/ && update-ca-trust; } || exit 1";
const RESTART_CONTAINERD: &str =
    "systemctl daemon-reload && systemctl try-restart containerd.service";

/// Returns whether an export adds this command for something that the operator does by itself.
pub(crate) fn is_generated(command: &str) -> bool {
    BASE_COMMANDS.contains(&command)
        || [INSTALL_CAS, RESTART_CONTAINERD].contains(&command)
        || super::credentials::is_bind_command(command)
}

/// Path of the script with the user's commands, and the command that runs it. A script keeps the
/// `sh -e` semantics, keeps Jinja out, and hides the proxy from kubeadm.
pub(crate) fn hook_script(hook: &str) -> (String, String) {
    let path = format!("/etc/guestcluster/{hook}.sh");
    let run = format!("(set -a; [ ! -e {PROXY_ENV} ] || . {PROXY_ENV}; sh -e {path}) || exit 1");
    (path, run)
}

pub(crate) fn kubelet_patch_path() -> String {
    format!("{PATCHES}/kubeletconfiguration+strategic.json")
}

/// Files that do not depend on node settings. `converged` is the size of a Converged machine.
pub(crate) fn base_files(converged: Option<Size>) -> Vec<PlainFile> {
    let mut files = kernel_files();
    files.extend(converged.into_iter().flat_map(converged_files));
    files
}

/// The node settings of one pool.
pub(super) struct Node {
    pub options: Options,
    /// For each file that is not inline, by path: the Secret that the user must create.
    pub secrets: BTreeMap<String, String>,
    /// By path, which Cluster API requires to be unique.
    files: BTreeMap<String, Value>,
}

impl Node {
    pub(super) fn new(desired: &Desired, pool: &Pool) -> Self {
        let mut options =
            manifests::bootstrap_options(desired, pool, desired.endpoint().host.as_deref());
        let is_converged =
            desired.topology == Topology::Converged && pool.role == Role::ControlPlane;
        let converged = is_converged.then(|| pool.size());
        options.kubelet.reserve_for = options.kubelet.reserve_for.or(converged);
        let mut node = Self {
            options,
            secrets: BTreeMap::new(),
            files: BTreeMap::new(),
        };
        let own_files = pool.node.merged().files;
        let own_secret = |key: String| KeyRef {
            name: format!("{}-files", pool_name(desired, pool)),
            key,
        };
        for file in node.inline_files(converged, &own_files) {
            if let Some(entry) = encode(&file.content) {
                node.add(&file, entry);
            } else {
                let size = file.content.len();
                let description =
                    format!("the file's {size} bytes (Cluster API's inline limit is {MAX_INLINE})");
                node.add_from_secret(&file, &own_secret(digest(&json!(file.path))), &description);
            }
        }
        if let Some(path) = node
            .options
            .api_server
            .args()
            .get("encryption-provider-config")
        {
            let description =
                "an EncryptionConfiguration (the key of encryptionAtRest is not exported)";
            node.add_from_secret(
                &NodeFile::new(path, "0600", ""),
                &own_secret("encryption".to_owned()),
                description,
            );
        }
        for file in &own_files {
            let target = manifests::node_file(file, Vec::new());
            if let Some(source) = &file.secret_key_ref {
                node.add_from_secret(&target, source, "a copy from the guest's Secret");
            } else if let Some(source) = &file.config_map_key_ref {
                node.add_from_secret(
                    &target,
                    source,
                    "a copy from the ConfigMap (Cluster API reads only Secrets)",
                );
            }
        }
        node
    }

    /// The part of a KubeadmConfig's spec that is not kubeadm's own configuration.
    pub(super) fn spec(&self) -> Value {
        let options = &self.options;
        let mut before = BASE_COMMANDS.to_vec();
        let has_cas = !options.trusted_cas.is_empty();
        before.extend(has_cas.then_some(INSTALL_CAS));
        if has_cas
            || !(options.proxy.is_empty() && options.files.is_empty() && self.secrets.is_empty())
        {
            before.push(RESTART_CONTAINERD);
        }
        let files: Vec<_> = self.files.values().collect();
        let mut spec = json!({ "files": files, "preKubeadmCommands": before });
        for (hook, _) in self.hooks() {
            let mut commands = spec[hook].as_array().cloned().unwrap_or_default();
            commands.push(json!(hook_script(hook).1));
            spec[hook] = json!(commands);
        }
        if !options.ssh_authorized_keys.is_empty() {
            let keys: Vec<_> = options
                .ssh_authorized_keys
                .iter()
                .map(|key| key.trim())
                .collect();
            spec["users"] = json!([{ "name": SSH_USER, "shell": "/bin/bash", "sudo": SUDO, "sshAuthorizedKeys": keys }]);
        }
        if !options.ntp_servers.is_empty() {
            spec["ntp"] = json!({ "enabled": true, "servers": options.ntp_servers });
        }
        spec
    }

    /// kubeadm fails on a patches directory that does not exist.
    pub(super) fn has_patches(&self) -> bool {
        let directory = format!("{PATCHES}/");
        self.files.keys().any(|path| path.starts_with(&directory))
    }

    fn hooks(&self) -> impl Iterator<Item = (&'static str, &Vec<String>)> {
        let lines = [
            &self.options.pre_kubeadm_commands,
            &self.options.post_kubeadm_commands,
        ];
        HOOKS
            .into_iter()
            .zip(lines)
            .filter(|(_, lines)| !lines.is_empty())
    }

    /// A later file replaces an earlier one with the same path.
    fn inline_files(&self, converged: Option<Size>, own: &[spec::NodeFile]) -> Vec<NodeFile> {
        let public = |path: &str, content: &str| NodeFile::new(path, "0644", content);
        let mut base = base_files(converged);
        let patch = self.options.kubelet.patch();
        if patch != json!({}) {
            let (path, content) = (kubelet_patch_path(), format!("{patch:#}\n"));
            base.push(PlainFile { path, content });
        }
        let mut files = Vec::new();
        for PlainFile { path, content } in base {
            let taken = own.iter().map(|file| &*file.path);
            let paths = patch_paths(&path, taken, &self.options.pre_kubeadm_commands);
            files.extend(paths.iter().map(|path| public(path, &content)));
        }
        for (index, pem) in self.options.trusted_cas.iter().enumerate() {
            files.push(public(&format!("{TRUSTED_CA}{index:02}.crt"), pem));
        }
        for (hook, lines) in self.hooks() {
            files.push(NodeFile::new(
                &hook_script(hook).0,
                "0600",
                lines.join("\n") + "\n",
            ));
        }
        files.extend(self.options.containerd_files());
        files.extend(self.options.api_server.files());
        files.extend(self.options.files.iter().cloned());
        files
    }

    fn add(&mut self, file: &NodeFile, mut entry: Value) {
        entry["path"] = json!(file.path);
        entry["owner"] = json!("root:root");
        entry["permissions"] = json!(file.permissions);
        self.files.insert(file.path.clone(), entry);
    }

    /// Cluster API creates no machine until the Secret exists, so none boots without the file.
    fn add_from_secret(&mut self, file: &NodeFile, secret: &KeyRef, description: &str) {
        self.add(file, json!({ "contentFrom": { "secret": secret } }));
        let KeyRef { name, key } = secret;
        self.secrets.insert(
            file.path.clone(),
            format!(
                "create Secret {name} next to the Cluster, with {description} under the key {key}"
            ),
        );
    }
}
