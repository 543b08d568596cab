//! Prepares a manifest for comparison with an export: removes what was read but is exported in another
//! spelling, and explains what was read with a change.

use guestcluster_api::labels::Role;
use guestcluster_api::spec::Machine;
use guestcluster_bootstrap::{SSH_USER, Version};
use serde_json::{Value, json};

use super::value::{VM, list_mut, remove, text};
use super::{disks, machine, node};
use crate::export::node::HOOKS;

/// A path in the object, and what changes there.
pub(super) type Note = (String, String);

pub(super) fn normalize(object: &mut Value, role: Role) -> Vec<Note> {
    for template in [VM, "/spec/controlPlaneServiceTemplate"] {
        let path = format!("{template}/metadata/namespace");
        if text(object, &path)
            .is_some_and(|value| value.is_empty() || object["metadata"]["namespace"] == value)
        {
            remove(object, &path);
        }
    }
    match object["kind"].as_str() {
        Some("KubevirtMachineTemplate") => machine_template(object, role),
        Some("KubeadmControlPlane") => {
            let mut notes = bootstrap(object, "/spec/kubeadmConfigSpec");
            let path = "/spec/version";
            let version = text(object, path).unwrap_or_default().parse::<Version>();
            notes.extend(
                version
                    .err()
                    .map(|error| (path.to_owned(), error.to_string())),
            );
            notes
        }
        Some("KubeadmConfigTemplate") => bootstrap(object, "/spec/template/spec"),
        _ => Vec::new(),
    }
}

fn machine_template(template: &mut Value, role: Role) -> Vec<Note> {
    let vmi = format!("{VM}/spec/template/spec");
    let mut notes = Vec::new();
    if role == Role::ControlPlane
        && machine::machine(template, Role::Worker)
            .cpu_overcommit
            .is_some()
    {
        let path = format!("{vmi}/domain/resources/requests/cpu");
        remove(template, &path);
        notes.push((
            path,
            "control planes are Guaranteed and request one host CPU per vCPU".to_owned(),
        ));
    }
    let read = disks::read(template, role, &mut Machine::default());
    let root = disks::root_volume(template).clone();
    for volume in list_mut(template, &format!("{vmi}/volumes")) {
        if read.contains(&volume["name"]) {
            volume.take();
        } else if let Some(disk) = root.get("containerDisk").filter(|_| *volume == root) {
            let reason =
                format!("the containerDisk {disk} becomes a persistent clone of spec.image");
            notes.push((format!("{vmi}/volumes"), reason));
            volume.take();
        }
    }
    for list in [
        "domain/devices/disks",
        "domain/devices/interfaces",
        "networks",
    ] {
        for entry in list_mut(template, &format!("{vmi}/{list}")) {
            remove(entry, "/name");
        }
    }
    for disk in list_mut(template, &format!("{VM}/spec/dataVolumeTemplates")) {
        for path in ["/apiVersion", "/kind", "/metadata/name"] {
            remove(disk, path);
        }
        if disk["spec"]["pvc"].is_object() {
            disk["spec"]["storage"] = remove(disk, "/spec/pvc");
        }
    }
    if let Some(Value::Object(efi)) =
        template.pointer_mut(&format!("{vmi}/domain/firmware/bootloader/efi"))
    {
        // KubeVirt's default, which a GuestCluster does not offer.
        efi.entry("secureBoot").or_insert(json!(true));
    }
    notes
}

fn bootstrap(object: &mut Value, path: &str) -> Vec<Note> {
    let Some(config) = object.pointer_mut(path) else {
        return Vec::new();
    };
    let read = node::files(config);
    for entry in list_mut(config, "/files") {
        if read.iter().any(|file| entry["path"] == file.path) {
            entry.take();
        }
    }
    for hook in HOOKS {
        if node::plain_commands(config, hook).is_some() {
            remove(config, &format!("/{hook}"));
        }
    }
    remove(config, "/clusterConfiguration/networking");
    if config["format"] == "cloud-config" {
        remove(config, "/format");
    }
    for kind in ["init", "join"] {
        let socket = format!("/{kind}Configuration/nodeRegistration/criSocket");
        if text(config, &socket)
            .is_some_and(|value| value.ends_with("/run/containerd/containerd.sock"))
        {
            remove(config, &socket);
        }
    }
    let admins = list_mut(config, "/users")
        .filter(|user| user["name"] != SSH_USER && !node::admin_keys(user).is_empty());
    let renamed = admins.map(|user| {
        let reason = format!(
            "only the SSH keys of user {} are read; they log in as {SSH_USER}",
            user.take()["name"]
        );
        (format!("{path}/users"), reason)
    });
    renamed.collect()
}
