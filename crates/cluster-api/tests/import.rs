//! Imports hand-written manifests.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

pub(crate) mod shapes;

use std::collections::BTreeSet;

use guestcluster_cluster_api::import::import;
use serde_json::{Value, json};
use shapes::{IMAGE, KEY, Manifests, shapes};

/// Reported for nearly every manifest, and no loss of function.
const USUAL: [&str; 3] = [
    "becomes a persistent clone",
    "control planes are Guaranteed",
    "checkStrategy",
];

/// The spec, and the field or object names of everything else that is reported.
fn imported(manifests: &Manifests) -> (Value, String) {
    let import = import(&manifests.0).unwrap();
    let unread = import
        .unread
        .iter()
        .filter(|item| !USUAL.iter().any(|usual| item.to_string().contains(usual)));
    let names: BTreeSet<_> = unread
        .map(|item| {
            item.path
                .rsplit_once('/')
                .map_or(&*item.object, |(_, last)| last)
        })
        .collect();
    (json!(import.cluster.spec), Vec::from_iter(names).join(", "))
}

fn shape(name: &str) -> Manifests {
    shapes()
        .into_iter()
        .find(|(own, _)| *own == name)
        .unwrap()
        .1
}

fn start() -> Manifests {
    Manifests::quick_start("v1.36.3")
}

#[test]
fn each_shape_reports_exactly_what_it_loses() {
    for (name, lost) in [
        ("homelab", "cores, threads, users, version"),
        (
            "remote homelab",
            "ClusterResourceSet addons, name, timeoutForControlPlane",
        ),
        ("quick start", ""),
        ("workspace", "ClusterResourceSet addons, version"),
        ("single host", ""),
        ("flatcar", "additionalConfig, format, node-labels"),
        ("remote platform", "name"),
        (
            "chart",
            "Deployment cloud-controller, autoattachGraphicsDevice, utc",
        ),
    ] {
        assert_eq!(imported(&shape(name)).1, lost, "{name}");
    }
    let error = import(&shape("class").0).unwrap_err().to_string();
    assert!(error.contains("ClusterClass"), "{error}");
    let reported = format!("{:?}", import(&shape("quick start").0).unwrap().unread);
    assert!(
        USUAL.iter().all(|usual| reported.contains(usual)),
        "{reported}"
    );
}

#[test]
fn each_shape_keeps_its_settings() {
    let image = json!({ "registry": IMAGE, "pullMethod": "Node" });
    let external = json!({ "extraArgs": { "cloud-provider": "external" } });
    for (name, path, value) in [
        ("quick start", "/image", image),
        ("quick start", "/network/dnsDomain", json!("lab.local")),
        ("homelab", "/image/pvc/namespace", json!("images")),
        (
            "homelab",
            "/controlPlane/machine/dedicatedCPU",
            json!(false),
        ),
        (
            "homelab",
            "/controlPlane/node/sshAuthorizedKeys/0",
            json!(KEY),
        ),
        ("homelab", "/workers/0/machine/cpu", json!(4)),
        ("homelab", "/workers/0/machine/cpuOvercommit", json!(10.0)),
        ("flatcar", "/workers/0/machine/labels/os", json!("flatcar")),
        ("chart", "/workers/0/machine/cpuOvercommit", json!(4.0)),
        ("chart", "/controlPlane/node/kubelet", external),
    ] {
        assert_eq!(
            imported(&shape(name)).0.pointer(path),
            Some(&value),
            "{name} {path}"
        );
    }
}

#[test]
fn imported_commands_still_ignore_failures() {
    let (spec, lost) = imported(
        &start().kubeadm(&json!({ "preKubeadmCommands": ["false", "echo reached", "false"] })),
    );
    let lines: Vec<String> =
        serde_json::from_value(spec["controlPlane"]["node"]["preKubeadmCommands"].clone()).unwrap();
    let run = std::process::Command::new("sh")
        .args(["-ec", &lines.join("\n")])
        .output()
        .unwrap();
    assert!(run.status.success());
    assert_eq!((&*run.stdout, &*lost), (&b"reached\n"[..], ""));
}

#[test]
fn node_settings_that_would_change_meaning_are_reported() {
    for (field, entry) in [
        (
            "files",
            json!({ "path": "/a", "content": "{{ v1.local_hostname }}" }),
        ),
        (
            "files",
            json!({ "path": "/a", "content": "a", "append": true }),
        ),
        (
            "files",
            json!({ "path": "/a", "content": "a", "owner": "ops:ops" }),
        ),
        (
            "files",
            json!({ "path": "/a", "content": "/w==", "encoding": "base64" }),
        ),
        (
            "preKubeadmCommands",
            json!("hostname {{ v1.local_hostname }}"),
        ),
        (
            "users",
            json!({ "name": "no-sudo", "sshAuthorizedKeys": [KEY] }),
        ),
    ] {
        let (spec, lost) = imported(&start().kubeadm(&json!({ field: [entry] })));
        assert_eq!(
            (&spec["controlPlane"]["node"], &*lost),
            (&Value::Null, field),
            "{entry}"
        );
    }
}

#[test]
fn secure_boot_and_reserved_labels_are_reported() {
    let manifests = start()
        .vmi(&json!({ "domain": { "firmware": { "bootloader": { "efi": {} } } } }))
        .vm(&json!({ "metadata": { "labels": { "kubevirt.io/domain": "a" } } }));
    let (spec, lost) = imported(&manifests);
    assert_eq!(spec["controlPlane"]["machine"]["firmware"], "EFI");
    assert_eq!(lost, "kubevirt.io~1domain, secureBoot");
}

#[test]
fn a_second_disk_is_a_data_disk_wherever_it_is_listed() {
    let blank = json!({ "source": { "blank": {} }, "storage": { "resources": { "requests": { "storage": "9Gi" } } } });
    let manifests = start()
        .vm(&json!({ "spec": { "dataVolumeTemplates": [{ "metadata": { "name": "dv" }, "spec": blank }] } }))
        .vmi(&json!({ "volumes": [
            { "name": "scratch", "dataVolume": { "name": "dv" } },
            { "name": "os", "containerDisk": { "image": IMAGE } },
        ]}));
    let (spec, lost) = imported(&manifests);
    assert_eq!(
        spec["workers"][0]["machine"]["dataDisks"],
        json!([{ "name": "scratch", "size": "9Gi" }])
    );
    assert_eq!((&spec["image"]["registry"], &*lost), (&json!(IMAGE), ""));
}

#[test]
fn a_rollout_time_of_the_control_plane_does_not_spread_to_workers() {
    let time = json!({ "rolloutAfter": "2026-01-02T03:04:05Z" });
    let (spec, lost) = imported(&start().patch("KubeadmControlPlane", &time));
    assert_eq!(
        (&spec["rolloutAfter"], &*lost),
        (&Value::Null, "rolloutAfter")
    );
}
