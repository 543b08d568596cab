use std::net::Ipv4Addr;

use kube::core::DynamicObject;
use rstest::rstest;
use serde_json::{Value, json};

use super::{Step, StepInputs, TARGET_LABEL, apply_step, next_step};
use crate::faults::MigrationFault;

const NOW: &str = "2026-01-01T00:00:00Z";

fn vmi(state: &Value) -> DynamicObject {
    let mut manifest = json!({
        "metadata": {"name": "vm", "labels": {
            TARGET_LABEL: "new", "kubevirt.io/nodeName": "old",
        }},
        "spec": {"domain": {"cpu": {"cores": 1, "sockets": 2, "threads": 1}}},
        "status": {
            "phase": "Running", "nodeName": "old", "evacuationNodeName": "old",
            "interfaces": [{"name": "default", "ipAddress": "10.244.0.10", "mac": "m"}],
            "conditions": [{"type": "HotVCPUChange"}, {"type": "Ready"}],
            "activePods": {"uid": "old"},
        },
    });
    if !state.is_null() {
        manifest["status"]["migrationState"] =
            json!({"sourceNode": "old", "targetNode": "new", "targetPod": "p"});
        for (field, value) in state.as_object().unwrap() {
            manifest["status"]["migrationState"][field] = value.clone();
        }
    }
    serde_json::from_value(manifest).unwrap()
}

fn apply(vmi: &mut DynamicObject, host: &str, step: &Step) {
    let inputs = StepInputs {
        host,
        host_address: Ipv4Addr::new(10, 78, 0, 2),
        pod_address: Some(Ipv4Addr::new(10, 244, 0, 11)),
        now: NOW,
    };
    apply_step(vmi, step, &inputs);
}

/// Runs both handlers until neither has a step left.
fn run_handlers(
    vmi: &mut DynamicObject,
    fault: Option<&MigrationFault>,
) -> Vec<(&'static str, Step)> {
    let mut steps = Vec::new();
    while let Some((host, step)) = ["old", "new"]
        .into_iter()
        .find_map(|host| Some((host, next_step(vmi, host, fault)?)))
    {
        apply(vmi, host, &step);
        steps.push((host, step));
        assert!(steps.len() < 10, "{steps:?}");
    }
    steps
}

#[test]
fn migration_completes() {
    let mut migrated = vmi(&json!({}));
    assert_eq!(
        run_handlers(&mut migrated, None),
        [
            ("new", Step::Prepare),
            ("old", Step::Start),
            ("new", Step::Detect),
            ("new", Step::Resume),
            ("new", Step::TakeOver),
            ("new", Step::Complete),
            ("new", Step::CleanUp),
        ]
    );
    let status = &migrated.data["status"];
    assert_eq!(status["nodeName"], "new");
    assert_eq!(status["evacuationNodeName"], "");
    assert_eq!(status["interfaces"][0]["ipAddress"], "10.244.0.11");
    assert_eq!(status["interfaces"][0]["mac"], "m");
    assert_eq!(status["currentCPUTopology"]["sockets"], 2);
    assert_eq!(status["conditions"], json!([{"type": "Ready"}]));
    assert_eq!(
        status["activePods"]["uid"], "old",
        "owned by virt-controller"
    );
    assert_eq!(status["migrationState"]["completed"], true);
    let labels = migrated.metadata.labels.unwrap();
    assert_eq!(labels["kubevirt.io/nodeName"], "new");
    assert!(!labels.contains_key(TARGET_LABEL));
}

#[test]
fn stalled_migration_resumes() {
    let mut stalled = vmi(&json!({}));
    let steps = run_handlers(&mut stalled, Some(&MigrationFault::Stall));
    assert_eq!(steps.last(), Some(&("old", Step::Start)));
    let steps = run_handlers(&mut stalled, None);
    assert_eq!(steps.first(), Some(&("new", Step::Detect)));
    assert_eq!(stalled.data["status"]["migrationState"]["completed"], true);
}

#[test]
fn failed_migration_stays_on_source() {
    let mut failed = vmi(&json!({}));
    let fault = MigrationFault::Fail("no route".to_owned());
    let steps = run_handlers(&mut failed, Some(&fault));
    assert_eq!(
        steps.last(),
        Some(&("old", Step::Fail("no route".to_owned())))
    );
    let status = &failed.data["status"];
    assert_eq!(status["nodeName"], "old");
    assert_eq!(status["migrationState"]["failureReason"], "no route");
    assert_eq!(status["migrationState"]["failed"], true);
}

#[test]
fn abort_ends_migration() {
    let mut aborted = vmi(&json!({}));
    run_handlers(&mut aborted, Some(&MigrationFault::Stall));
    aborted.data["status"]["migrationState"]["abortRequested"] = json!(true);
    let steps = run_handlers(&mut aborted, Some(&MigrationFault::Stall));
    assert_eq!(steps, [("old", Step::Abort)]);
    let state = &aborted.data["status"]["migrationState"];
    assert_eq!(state["abortStatus"], "Succeeded");
    assert_eq!(state["endTimestamp"], NOW);
}

#[rstest]
#[case::not_moving(json!(null))]
#[case::of_other_hosts(json!({"sourceNode": "a", "targetNode": "b"}))]
#[case::over(json!({"completed": true, "failed": true}))]
fn no_steps_without_migration(#[case] state: Value) {
    let idle = vmi(&state);
    assert_eq!(next_step(&idle, "old", None), None);
    assert_eq!(next_step(&idle, "new", None), None);
}

#[test]
fn abort_is_ignored_after_domain_detected() {
    let late = vmi(&json!({
        "abortRequested": true, "startTimestamp": NOW, "targetNodeAddress": "a",
        "targetNodeDomainDetected": true,
    }));
    assert_eq!(next_step(&late, "old", None), None);
    assert_eq!(next_step(&late, "new", None), Some(Step::Resume));
}
