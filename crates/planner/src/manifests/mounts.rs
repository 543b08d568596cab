//! Mounts the files of `node.files` into the control-plane components whose flags name them.
//!
//! These are kubeadm patches: `extraVolumes` is shared by all machines, and etcd has none.

use std::collections::BTreeSet;

use guestcluster_api::spec::{self, Component, ControlPlane};
use guestcluster_bootstrap::{MOUNTS_PATCH, NodeFile, PATCHES, patch_file};
use serde_json::{Value, json};

/// What kubeadm mounts into the API server and the controller manager.
const CERTIFICATES: &[&str] = &[
    "/etc/kubernetes/pki",
    "/etc/ssl/certs",
    "/etc/pki/ca-trust",
    "/etc/pki/tls/certs",
    "/etc/ca-certificates",
    "/usr/share/ca-certificates",
    "/usr/local/share/ca-certificates",
];
/// The flags of files that a component writes.
const OUTPUTS: [&str; 2] = ["audit-log-path", "log-outputs"];

/// Returns a patch for each component that lacks a file. `commands` run before kubeadm.
pub(super) fn patches(
    plane: &ControlPlane,
    files: &[spec::NodeFile],
    commands: &[String],
) -> Vec<NodeFile> {
    let components: [(&str, &Component, &[&str]); 4] = [
        ("kube-apiserver", &plane.api_server, CERTIFICATES),
        (
            "kube-controller-manager",
            &plane.controller_manager,
            CERTIFICATES,
        ),
        ("kube-scheduler", &plane.scheduler, &[]),
        ("etcd", &plane.etcd, &["/etc/kubernetes/pki/etcd"]),
    ];
    let patches = components
        .into_iter()
        .filter_map(|(name, component, mounted)| {
            // A second mount would hide later versions of a file that the user's own patch mounts.
            let prefix = format!("{PATCHES}/{name}");
            let own = files.iter().filter(|file| file.path.starts_with(&prefix));
            let scripts = commands.iter().filter(|command| command.contains(&prefix));
            // A patch from a Secret or ConfigMap may mount any file, so its component is left alone.
            let own = own.map(|file| file.content.as_ref());
            let own: Vec<_> = own.chain(scripts.map(Some)).collect::<Option<_>>()?;
            let is_mounted = |path: &str| {
                mounted.contains(&path) || own.iter().any(|text| has_mount(text, path))
            };
            let mut paths = named(component, files);
            paths.retain(|path| {
                !std::iter::successors(Some(*path), |path| Some(path.rsplit_once('/')?.0))
                    .any(is_mounted)
            });
            (!paths.is_empty()).then(|| patch(name, &paths))
        });
    patches.collect()
}

fn has_mount(patch: &str, path: &str) -> bool {
    let values = patch.split("mountPath").skip(1);
    let mut values =
        values.filter_map(|rest| rest.split(|c| !is_in_path(c)).find(|word| !word.is_empty()));
    values.any(|value| value.trim_end_matches('/') == path)
}

/// Returns the files that the flags name, and those that these files name in turn.
fn named<'a>(component: &Component, files: &'a [spec::NodeFile]) -> BTreeSet<&'a str> {
    let is_named = |file: &&spec::NodeFile| {
        let mut flags = component.extra_args.iter();
        flags.any(|(flag, value)| !OUTPUTS.contains(&flag.as_str()) && mentions(value, &file.path))
    };
    let (mut found, mut queue) = (
        BTreeSet::new(),
        files.iter().filter(is_named).collect::<Vec<_>>(),
    );
    while let Some(file) = queue.pop() {
        if found.insert(&*file.path) {
            queue.extend(files.iter().filter(|other| may_name(file, &other.path)));
        }
    }
    found
}

/// The content of a Secret or ConfigMap is not known here, so it may name any file next to it.
fn may_name(file: &spec::NodeFile, path: &str) -> bool {
    let directory = file.path.trim_end_matches(|c| c != '/');
    let relative = path.strip_prefix(directory);
    let Some(text) = &file.content else {
        return relative.is_some_and(|name| !name.contains('/'));
    };
    mentions(text, path)
        || relative.is_some_and(|name| mentions(text, name) || mentions(text, &format!("./{name}")))
}

fn mentions(text: &str, path: &str) -> bool {
    text.match_indices(path).any(|(start, _)| {
        !text[..start].ends_with(is_in_path) && !text[start + path.len()..].starts_with(is_in_path)
    })
}

fn is_in_path(c: char) -> bool {
    c.is_alphanumeric() || "/._-".contains(c)
}

fn patch(component: &str, paths: &BTreeSet<&str>) -> NodeFile {
    let entries = paths.iter().enumerate().map(|(index, path)| {
        let name = format!("guestcluster-file-{index}");
        (
            json!({ "name": name, "hostPath": { "path": path, "type": "File" } }),
            json!({ "name": name, "mountPath": path, "readOnly": true }),
        )
    });
    let (volumes, mounts): (Vec<Value>, Vec<Value>) = entries.unzip();
    let container = json!({ "name": component, "volumeMounts": mounts });
    let patch = json!({ "spec": { "volumes": volumes, "containers": [container] } });
    // kubeadm sorts patches by name. As the last, this one merges with an equal mountPath.
    patch_file(&format!("{component}{MOUNTS_PATCH}"), &patch)
}
