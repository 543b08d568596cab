//! The current CRDs admit the objects that the releases stored, and add no default that changes a
//! template hash. `crates/planner/tests/compat.rs` describes the fixtures.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::spec::GuestCluster;
use guestcluster_e2e::cluster::READY_TIMEOUT;
use guestcluster_e2e::wait::until;
use guestcluster_envtest::{Server, tools};
use guestcluster_planner::fleet::class;
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Settings};
use serde_json::{Value, from_value};

const FIXTURES: &str = "../../crates/planner/tests/compat";

fn fixture(name: &str) -> Value {
    serde_json::from_slice(&std::fs::read(format!("{FIXTURES}/{name}.json")).unwrap()).unwrap()
}

fn kubectl(server: &Server, arguments: &str, input: &str) -> Result<String, String> {
    let mut child = Command::new(tools().join("kubectl"))
        .env("KUBECONFIG", server.kubeconfig())
        .args(arguments.split(' '))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    write!(child.stdin.take().unwrap(), "{input}").unwrap();
    let output = child.wait_with_output().unwrap();
    let [stdout, stderr] =
        [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    output
        .status
        .success()
        .then_some(stdout)
        .ok_or(format!("{arguments}: {stderr}"))
}

/// Strict validation also rejects a field that the API server would prune.
fn send(server: &Server, verb: &str, object: &Value) -> Value {
    let arguments = format!("{verb} --validate=strict -o json -f -");
    kubectl(server, &arguments, &object.to_string())
        .unwrap()
        .parse()
        .unwrap()
}

#[tokio::test]
#[ignore = "needs tools"]
async fn stored_objects_are_admitted_and_keep_their_hashes() {
    let server = &Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    kubectl(server, "create namespace tenant-a", "").unwrap();
    kubectl(server, "create -f ../../config/crd", "").unwrap();
    let get = "get guestclusters,hostmaintenances,guestclusterclasses,guestclusterbackups,guestclusterrollouts,machines,machinesets";
    let list = || async { Ok(kubectl(server, get, "").ok()) };
    until("the CRDs are served", READY_TIMEOUT, list)
        .await
        .unwrap();
    let maintenance = send(server, "create", &fixture("objects/hostmaintenance"));
    // kstatus must not count an object as ready before the operator has seen it.
    assert_eq!(maintenance["status"]["observedGeneration"], 0);
    let class = from_value(send(server, "create", &fixture("e36c536/class"))).unwrap();
    for directory in [".", "e36c536", "8f77208", "8df3e22", "6d4f2f69"] {
        admit_specs(server, directory, &class);
    }
    send(server, "create", &fixture("6d4f2f69/rollout"));
    for release in ["8df3e22", "6d4f2f69"] {
        send(server, "create", &fixture(&format!("{release}/class")));
        admit_guests(server, release);
    }
    for name in ["upgraded", "shared-image"] {
        let mut guest = fixture(&format!("8f77208/guests/{name}"));
        admit_with_status(server, name, guest["cluster"].take());
    }
    for name in ["running", "hibernated", "rotating", "no-longer-autoscaled"] {
        let guest = fixture(&format!("e36c536/guests/{name}"));
        admit_with_status(server, name, guest["cluster"].clone());
        for object in guest["objects"].as_array().unwrap() {
            if matches!(object["kind"].as_str(), Some("MachineSet" | "Machine")) {
                send(server, "create --dry-run=server", object);
            }
        }
    }
    admit_with_status(
        server,
        "manual",
        fixture("e36c536/snapshots")["backup"].take(),
    );
}

fn admit_specs(server: &Server, directory: &str, class: &GuestClusterClass) {
    for (name, released) in fixture(&format!("{directory}/hashes")).as_object().unwrap() {
        let stored = fixture(&format!("{directory}/objects/{name}"));
        let mut admitted: GuestCluster = from_value(send(server, "create", &stored)).unwrap();
        if admitted.spec.class_ref.is_some() {
            admitted.spec = class::merge(&admitted.spec, &class.spec).unwrap().spec;
        }
        let desired = Desired::parse(&admitted, &Settings::default()).unwrap();
        for pool in &desired.pools {
            let hash = manifests::template_hash(&desired, pool);
            assert_eq!(
                released["templates"][&pool.name], hash,
                "{name}/{}",
                pool.name
            );
        }
        // Transition rules run only on an update.
        let patch = r#"--type=merge --patch={"spec":{"capacityPolicy":"Ignore"}}"#;
        let patch = format!("patch -n tenant-a gc {} {patch}", desired.identity.name);
        kubectl(server, &patch, "").unwrap();
    }
}

fn admit_guests(server: &Server, release: &str) {
    for entry in std::fs::read_dir(format!("{FIXTURES}/{release}/guests")).unwrap() {
        let path = entry.unwrap().path();
        let file = path.file_stem().unwrap().to_str().unwrap();
        let guest = fixture(&format!("{release}/guests/{file}"));
        let backups = guest["backups"].as_array().into_iter().flatten();
        for object in backups.chain([&guest["cluster"]]) {
            admit_with_status(server, &format!("{file}-{}", &release[..4]), object.clone());
        }
    }
}

fn admit_with_status(server: &Server, name: &str, mut stored: Value) {
    stored["metadata"]["name"] = name.into();
    let mut admitted = send(server, "create", &stored);
    admitted["status"] = stored["status"].take();
    send(server, "replace --subresource=status", &admitted);
}
