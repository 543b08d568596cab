//! Concurrent changes during an adoption or undo.

use guestcluster_cluster_api::adopt::observed::{Kind, Observed};
use guestcluster_cluster_api::adopt::plan::Goal;
use guestcluster_cluster_api::adopt::preflight::Reason;
use guestcluster_cluster_api::adopt::{Phase, adopt, current_phase, next};
use guestcluster_planner::model::observed::Probe;
use serde_json::{Value, json};

use crate::adopt::fixture::{all, first, healthy_cluster};
use crate::adopt::lifecycle::{MAX_WRITES, assert_same, server_after, snapshot};

fn unpause(observed: &mut Observed) {
    let cluster = first(observed, Kind::Cluster);
    cluster["spec"]["paused"] = Value::Null;
    cluster["metadata"]["annotations"] = Value::Null;
}

/// Waiting cannot help while Cluster API is paused.
#[test]
fn scaling_in_shadow_requires_undo() {
    let mut server = server_after(&[Goal::Shadow]);
    first(&mut server.observed, Kind::MachineDeployment)["spec"]["replicas"] = json!(2);
    let error = next(&server.observed, Goal::TakeOver).unwrap_err();
    assert!(error.contains("1 of 2 machines exist"), "{error}");
    assert!(
        error.contains("run --undo, stop the source of the change"),
        "{error}"
    );
    assert!(!error.contains("wait"), "{error}");
}

#[test]
fn takeover_requires_healthy_operator_status() {
    let mut server = server_after(&[Goal::Shadow]);
    first(&mut server.observed, Kind::GuestCluster)["status"]["workers"][0]["machines"] = json!([]);
    let error = next(&server.observed, Goal::TakeOver).unwrap_err();
    assert!(
        error.contains("reports machine prod-cp-abc as \"Unknown\", not Ready"),
        "{error}"
    );
    let mut server = server_after(&[Goal::Shadow]);
    first(&mut server.observed, Kind::GuestCluster)["status"]["conditions"] = json!([]);
    let error = next(&server.observed, Goal::TakeOver).unwrap_err();
    assert!(error.contains("does not report etcd as healthy"), "{error}");
    let mut server = server_after(&[Goal::Shadow]);
    let rejection = json!({ "type": "Accepted", "status": "False", "message": "CIDRs overlap" });
    let status = &mut first(&mut server.observed, Kind::GuestCluster)["status"];
    status["conditions"].as_array_mut().unwrap().push(rejection);
    let error = next(&server.observed, Goal::TakeOver).unwrap_err();
    assert!(
        error.contains("does not accept the GuestCluster: CIDRs overlap"),
        "{error}"
    );
}

/// A missing object does not prove that a takeover started.
#[test]
fn preflight_runs_until_takeover_is_labelled() {
    for kind in [Kind::MachineSet, Kind::KubeadmConfig] {
        let mut server = server_after(&[Goal::Shadow]);
        all(&mut server.observed, kind).pop();
        assert_eq!(current_phase(&server.observed), Phase::Shadow, "{kind:?}");
        first(&mut server.observed, Kind::VirtualMachineInstance)["status"]["phase"] =
            json!("Failed");
        let error = next(&server.observed, Goal::TakeOver).unwrap_err();
        assert!(error.contains("is \"Failed\", not Running"), "{error}");
    }
    let mut server = server_after(&[Goal::Shadow]);
    server.run(Goal::TakeOver, 1).unwrap();
    assert_eq!(current_phase(&server.observed), Phase::Leaving);
}

/// Without the backup, undo would unpause everything and leave the CA Secrets unowned.
#[test]
fn unreadable_backup_blocks_all_goals() {
    let mut server = server_after(&[Goal::Shadow]);
    server.observed.backup = Probe::Unreachable("forbidden".to_owned());
    for goal in [Goal::Shadow, Goal::TakeOver, Goal::Undo] {
        let error = next(&server.observed, goal).unwrap_err();
        assert!(
            error.contains("Secret prod-adoption (forbidden)"),
            "{error}"
        );
    }
}

/// Only the backup shows whether a takeover deleted the Machines.
#[test]
fn unreadable_backup_reports_no_orphans() {
    let mut observed = healthy_cluster();
    observed.backup = Probe::Unreachable("forbidden".to_owned());
    all(&mut observed, Kind::Machine).clear();
    let verdict = adopt(&observed).verdict;
    let reasons: Vec<_> = verdict.reasons.iter().map(|item| item.reason).collect();
    assert_eq!(reasons, [Reason::NotRead]);
}

/// The new VMI and Pod have only the template's labels.
#[test]
fn relabels_machine_restarted_in_shadow() {
    let mut server = server_after(&[Goal::Shadow]);
    first(&mut server.observed, Kind::VirtualMachineInstance)["metadata"]["labels"] = json!({});
    let error = next(&server.observed, Goal::TakeOver).unwrap_err();
    assert!(error.contains("run --shadow again"), "{error}");
    server.run(Goal::Shadow, MAX_WRITES).unwrap();
    assert!(next(&server.observed, Goal::TakeOver).is_ok());
}

