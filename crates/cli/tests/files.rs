//! `export -f` reads files like kubectl, and refuses what the API server refuses.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "files/check.rs"]
mod check;
#[path = "files/credentials.rs"]
mod credentials;
#[path = "files/existing_guest.rs"]
mod existing_guest;
#[path = "files/like_kubectl.rs"]
mod like_kubectl;
#[path = "files/manifests.rs"]
mod manifests;
#[path = "files/offline.rs"]
mod offline;

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use guestcluster_api::spec::GuestCluster;
use guestcluster_envtest::{Server, tools};
use kube::api::PostParams;
use kube::{Api, CustomResourceExt};
use serde_json::{Value, json};

const NAMESPACE: &str = r#"{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}}"#;

/// A field, its value in YAML, and part of the error. Valid cases have no error.
const CASES: &[(&str, &str, &str)] = &[
    ("metadata.name", "null", "metadata.name: required"),
    ("metadata.name", "''", "name"),
    ("metadata.name", "Prod", "name"),
    ("metadata.namespace", "A_b", "metadata.namespace"),
    ("metadata.lables", "{a: b}", "unknown field"),
    ("metadata.labels", "{a b: c}", "qualified names"),
    ("metadata.labels", "{a: 1}", "must be a string"),
    ("metadata.labels", "{example.com/a: b}", ""),
    ("apiVersion", "guestcluster.dev/v1", "v1alpha1"),
    ("spec", "null", "spec: required"),
    ("spec.version", "1.36", "must be a string"),
    ("spec.version", "v1.20.0", "spec.version"),
    ("spec.profile", "lab", "must be one of"),
    ("spec.rolloutAfter", "tomorrow", "must be a time"),
    ("spec.controlPlane", "null", ""),
    ("spec.controlPlane.replica", "1", "unknown field"),
    ("spec.controlPlane.replicas", "2", "replicas"),
    ("spec.controlPlane.machine.cpu", "'2'", ""),
    ("spec.controlPlane.machine.cpu", "1", "at least 2 CPUs"),
    ("spec.controlPlane.machine.memory", "4GB", "memory"),
    ("spec.controlPlane.machine.memory", "4.5Gi", ""),
    ("spec.controlPlane.certificateValidityPeriod", "1m", "2m"),
    ("spec.network.podCIDR", "10.201.0.0/16", "overlap"),
    ("spec.network.podCIDR", "10.1.2.3/16", "podCIDR"),
    ("spec.network.podCIDR", "10.8.0.0/20", ""),
    ("spec.workers", "[{name: a, replicas: -1}]", "at least 0"),
    ("spec.workers", "[{name: a, replicas: 400}]", "podCIDR"),
    (
        "spec.workers",
        "[{name: a, replicas: 1}, {name: a, replicas: 1}]",
        "name",
    ),
    (
        "spec.workers",
        "[{name: a, replicas: 1, labels: {a b: c}}]",
        "labels",
    ),
    (
        "spec.workers",
        "[{name: a, replicas: 4, rollout: {maxSurge: 25%}}]",
        "",
    ),
    (
        "spec.workers",
        "[{name: a, replicas: 4, rollout: {maxSurge: 0%}}]",
        "maxSurge",
    ),
];

fn guest(field: &str, value: &str) -> Value {
    let mut guest = json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster",
        "metadata": { "name": "g", "namespace": "default" },
        "spec": { "version": "v1.36.3", "image": { "pvc": { "name": "image" } } },
    });
    let field = field
        .split('.')
        .fold(&mut guest, |parent, key| &mut parent[key]);
    *field = serde_saphyr::from_str(value).unwrap();
    guest
}

