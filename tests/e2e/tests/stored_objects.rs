//! The current CRDs admit the objects that release c488068 stored, and add no default that changes
//! a template hash. `crates/planner/tests/compat.rs` describes the fixtures.

use std::path::Path;
use std::process::Command;

use guestcluster_e2e::cluster::READY_TIMEOUT;
use guestcluster_e2e::wait::until;
use guestcluster_envtest::{Server, tools};
use guestcluster_planner::desired::Settings;
use guestcluster_planner::{Desired, render};
use serde_json::Value;

const FIXTURES: &str = "../../crates/planner/tests/compat";

#[tokio::test]
#[ignore = "needs tools"]
async fn stored_objects_are_admitted_and_keep_their_hashes() {
    let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    let kubectl = |arguments: &str| {
        let mut command = Command::new(tools().join("kubectl"));
        command.env("KUBECONFIG", server.kubeconfig());
        let output = command.args(arguments.split(' ')).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        output
            .status
            .success()
            .then_some(output.stdout)
            .ok_or(format!("{arguments}: {stderr}"))
    };
    kubectl("create namespace tenant-a").unwrap();
    kubectl("create -f ../../config/crd").unwrap();
    let list = || async { Ok(kubectl("get guestclusters,hostmaintenances").ok()) };
    until("the CRDs are served", READY_TIMEOUT, list)
        .await
        .unwrap();
    let create = |name: &str| {
        kubectl(&format!(
            "create --validate=strict -o json -f {FIXTURES}/objects/{name}.json"
        ))
        .unwrap()
    };
    let maintenance: Value = serde_json::from_slice(&create("hostmaintenance")).unwrap();
    // kstatus must not count an object as ready before the operator has seen it.
    assert_eq!(maintenance["status"]["observedGeneration"], 0);
    let hashes = std::fs::read(format!("{FIXTURES}/hashes.json")).unwrap();
    let hashes: Value = serde_json::from_slice(&hashes).unwrap();
    for (name, released) in hashes.as_object().unwrap() {
        let admitted = serde_json::from_slice(&create(name)).unwrap();
        let desired = Desired::parse(&admitted, &Settings::default()).unwrap();
        for pool in &desired.pools {
            let hash = render::template_hash(&desired, pool);
            assert_eq!(
                released["templates"][&pool.name], hash,
                "{name}/{}",
                pool.name
            );
        }
        // Transition rules run only on an update.
        let patch = r#"--type=merge --patch={"spec":{"capacityPolicy":"Ignore"}}"#;
        kubectl(&format!(
            "patch -n tenant-a gc {} {patch}",
            desired.identity.name
        ))
        .unwrap();
    }
}
