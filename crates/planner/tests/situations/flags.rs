//! The files that flags name, and the flags that `plan` warns of.

#![cfg(test)]

use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::fleet::preview::{Change, preview};
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_simulator::build::{cluster, start};
use rstest::rstest;
use serde_json::{Value, from_value, json};

fn desired(patch: &Value) -> Desired {
    let mut guest = json!(cluster("g").control_plane(1).workers("w", 1).build());
    json_patch::merge(&mut guest["spec"], patch);
    Desired::parse(&from_value(guest).unwrap(), &Settings::default()).unwrap()
}

fn flag(component: &str, name: &str, value: &str) -> Value {
    json!({ "controlPlane": { component: { "extraArgs": { name: value } } } })
}

#[rstest]
#[case("apiServer", "a", "/etc/a/one", "kube-apiserver /etc/a/one")]
#[case(
    "controllerManager",
    "a",
    "/etc/a/one",
    "kube-controller-manager /etc/a/one"
)]
#[case(
    "scheduler",
    "a",
    "/etc/kubernetes/pki/x",
    "kube-scheduler /etc/kubernetes/pki/x"
)]
#[case("etcd", "a", "/etc/a/one", "etcd /etc/a/one")]
#[case::list(
    "apiServer",
    "a",
    "/etc/a/one,/etc/a/one2:example.com",
    "kube-apiserver /etc/a/one /etc/a/one2"
)]
#[case::named_by_a_file(
    "apiServer",
    "a",
    "/etc/b/config",
    "kube-apiserver /etc/a/one2 /etc/b/config /etc/b/near"
)]
#[case::unknown_content(
    "apiServer",
    "a",
    "/etc/c/secret",
    "kube-apiserver /etc/c/ca /etc/c/secret"
)]
#[case::mounted_by_kubeadm("apiServer", "a", "/etc/kubernetes/pki/x", "")]
#[case::mounted_by_the_user("scheduler", "a", "/etc/a/one", "")]
#[case::written_to("apiServer", "audit-log-path", "/etc/a/one", "")]
#[case::other_path("apiServer", "a", "/host/etc/a/one", "")]
fn named_files_are_mounted(
    #[case] component: &str,
    #[case] name: &str,
    #[case] value: &str,
    #[case] expected: &str,
) {
    let inline = [
        ("/etc/a/one", ""),
        ("/etc/a/one2", ""),
        ("/etc/b/config", "path: \"/etc/a/one2\"\nca: ./near"),
        ("/etc/b/near", "config"),
        ("/etc/c/ca", ""),
        ("/etc/kubernetes/pki/x", ""),
        (
            "/etc/kubernetes/patches/kube-scheduler.yaml",
            "mountPath: /etc/a/",
        ),
    ];
    let mut spec = flag(component, name, value);
    spec["controlPlane"]["node"]["files"] =
        json!(inline.map(|(path, content)| json!({ "path": path, "content": content })));
    spec["node"]["files"] =
        json!([{ "path": "/etc/c/secret", "secretKeyRef": { "name": "s", "key": "k" } }]);
    let desired = desired(&spec);
    let [control_plane, worker] =
        [0, 1].map(|pool| manifests::bootstrap_options(&desired, &desired.pools[pool], None).files);
    assert!(worker.is_empty());
    let mut found = Vec::new();
    for file in &control_plane[inline.len()..] {
        let patch: Value = serde_json::from_slice(&file.content).unwrap();
        let container = &patch["spec"]["containers"][0];
        let paths = container["volumeMounts"]
            .as_array()
            .unwrap()
            .iter()
            .map(|mount| &mount["mountPath"]);
        let words = [&container["name"]].into_iter().chain(paths);
        found.extend(words.map(|word| word.as_str().unwrap().to_owned()));
    }
    assert_eq!(found.join(" "), expected);
}

#[rstest]
#[case::same_component("kube-apiserver", 0)]
#[case::other_component("etcd", 1)]
fn patch_of_unknown_content_keeps_its_mounts(#[case] target: &str, #[case] added: usize) {
    let mut spec = flag("apiServer", "a", "/etc/a/one");
    let paths = [
        "/etc/a/one",
        &format!("/etc/kubernetes/patches/{target}.yaml"),
    ];
    let file = |path| json!({ "path": path, "configMapKeyRef": { "name": "c", "key": "k" } });
    spec["controlPlane"]["node"]["files"] = json!(paths.map(file));
    let desired = desired(&spec);
    let options = manifests::bootstrap_options(&desired, &desired.pools[0], None);
    assert_eq!(options.files.len(), added);
}

fn notes(before: Option<&Value>, after: &Value) -> String {
    let current = before.map(desired);
    let change = Change {
        current: current.as_ref(),
        desired: &desired(after),
        status: &GuestClusterStatus {
            initialised: before.is_some(),
            ..GuestClusterStatus::default()
        },
        observed: None,
    };
    preview(&change, start()).notes.concat()
}

#[test]
fn plan_warns_of_a_new_issuer_only_on_a_running_guest() {
    let issuer = flag("apiServer", "service-account-issuer", "https://a.example");
    assert!(notes(Some(&json!({})), &issuer).contains("service account tokens"));
    assert_eq!(notes(None, &issuer) + &notes(Some(&issuer), &issuer), "");
}

#[test]
fn plan_warns_of_every_api_server_flag_that_hardening_sets() {
    let security = json!({ "hardened": true });
    let hardened = desired(&json!({ "security": security }));
    let mut flags = manifests::bootstrap_options(&hardened, &hardened.pools[0], None)
        .api_server
        .args();
    // With this flag, the spec is invalid.
    flags.remove("encryption-provider-config");
    for (name, own) in flags {
        for value in [&own, "other"] {
            let mut spec = flag("apiServer", &name, value);
            spec["security"] = security.clone();
            assert_eq!(
                notes(None, &spec).contains(&name),
                value != own,
                "{name}={value}"
            );
        }
    }
}