/// Returns stdout, or stderr on failure.
fn run(file: &Path, input: &[u8]) -> Result<String, String> {
    let mut child = Command::new(env!("CARGO_BIN_EXE_kubectl-guestcluster"))
        .args(["export", "-f"])
        .arg(file)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    let output = child.wait_with_output().unwrap();
    let [stdout, stderr] =
        [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    assert!(!stderr.contains("# not validated"), "{stderr}");
    output.status.success().then_some(stdout).ok_or(stderr)
}

fn export(input: impl AsRef<[u8]>) -> Result<String, String> {
    run(Path::new("-"), input.as_ref())
}

#[test]
fn reads_documents_lists_and_directories() {
    let [a, b] = ["a", "b"].map(|name| guest("metadata.name", name).to_string());
    let expected = Ok(export(&a).unwrap() + &export(&b).unwrap());
    let documents = format!("# none\n---\n{NAMESPACE}\n---\n---\n{a}\n---\n{b}\n---\n");
    let windows = format!("\u{feff}{}", documents.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(export(utf16), expected);
    let list = format!("apiVersion: v1\nkind: List\nitems: [{NAMESPACE}, {a}, {b}]");
    for input in [documents, windows, list, format!("{a}\n{b}")] {
        assert_eq!(export(&input), expected, "{input}");
    }
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("manifests");
    std::fs::create_dir_all(&directory).unwrap();
    for (name, text) in [("a.json", &*a), ("b.yml", &b), ("README.md", "text")] {
        std::fs::write(directory.join(name), text).unwrap();
    }
    assert_eq!(run(&directory, b""), expected);
}

#[test]
fn explains_unusable_input() {
    let twice = guest("metadata.name", "a").to_string().repeat(2);
    for (input, message) in [
        ("", "no object of kind GuestCluster"),
        (NAMESPACE, r#"skipped: each object of kind "Namespace""#),
        ("- a", "not a Kubernetes object"),
        ("a: [", "invalid YAML"),
        (&twice, "default/a appears twice"),
    ] {
        let error = export(input).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn examples_are_valid() {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples");
    for file in examples
        .read_dir()
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file())
    {
        let text = std::fs::read_to_string(file).unwrap();
        let error = export(text.replace("IMAGE", "example.com/node:1"))
            .err()
            .unwrap_or_default();
        assert!(!error.contains("invalid"), "{error}");
    }
}

#[test]
fn refuses_invalid_objects() {
    for (field, value, message) in CASES {
        let error = export(guest(field, value).to_string())
            .err()
            .unwrap_or_default();
        assert_eq!(
            error.is_empty(),
            message.is_empty(),
            "{field}: {value}: {error}"
        );
        assert!(error.contains(message), "{field}: {value}: {error}");
    }
}

/// The admission tests run the same table on an API server.
#[test]
fn agrees_with_admission_tests() {
    let table = include_str!("../../../tests/envtest/tests/admission/specs.txt");
    for (expected, spec) in table.lines().filter_map(|row| row.split_once(" | ")) {
        let spec: Value = serde_saphyr::from_str(&format!("{{{spec}}}")).unwrap();
        let mut guest = guest("metadata.name", "g");
        json_patch::merge(&mut guest["spec"], &spec);
        if let Some(pool) = guest["spec"].as_object_mut().unwrap().remove("pool") {
            guest["spec"]["workers"] = json!([{ "name": "a", "replicas": 1 }]);
            json_patch::merge(&mut guest["spec"]["workers"][0], &pool);
        }
        let error = export(guest.to_string()).err().unwrap_or_default();
        assert_eq!(
            error.contains("is invalid:"),
            expected != "ok",
            "{spec}: {error}"
        );
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn api_server_agrees_on_every_case() {
    let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    let crds = Api::all(server.admin());
    crds.create(&PostParams::default(), &GuestCluster::crd())
        .await
        .unwrap();
    let create = async |object: Value| {
        let path = "/apis/guestcluster.dev/v1alpha1/namespaces/default/guestclusters";
        let request = http::Request::post(format!("{path}?dryRun=All&fieldValidation=Strict"))
            .header("Content-Type", "application/json")
            .body(object.to_string().into_bytes());
        server.admin().request_text(request.unwrap()).await
    };
    for _ in 0..600 {
        if create(guest("metadata.name", "a")).await.is_ok() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    for (field, value, message) in CASES {
        let result = create(guest(field, value)).await;
        assert_eq!(
            result.is_ok(),
            message.is_empty(),
            "{field}: {value}: {result:?}"
        );
    }
}
