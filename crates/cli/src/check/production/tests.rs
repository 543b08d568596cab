use clap::Parser;
use serde_json::{Value, from_value, json};

use super::*;
use crate::Arguments;
use crate::check::finding::Status;

/// Returns the checks with this result, for a guest whose conditions all have one status.
fn checks(spec: &Value, conditions: &str, result: Status) -> String {
    let condition = |type_| json!({ "type": type_, "status": conditions, "reason": "", "message": "", "lastTransitionTime": "2027-01-01T00:00:00Z" });
    let conditions = [
        "Ready",
        "CapacityAvailable",
        "BackupHealthy",
        "NetworkIsolated",
        "CredentialsUpToDate",
        "ComponentsHealthy",
        "ControllersAvailable",
        "VolumesReady",
        "LoadBalancersReady",
        "AddonsReady",
    ]
    .map(condition);
    let guest = json!({ "metadata": { "name": "a" }, "spec": spec, "status": { "conditions": conditions } });
    let findings = evaluate(&from_value(guest).unwrap()).into_iter();
    let names: Vec<_> = findings
        .filter(|own| own.outcome.status == result)
        .map(|own| own.check)
        .collect();
    names.join(" ")
}

#[test]
fn the_production_example_passes() {
    let example: Value =
        serde_saphyr::from_str(include_str!("../../../../../examples/production.yaml")).unwrap();
    let spec = example["spec"].clone();
    for result in [Status::Fail, Status::Warn, Status::Unknown] {
        assert_eq!(checks(&spec, "True", result), "");
    }
    assert_eq!(
        checks(&spec, "False", Status::Fail),
        "ready backups controllers components"
    );
    assert_eq!(
        checks(&spec, "False", Status::Warn),
        "spare-host isolation volumes load-balancers addons credentials"
    );
    assert_eq!(
        checks(&spec, "Unknown", Status::Unknown),
        "ready spare-host backups isolation"
    );
}

#[test]
fn a_lab_guest_fails() {
    let spec = json!({ "version": "v1.36.3", "profile": "Lab", "paused": true, "controlPlane": { "endpoint": { "sourceRanges": ["0.0.0.0/0"] } } });
    assert_eq!(
        checks(&spec, "True", Status::Fail),
        "control-plane protection backups paused"
    );
    assert_eq!(
        checks(&spec, "True", Status::Warn),
        "off-site-backups etcd-disk encryption api-address api-clients sign-in"
    );
}

#[test]
fn names_the_workloads_that_a_drain_stops() {
    let workloads = [
        ("a", "single", 1),
        ("a", "web", 2),
        ("b", "other", 2),
        ("a", "off", 0),
        ("kube-system", "dns", 1),
    ];
    let workloads = workloads.map(|(namespace, name, replicas)| {
        let spec = json!({ "replicas": replicas, "template": { "metadata": { "labels": { "app": "web" } } } });
        from_value(json!({ "metadata": { "namespace": namespace, "name": name }, "spec": spec })).unwrap()
    });
    let budget = json!({ "metadata": { "namespace": "a" }, "spec": { "selector": { "matchLabels": { "app": "web" } } } });
    let outcome = applications::evaluate(&workloads, &[from_value(budget).unwrap()]);
    assert_eq!(json!(outcome)["message"], "a drain can stop single, other");
}

#[test]
fn a_name_excludes_the_flags_for_a_site() {
    let parses = |line: &str| Arguments::try_parse_from(line.split(' ')).is_ok();
    assert!(parses("plugin check prod -n a -o json"));
    assert!(!parses("plugin check prod --live") && !parses("plugin check prod --shared-cpu"));
}
