//! Node settings in the spec of a KubeadmConfig.

use std::collections::BTreeMap;

use guestcluster_api::spec::{Kubelet, Machine, NodeConfig, NodeFile};
use guestcluster_bootstrap::{KubeletOptions, Size};
use guestcluster_capacity::Quantity;
use serde_json::Value;

use super::kubeadm;
use super::validity::is_valid;
use super::value::{list, parsed, text};
use crate::export::node::{
    HOOKS, SUDO, TRUSTED_CA, base_files, hook_script, is_generated, kubelet_patch_path,
};
use crate::file_content::{decode, is_jinja};

/// The CRD's limits.
const MAX_FILES: usize = 64;
const MAX_NTP_SERVERS: usize = 8;

/// `runs_workloads` is the machine, if the operator computes kubelet reservations for it.
pub(super) fn read(config: &Value, runs_workloads: Option<&Machine>) -> NodeConfig {
    let size = runs_workloads.map(|machine| Size {
        cpus: machine.cpu.unsigned_abs(),
        memory: machine
            .memory
            .parse::<Quantity>()
            .unwrap_or_default()
            .ceil()
            .try_into()
            .unwrap_or_default(),
    });
    let mut files = files(config);
    for base in base_files(size) {
        take_generated(&mut files, &base.path, |content| {
            (content == base.content).then_some(())
        });
    }
    let kubelet = take_generated(&mut files, &kubelet_patch_path(), |patch| {
        kubelet(patch, size)
    });
    let [pre_kubeadm_commands, post_kubeadm_commands] =
        HOOKS.map(|hook| commands(config, hook, &mut files));
    let cas = files.extract_if(.., |file| {
        file.path.starts_with(TRUSTED_CA) && file.content.is_some()
    });
    let trusted_cas = cas.filter_map(|file| file.content).collect();
    let mut ntp_servers: Vec<String> = parsed(config, "/ntp/servers");
    ntp_servers.truncate(if config["ntp"]["enabled"] == false {
        0
    } else {
        MAX_NTP_SERVERS
    });
    NodeConfig {
        ssh_authorized_keys: list(config, "/users").iter().flat_map(admin_keys).collect(),
        files,
        pre_kubeadm_commands,
        post_kubeadm_commands,
        trusted_cas,
        ntp_servers,
        kubelet: Kubelet {
            extra_args: kubelet_args(config),
            ..kubelet.unwrap_or_default()
        },
        ..NodeConfig::default()
    }
}

/// The keys of a user with unrestricted sudo. Other users would gain privileges.
pub(super) fn admin_keys(user: &Value) -> Vec<String> {
    let rule = text(user, "/sudo").unwrap_or_default().replace(": ", ":");
    if rule != SUDO || user["inactive"] == true {
        return Vec::new();
    }
    parsed(user, "/sshAuthorizedKeys")
}

/// The files that a GuestCluster can write in the same way.
pub(super) fn files(config: &Value) -> Vec<NodeFile> {
    list(config, "/files")
        .iter()
        .filter_map(file)
        .take(MAX_FILES)
        .collect()
}

fn file(entry: &Value) -> Option<NodeFile> {
    let is_root_owned = matches!(entry["owner"].as_str(), None | Some("root" | "root:root"));
    let is_template = entry["contentFormat"]
        .as_str()
        .is_some_and(|format| format != "Raw");
    if !is_root_owned || is_template || entry["append"] == true {
        return None;
    }
    let mut file = NodeFile {
        path: text(entry, "/path").filter(|path| path.starts_with('/') && !is_jinja(path))?,
        secret_key_ref: parsed(entry, "/contentFrom/secret"),
        ..NodeFile::default()
    };
    let default_mode = if file.secret_key_ref.is_none() {
        file.content = Some(decode(entry)?);
        "0644"
    } else if entry["encoding"].is_null() {
        "0600"
    } else {
        return None;
    };
    let mode = entry["permissions"].as_str().unwrap_or("0644");
    file.permissions = (mode != default_mode).then(|| mode.to_owned());
    Some(file)
}

/// Like [`take`], for a file that an export moves or copies if the user's own has its path.
fn take_generated<T>(
    files: &mut Vec<NodeFile>,
    path: &str,
    read: impl Fn(&str) -> Option<T>,
) -> Option<T> {
    let second = guestcluster_bootstrap::second_patch_path(path);
    let Some((setting, ours)) = take(files, &second, |text| Some((read(text)?, text.to_owned())))
    else {
        return take(files, path, read);
    };
    take(files, path, |text| (text == ours).then_some(()));
    Some(setting)
}

/// Removes an inline file if `read` can express it as a setting.
pub(super) fn take<T>(
    files: &mut Vec<NodeFile>,
    path: &str,
    read: impl FnOnce(&str) -> Option<T>,
) -> Option<T> {
    let index = files.iter().position(|file| file.path == path)?;
    let setting = read(files[index].content.as_deref()?)?;
    files.remove(index);
    Some(setting)
}

/// A hook's commands; `None` if any needs Jinja, because the rest may not be safe without it.
pub(super) fn plain_commands(config: &Value, hook: &str) -> Option<Vec<String>> {
    let all: Vec<String> = parsed(config, &format!("/{hook}"));
    (!all.iter().any(|line| is_jinja(line))).then_some(all)
}

fn commands(config: &Value, hook: &str, files: &mut Vec<NodeFile>) -> Vec<String> {
    let mut lines = plain_commands(config, hook).unwrap_or_default();
    lines.retain(|line| !is_generated(line));
    let (path, run) = hook_script(hook);
    if let Some(index) = lines.iter().position(|line| *line == run)
        && let Some(script) = take(files, &path, |script| Some(script.trim_end().to_owned()))
    {
        if lines.len() == 1 {
            return vec![script];
        }
        lines[index] = format!("set -e\n{script}\nset +e");
    }
    if lines.is_empty() {
        return lines;
    }
    // Cluster API ignores failing commands, while ours fail the bootstrap.
    vec!["set +e".to_owned(), lines.join("\n"), "true".to_owned()]
}

/// The settings in a KubeletConfiguration patch beyond the computed ones; `None` if it has other fields.
fn kubelet(patch: &str, reserve_for: Option<Size>) -> Option<Kubelet> {
    let patch: Value = serde_json::from_str(patch).ok()?;
    let mut kubelet: Kubelet = parsed(&patch, "");
    if serde_json::to_value(&kubelet).ok()? != patch {
        return None;
    }
    let computed = KubeletOptions {
        reserve_for,
        ..KubeletOptions::default()
    }
    .patch();
    kubelet
        .kube_reserved
        .retain(|key, value| computed["kubeReserved"][key] != **value);
    kubelet
        .eviction_hard
        .retain(|key, value| computed["evictionHard"][key] != **value);
    Some(kubelet)
}

fn kubelet_args(config: &Value) -> BTreeMap<String, String> {
    let args_of = |kind: &str| config[kind]["nodeRegistration"].get("kubeletExtraArgs");
    let mut all =
        kubeadm::arguments(args_of("joinConfiguration").or_else(|| args_of("initConfiguration")));
    all.retain(|name, value| {
        !is_jinja(value)
            && is_valid(|plane| {
                plane.node.kubelet.extra_args = [(name.clone(), value.clone())].into();
            })
    });
    all
}
