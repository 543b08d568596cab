//! A packed store keeps objects as JSON, so it loses any field that is not serialized.

use std::fmt::Debug;

use guestcluster_external_apis::cdi::DataVolume;
use guestcluster_external_apis::core::{LauncherPod, SlimService};
use guestcluster_external_apis::kubevirt::{VirtualMachine, VirtualMachineInstance};
use k8s_openapi::api::core::v1::Secret;
use kube::core::PartialObjectMeta;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::cache::views::SlimSlice;

const TIME: &str = "2026-01-02T03:04:05Z";

fn assert_round_trip<K: Serialize + DeserializeOwned + Debug>(mut sample: Value) {
    sample["metadata"] = json!({ "name": "a", "labels": { "b": "c" }, "deletionTimestamp": TIME });
    let object: K = serde_json::from_value(sample).unwrap();
    let copy: K = serde_json::from_str(&serde_json::to_string(&object).unwrap()).unwrap();
    // `PartialObjectMeta` has no `PartialEq`.
    let text = format!("{object:?}");
    assert_eq!(format!("{copy:?}"), text);
    let body = text.split_once(" spec: ").unwrap_or_default().1;
    for default in ["None", "[]", "{}", "\"\"", "false", ": 0"] {
        assert!(
            !body.contains(default),
            "set every field in the sample: {body}"
        );
    }
}

fn conditions() -> Value {
    json!([{ "type": "a", "status": "b", "reason": "c", "message": "d", "lastTransitionTime": TIME }])
}

#[test]
fn kubevirt_and_cdi_objects_survive_packing() {
    assert_round_trip::<VirtualMachine>(json!({
        "spec": { "runStrategy": "Always" },
        "status": {
            "printableStatus": "Running", "ready": true, "conditions": conditions(),
            "startFailure": { "consecutiveFailCount": 1 },
        },
    }));
    assert_round_trip::<VirtualMachineInstance>(json!({
        "spec": {
            "domain": {
                "devices": { "interfaces": [{ "masquerade": {} }] },
                "cpu": { "dedicatedCpuPlacement": true }, "resources": { "requests": { "cpu": "1" } },
            },
            "tolerations": [{ "key": "a", "operator": "Equal", "value": "b", "effect": "NoExecute", "tolerationSeconds": 1 }],
            "evictionStrategy": "External", "priorityClassName": "a",
        },
        "status": {
            "phase": "Running", "nodeName": "a", "evacuationNodeName": "a", "qosClass": "Burstable",
            "interfaces": [{ "name": "a", "ipAddress": "10.0.0.1", "ipAddresses": ["10.0.0.1"] }],
            "conditions": conditions(), "activePods": { "a": "b" },
            "volumeStatus": [{ "name": "root" }, { "name": "a", "hotplugVolume": {} }],
            "phaseTransitionTimestamps": [{ "phase": "Running", "phaseTransitionTimestamp": TIME }],
            "migrationState": {
                "sourceNode": "a", "targetNode": "b", "targetPod": "c", "endTimestamp": TIME,
                "targetNodeDomainReadyTimestamp": TIME, "completed": true, "failed": true,
            },
        },
    }));
    assert_round_trip::<DataVolume>(json!({
        "spec": {},
        "status": { "phase": "a", "progress": "1%", "restartCount": 1, "conditions": conditions() },
    }));
}

#[test]
fn kubernetes_objects_survive_packing() {
    assert_round_trip::<LauncherPod>(json!({
        "spec": { "nodeName": "a" },
        "status": { "phase": "Running", "podIP": "10.0.0.1", "conditions": conditions() },
    }));
    assert_round_trip::<SlimService>(json!({
        "spec": {
            "type": "LoadBalancer", "selector": { "a": "b" }, "clusterIP": "10.0.0.1",
            "ports": [{ "port": 1, "nodePort": 2, "protocol": "TCP", "targetPort": 3 }],
            "loadBalancerSourceRanges": ["192.0.2.0/24"],
        },
        "status": { "loadBalancer": { "ingress": [{ "ip": "10.0.0.2", "hostname": "a" }] } },
    }));
    assert_round_trip::<SlimSlice>(json!({
        "endpoints": [{ "addresses": ["10.0.0.1"], "conditions": { "ready": true } }],
    }));
    assert_round_trip::<PartialObjectMeta<Secret>>(json!({
        "apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata",
    }));
}
