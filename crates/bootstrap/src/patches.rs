//! kubeadm patches: the kubelet's configuration, and the static Pods of a converged machine.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::reserved_paths::normalize;
use crate::{Amount, NodeFile, Options, Reservation, Size, cloud_config::File};

/// kubeadm's patch directory.
pub const DIRECTORY: &str = "/etc/kubernetes/patches";

/// kubeadm applies patches in the order of their names, and `#` sorts before `+`.
pub(crate) const SUFFIX: &str = "#guestcluster";

/// The kubelet's default thresholds. Setting any threshold disables those that are not listed.
const DEFAULT_EVICTION: [(&str, &str); 5] = [
    ("memory.available", "100Mi"),
    ("nodefs.available", "10%"),
    ("nodefs.inodesFree", "5%"),
    ("imagefs.available", "15%"),
    ("imagefs.inodesFree", "5%"),
];

/// Kubelet settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KubeletOptions {
    /// Size of a machine that runs workloads. It determines the default [`Reservation`].
    pub reserve_for: Option<Size>,
    /// `maxPods`.
    pub max_pods: Option<i32>,
    /// Overrides of `kubeReserved`.
    pub kube_reserved: BTreeMap<String, String>,
    /// `systemReserved`.
    pub system_reserved: BTreeMap<String, String>,
    /// Overrides of `evictionHard`.
    pub eviction_hard: BTreeMap<String, String>,
    /// Flags by name.
    pub extra_args: BTreeMap<String, String>,
    /// Harden the kubelet and its files.
    pub hardened: bool,
    /// Request a serving certificate from the cluster's CA.
    pub requests_certificate: bool,
}

impl KubeletOptions {
    /// Returns the settings as a KubeletConfiguration patch.
    pub fn patch(&self) -> Value {
        let mut patch = if self.hardened {
            crate::hardening::kubelet()
        } else {
            json!({})
        };
        if self.requests_certificate {
            patch["serverTLSBootstrap"] = json!(true);
        }
        if self.reserve_for.is_some() || !self.eviction_hard.is_empty() {
            patch["evictionHard"] = DEFAULT_EVICTION.into_iter().collect();
        }
        if let Some(reservation) = self.reserve_for.map(Reservation::of) {
            patch["kubeReserved"] = amounts(reservation.system);
            patch["evictionHard"]["memory.available"] =
                json!(format!("{}Mi", reservation.eviction));
        }
        for (field, overrides) in [
            ("kubeReserved", &self.kube_reserved),
            ("systemReserved", &self.system_reserved),
            ("evictionHard", &self.eviction_hard),
        ] {
            for (key, value) in overrides {
                patch[field][key] = json!(value);
            }
        }
        if let Some(max_pods) = self.max_pods {
            patch["maxPods"] = json!(max_pods);
        }
        patch
    }
}

/// Returns the path of one of our patches if the user has its usual one. kubeadm applies it first.
pub fn second_patch_path(path: &str) -> String {
    path.replacen('+', &format!("{SUFFIX}+"), 1)
}

/// Returns where to write one of our patches, so that it applies beside the user's `files` and
/// `commands`. A command that names the patch may overwrite it or edit it, so it gets both paths.
pub fn patch_paths<'a>(
    path: &str,
    mut files: impl Iterator<Item = &'a str>,
    commands: &[String],
) -> Vec<String> {
    let name = path.rsplit('/').next().unwrap_or(path);
    if files.any(|file| normalize(file) == path) {
        vec![second_patch_path(path)]
    } else if commands.iter().any(|command| command.contains(name)) {
        vec![second_patch_path(path), path.to_owned()]
    } else {
        vec![path.to_owned()]
    }
}

pub(crate) fn place(patch: &File, options: &Options) -> Vec<File> {
    let files = options.files.iter().map(|file| &*file.path);
    let paths = patch_paths(&patch.path, files, &options.pre_kubeadm_commands);
    let copy = |path: &String| File::public(path, &patch.content);
    paths.iter().map(copy).collect()
}

/// Returns the file of a patch. kubeadm parses it as YAML, whatever its extension.
pub fn patch_file(name: &str, patch: &Value) -> NodeFile {
    let text = guestcluster_yaml::from_json(&patch.to_string()).into_owned();
    NodeFile::new(&format!("{DIRECTORY}/{name}"), "0644", text)
}

/// Returns a machine's patches. `converged` is its size if it runs control plane and workloads.
pub(crate) fn files(
    kubelet: &KubeletOptions,
    converged: Option<Size>,
    resolv_conf: Option<&str>,
) -> Vec<File> {
    let file = |target: &str, patch: &Value| {
        let path = format!("{DIRECTORY}/{target}+strategic.json");
        File::public(&path, &format!("{patch:#}\n"))
    };
    let pod = |name: &str, amount: Amount| {
        let container = json!({ "name": name, "resources": { "requests": amounts(amount) } });
        file(name, &json!({ "spec": { "containers": [container] } }))
    };
    let kubelet = KubeletOptions {
        reserve_for: converged.or(kubelet.reserve_for),
        ..kubelet.clone()
    };
    let mut patch = kubelet.patch();
    if let Some(path) = resolv_conf {
        patch["resolvConf"] = json!(path);
    }
    let mut files = vec![file("kubeletconfiguration", &patch)];
    if let Some(reservation) = converged.map(Reservation::of) {
        files.push(pod("kube-apiserver", reservation.api_server));
        files.push(pod("etcd", reservation.etcd));
    }
    files
}

/// By default, the health checks fail if etcd takes 2 s. Probes wait for 15 s.
pub(crate) fn tolerate_slow_etcd() -> File {
    // First, so that the user's flags win.
    let add = |check: &str| {
        let flag = format!("--etcd-{check}-timeout=14s");
        json!({ "op": "add", "path": "/spec/containers/0/command/1", "value": flag })
    };
    let path = format!("{DIRECTORY}/kube-apiserver-guestcluster+json.json");
    File::public(
        &path,
        &json!(["healthcheck", "readycheck"].map(add)).to_string(),
    )
}

fn amounts(amount: Amount) -> Value {
    json!({
        "cpu": format!("{}m", amount.millicpu),
        "memory": format!("{}Mi", amount.mebibytes),
    })
}
