//! Node and API server settings in exported KubeadmConfigs.

use std::fmt::Write as _;

use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_cluster_api::export::{ApiVersion, Export};
use guestcluster_cluster_api::import::import;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{exported, without_annotation};
use crate::support::{cluster, customized, full};

fn export(spec: &Value) -> Export {
    exported(&cluster(spec), ApiVersion::V1Beta2)
}

fn control_plane(export: &mut Export) -> &mut Value {
    let mut all = export.objects.iter_mut();
    &mut all
        .find(|item| item["kind"] == "KubeadmControlPlane")
        .unwrap()["spec"]["kubeadmConfigSpec"]
}

fn file(export: &mut Export, path: &str) -> Value {
    let mut files = control_plane(export)["files"].as_array().unwrap().iter();
    files.find(|file| file["path"] == path).unwrap().clone()
}

fn notes(export: &Export) -> String {
    export.unmapped.iter().map(ToString::to_string).collect()
}

fn with_file(content: &str) -> Export {
    let mut spec = full();
    spec["node"] = json!({ "files": [{ "path": "/f", "content": content }] });
    export(&spec)
}

/// Imports the objects without our annotation.
fn read_back(export: &Export) -> GuestClusterSpec {
    import(&without_annotation(export)).unwrap().cluster.spec
}

#[test]
fn machines_unpin_their_mac_and_wait_for_a_slow_api_server() {
    let mut export = export(&full());
    let first = control_plane(&mut export)["preKubeadmCommands"][0].to_string();
    assert!(first.contains("macaddress"), "{first}");
    assert_eq!(
        control_plane(&mut export)["initConfiguration"]["timeouts"]["kubernetesAPICallSeconds"],
        300
    );
    assert!(notes(&exported(&cluster(&full()), ApiVersion::V1Beta1)).contains("only one minute"));
}

#[test]
fn settings_are_in_the_objects_and_not_only_in_the_annotation() {
    let (mut spec, read) = (
        cluster(&customized()).spec,
        read_back(&export(&customized())),
    );
    // Secondary networks are listed instead.
    spec.control_plane.machine.networks.clear();
    spec.workers[0].machine.networks.clear();
    assert_eq!(read.control_plane.machine, spec.control_plane.machine);
    assert_eq!(read.control_plane.audit, spec.control_plane.audit);
    assert_eq!(read.control_plane.oidc, spec.control_plane.oidc);
    assert_eq!(read.addons.kube_proxy, Some(false));
    assert_eq!(read.rollout_after, spec.rollout_after);
    assert_eq!(read.image_repository, spec.image_repository);
    let (pool, node) = (&read.workers[0], spec.node.merged(&spec.workers[0].node));
    assert_eq!(pool.machine, spec.workers[0].machine);
    assert_eq!(pool.rollout, spec.workers[0].rollout);
    assert_eq!(pool.node.kubelet, node.kubelet);
    assert_eq!(pool.node.trusted_cas, node.trusted_cas);
    assert_eq!(pool.node.ssh_authorized_keys, node.ssh_authorized_keys);
    assert_eq!(pool.node.ntp_servers, node.ntp_servers);
    assert_eq!(
        pool.node.pre_kubeadm_commands,
        ["echo before all\necho before general"]
    );
}

#[test]
fn content_that_yaml_or_jinja_would_change_is_encoded() {
    for (content, encoding) in [
        ("plain\n", None),
        ("", None),
        ("no newline", Some("base64")),
        ("two\n\n", Some("base64")),
        (" indented\n", Some("base64")),
        ("${#array}\n", Some("base64")),
        ("a\r\nb\u{85}c\n", Some("base64")),
        (&"line\n".repeat(3000), Some("gzip+base64")),
    ] {
        let mut export = with_file(content);
        assert_eq!(
            file(&mut export, "/f")["encoding"].as_str(),
            encoding,
            "{content:?}"
        );
        assert_eq!(
            read_back(&export).control_plane.node.files[0]
                .content
                .as_deref(),
            Some(content)
        );
    }
}

