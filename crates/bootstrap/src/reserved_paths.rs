//! The paths at which a user's file and one of ours would replace each other.

use std::path::{Component, Path};

use crate::files::{KUBEADM_CONFIG, PKI, RESOLV_CONF};
use crate::{Options, PATCHES, patches};

const DIRECTORIES: [&str; 3] = [
    "/run/guestcluster/",
    "/usr/local/lib/guestcluster/",
    "/var/lib/guestcluster/",
];

const FILES: [&str; 10] = [
    KUBEADM_CONFIG,
    RESOLV_CONF,
    "/etc/modules-load.d/guestcluster.conf",
    "/etc/sysctl.d/99-guestcluster.conf",
    "/etc/systemd/system/guestcluster-address.service",
    "/etc/systemd/system/guestcluster-etcd-disk.service",
    "/etc/systemd/system/guestcluster-restart.service",
    "/etc/systemd/system/kubelet.service.d/20-guestcluster.conf",
    "/etc/systemd/system/kubelet.service.d/30-guestcluster-etcd-disk.conf",
    "/etc/systemd/system/kubelet.service.d/40-guestcluster-file-modes.conf",
];

/// Below [`PKI`], including those of a rotation.
const KEYS: [&str; 11] = [
    "ca.crt",
    "ca.key",
    "cross-signed.crt",
    "etcd/ca.crt",
    "etcd/ca.key",
    "etcd/cross-signed.crt",
    "front-proxy-ca.crt",
    "front-proxy-ca.key",
    "sa.key",
    "sa.pub",
    "signer.crt",
];

/// How the name of the patch ends that mounts a user's files into a control-plane component.
pub const MOUNTS_PATCH: &str = "zz-files+strategic.json";

impl Options {
    /// Returns whether a machine with these settings needs this path for a file of its own. Most
    /// kubeadm patches do not count, because [ours make way](crate::patch_paths).
    pub fn reserves(&self, path: &str) -> bool {
        let path = &*normalize(path);
        let below = |directory: &str| path.strip_prefix(directory)?.strip_prefix('/');
        let generated = self.containerd_files().into_iter();
        let mut generated = generated.chain(self.api_server.files());
        DIRECTORIES.iter().any(|own| path.starts_with(own))
            || FILES.contains(&path)
            || below(PKI).is_some_and(|name| KEYS.contains(&name))
            || below(PATCHES)
                .is_some_and(|name| name.contains(patches::SUFFIX) || name.ends_with(MOUNTS_PATCH))
            || (self.vip.is_some() && path == crate::networks::KEEPALIVED_CONFIG)
            || (self.api_server.encryption_at_rest && path == crate::api_server::ENCRYPTION_CONFIG)
            || generated.any(|file| file.path == path)
    }
}

/// Resolves `.` and `..`, as cloud-init does.
pub(crate) fn normalize(path: &str) -> String {
    let mut names = Vec::new();
    for component in Path::new(path).components() {
        match component {
            Component::Normal(name) => names.push(name.to_string_lossy()),
            Component::ParentDir => drop(names.pop()),
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    format!("/{}", names.join("/"))
}