#[test]
fn rejects_unpaused_cluster() {
    let mut server = server_after(&[Goal::Shadow]);
    unpause(&mut server.observed);
    for goal in [Goal::Shadow, Goal::TakeOver] {
        let error = next(&server.observed, goal).unwrap_err();
        assert!(
            error.contains("Cluster prod was unpaused or deleted"),
            "{error}"
        );
    }
    server.run(Goal::Undo, MAX_WRITES).unwrap();
    assert_same(
        &snapshot(&server.observed),
        &snapshot(&healthy_cluster()),
        "undone",
    );
}

#[test]
fn created_or_deleted_vm_blocks_undo() {
    let mut server = server_after(&[Goal::Shadow, Goal::TakeOver]);
    let mut new = first(&mut server.observed, Kind::VirtualMachine).clone();
    new["metadata"]["name"] = json!("prod-cp-1");
    new["metadata"]["uid"] = json!("new");
    all(&mut server.observed, Kind::VirtualMachine).push(new);
    let error = next(&server.observed, Goal::Undo).unwrap_err();
    assert!(
        error.contains("VirtualMachine prod-cp-1 was created by the operator"),
        "{error}"
    );
    all(&mut server.observed, Kind::VirtualMachine).truncate(1);
    let error = next(&server.observed, Goal::Undo).unwrap_err();
    assert!(
        error.contains("VirtualMachine prod-w-def was deleted"),
        "{error}"
    );
}

#[test]
fn terminating_vm_blocks_undo() {
    let mut server = server_after(&[Goal::Shadow, Goal::TakeOver]);
    let deleting = first(&mut server.observed, Kind::VirtualMachine);
    deleting["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    let error = next(&server.observed, Goal::Undo).unwrap_err();
    assert!(
        error.contains("VirtualMachine prod-cp-abc was deleted"),
        "{error}"
    );
}

/// The operator can still act between the first check and the pause.
#[test]
fn aborted_undo_unpauses_guest_cluster() {
    let mut server = server_after(&[Goal::Shadow, Goal::TakeOver]);
    let pause = next(&server.observed, Goal::Undo).unwrap().unwrap();
    server.run(Goal::Undo, pause.changes.len()).unwrap();
    assert_eq!(
        first(&mut server.observed, Kind::GuestCluster)["spec"]["paused"],
        true
    );
    all(&mut server.observed, Kind::VirtualMachine).truncate(1);
    let error = server.run(Goal::Undo, MAX_WRITES).unwrap_err();
    assert!(error.contains("cannot undo the adoption"), "{error}");
    assert!(server.observed.cluster().is_none());
    let guest_cluster = first(&mut server.observed, Kind::GuestCluster);
    assert_eq!(guest_cluster["spec"]["paused"], false);
    // A user's pause is kept.
    guest_cluster["spec"]["paused"] = json!(true);
    assert!(next(&server.observed, Goal::Undo).is_err());
}

/// Cluster API replaced the worker while unpaused.
#[test]
fn undo_skips_machine_without_vm() {
    let lost = [
        (Kind::Machine, "prod-w-y1"),
        (Kind::KubeadmConfig, "prod-w-y1"),
        (Kind::KubevirtMachine, "prod-w-def"),
    ];
    for is_replaced in [false, true] {
        let mut server = server_after(&[Goal::Shadow]);
        unpause(&mut server.observed);
        for (kind, name) in lost {
            all(&mut server.observed, kind).retain(|item| item["metadata"]["name"] != name);
        }
        let Probe::Known(secrets) = &mut server.observed.secrets else {
            panic!("Secrets are not known");
        };
        secrets.retain(|item| item.metadata.name.as_deref() != Some("prod-w-y1"));
        let vms = all(&mut server.observed, Kind::VirtualMachine);
        if is_replaced {
            vms[1]["metadata"]["uid"] = json!("another");
        } else {
            vms.pop();
        }
        server.run(Goal::Undo, MAX_WRITES).unwrap();
        assert_eq!(current_phase(&server.observed), Phase::Untouched);
        for (kind, name) in lost {
            assert!(
                server.observed.named(kind, name).is_none(),
                "{kind:?} {name}"
            );
        }
        assert!(server.observed.named(Kind::Machine, "prod-x1").is_some());
    }
}

/// A pipeline reapplies the manifests. Undo still needs the backup.
#[test]
fn keeps_backup_when_cluster_is_reapplied() {
    let mut server = server_after(&[Goal::Shadow, Goal::TakeOver]);
    let mut again = healthy_cluster();
    let mut cluster = first(&mut again, Kind::Cluster).clone();
    cluster["metadata"]["uid"] = json!("another");
    all(&mut server.observed, Kind::Cluster).push(cluster);
    assert_eq!(current_phase(&server.observed), Phase::Replaced);
    for goal in [Goal::Shadow, Goal::TakeOver, Goal::Undo] {
        let error = next(&server.observed, goal).unwrap_err();
        assert!(error.contains("keep Secret prod-adoption"), "{error}");
    }
    all(&mut server.observed, Kind::GuestCluster).clear();
    let error = next(&server.observed, Goal::Shadow).unwrap_err();
    assert!(
        error.contains("Secret prod-adoption belongs to a previous Cluster prod: delete it"),
        "{error}"
    );
}