#[test]
fn an_oversized_file_is_reported_with_size_and_limit() {
    let mut noise = String::new();
    for byte in (0..1600_u32).flat_map(|n| Sha256::digest(n.to_be_bytes())) {
        write!(noise, "{byte:02x}").unwrap();
    }
    let mut export = with_file(&noise);
    assert_eq!(
        file(&mut export, "/f")["contentFrom"]["secret"]["name"],
        "prod-cp-files"
    );
    let notes = notes(&export);
    assert!(
        notes.contains("102400 bytes") && notes.contains("limit is 10240"),
        "{notes}"
    );
    assert!(notes.contains("too large for the annotation"), "{notes}");
}

#[test]
fn notes_name_the_secrets_to_create_and_show_no_content() {
    let notes = notes(&export(&customized()));
    for expected in [
        "an EncryptionConfiguration",
        "a copy from the ConfigMap",
        "pullSecret",
    ] {
        assert!(notes.contains(expected), "{expected}: {notes}");
    }
    assert!(
        !notes.contains("private") && !notes.contains("echo"),
        "{notes}"
    );
}

#[test]
fn an_edit_after_the_export_is_kept_and_no_command_runs_twice() {
    let mut export = export(&customized());
    control_plane(&mut export)["ntp"]["servers"] = json!(["edited.example"]);
    let spec = import(&export.objects).unwrap().cluster.spec;
    let node = spec.node.merged(&spec.control_plane.node);
    assert_eq!(node.ntp_servers, ["edited.example"]);
    assert_eq!(
        node.pre_kubeadm_commands,
        ["echo before all\necho before cp"]
    );
}

#[test]
fn lists_a_switch_that_is_off_only_if_its_default_is_on() {
    let mut spec = full();
    spec["network"]["isolation"] = json!({ "enabled": true });
    spec["backup"] = json!({
        "keySecret": "key", "destination": { "pvc": { "claimName": "b" } }, "beforeUpgrade": false,
    });
    let notes = notes(&export(&spec));
    for (field, is_listed) in [
        ("isolation.enabled", true),
        ("isolation.restrictEgress", false),
        ("backup.suspend", false),
        ("backup.beforeUpgrade", true),
    ] {
        assert_eq!(notes.contains(field), is_listed, "{field}: {notes}");
    }
}

#[test]
fn audit_webhook_is_exported_with_its_token_mounted() {
    let mut export = export(&customized());
    let api_server = &control_plane(&mut export)["clusterConfiguration"]["apiServer"];
    assert_eq!(api_server["extraVolumes"][1]["mountPath"], "/etc/cp/secret");
    let read = read_back(&export).control_plane;
    let content = |path: &str| {
        let file = read.node.files.iter().find(|file| file.path == path);
        file.unwrap().content.clone().unwrap()
    };
    let config: Value = content(&read.api_server.extra_args["audit-webhook-config-file"])
        .parse()
        .unwrap();
    let receiver = &config["clusters"][0]["cluster"];
    assert_eq!(receiver["server"], "https://audit.example/prod");
    assert!(content(receiver["certificate-authority"].as_str().unwrap()).contains("CERTIFICATE"));
    assert_eq!(config["users"][0]["user"]["tokenFile"], "/etc/cp/secret");
}

#[test]
fn pools_of_a_converged_guest_are_ordinary_workers() {
    let [converged, dedicated] = ["Converged", "Dedicated"].map(|topology| {
        let mut spec = full();
        spec["topology"] = json!(topology);
        let mut objects = export(&spec).objects.into_iter();
        objects
            .find(|item| item["kind"] == "KubeadmConfigTemplate")
            .unwrap()["spec"]
            .take()
    });
    assert_eq!(converged, dedicated);
}

#[test]
fn a_patch_with_the_name_of_ours_is_exported_beside_it() {
    let path = "/etc/kubernetes/patches/kubeletconfiguration+strategic.json";
    let content = "{\"containerLogMaxFiles\": 3}\n";
    let mut spec = full();
    spec["controlPlane"]["node"] =
        json!({ "files": [{ "path": path, "content": content }], "kubelet": { "maxPods": 64 } });
    let mut export = export(&spec);
    assert_eq!(file(&mut export, path)["content"], content);
    let ours = file(&mut export, &path.replace('+', "#guestcluster+"));
    assert!(ours["content"].to_string().contains("maxPods"), "{ours}");
    let read = read_back(&export);
    let node = read.node.merged(&read.control_plane.node);
    assert_eq!(node, cluster(&spec).spec.control_plane.node);
}
