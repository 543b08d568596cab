use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::model::observed::Probe;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use rstest::rstest;
use serde_json::json;

use super::*;

fn status(ready: &str, second: i64) -> GuestClusterStatus {
    let condition = Condition {
        type_: "Ready".to_owned(),
        status: ready.to_owned(),
        reason: "Provisioning".to_owned(),
        message: String::new(),
        last_transition_time: Time(Timestamp::from_second(second).unwrap()),
        observed_generation: Some(1),
    };
    GuestClusterStatus {
        conditions: vec![condition],
        ..GuestClusterStatus::default()
    }
}

fn cluster() -> GuestCluster {
    serde_json::from_value(json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster",
        "metadata": { "name": "a" },
        "spec": { "version": "v1.36.3", "image": { "pvc": { "name": "image" } } },
    }))
    .unwrap()
}

fn cluster_with(status: GuestClusterStatus) -> GuestCluster {
    GuestCluster {
        status: Some(status),
        ..cluster()
    }
}

fn with(change: impl FnOnce(&mut GuestClusterStatus)) -> GuestClusterStatus {
    let mut status = status("False", 0);
    change(&mut status);
    status
}

#[rstest]
#[case::remediation(
    with(|s| s.control_plane.last_repair = Some(Time(Timestamp::UNIX_EPOCH))),
    Decision::Write
)]
#[case::timestamp_only(status("False", 99), Decision::Skip)]
#[case::became_ready(status("True", 0), Decision::Write)]
#[case::initialised(with(|s| s.initialised = true), Decision::Write)]
#[case::new_ordinal(with(|s| s.control_plane.last_ordinal = 1), Decision::Write)]
#[case::ready_count(
    with(|s| s.control_plane.ready = 1),
    Decision::Postpone(Duration::from_secs(9))
)]
fn writes_only_urgent_changes_immediately(
    #[case] after: GuestClusterStatus,
    #[case] decision: Decision,
) {
    let age = Some(Duration::from_secs(1));
    assert_eq!(
        decide(&cluster_with(status("False", 0)).into(), &after, age).unwrap(),
        decision
    );
}

#[rstest]
#[case::rollout_finished("UpToDate", "False", "True", Decision::Write)]
#[case::addons_ready("AddonsReady", "False", "True", Decision::Write)]
#[case::backed_up("BackupHealthy", "Unknown", "True", Decision::Write)]
#[case::work_finished("Reconciling", "True", "False", Decision::Write)]
#[case::work_started(
    "Reconciling",
    "False",
    "True",
    Decision::Postpone(Duration::from_secs(9))
)]
fn writes_completion_immediately(
    #[case] type_: &str,
    #[case] before: &str,
    #[case] after: &str,
    #[case] decision: Decision,
) {
    let [before, after] = [before, after].map(|value| {
        let mut status = status(value, 0);
        type_.clone_into(&mut status.conditions[0].type_);
        status
    });
    let age = Some(Duration::from_secs(1));
    assert_eq!(
        decide(&cluster_with(before).into(), &after, age).unwrap(),
        decision
    );
}

#[rstest]
#[case::placement("PlacementHealthy", Decision::Write)]
#[case::storage("StorageSpread", Decision::Write)]
#[case::phase("Ready", Decision::Postpone(Duration::from_secs(9)))]
fn writes_a_fault_that_follows_another_immediately(
    #[case] type_: &str,
    #[case] decision: Decision,
) {
    let [before, after] = ["Unschedulable", "HostShared"].map(|reason| {
        with(|status| {
            type_.clone_into(&mut status.conditions[0].type_);
            reason.clone_into(&mut status.conditions[0].reason);
        })
    });
    let age = Some(Duration::from_secs(1));
    assert_eq!(
        decide(&cluster_with(before).into(), &after, age).unwrap(),
        decision
    );
}

fn paused(generation: i64, ready: i32) -> GuestClusterStatus {
    let mut status = with(|s| s.control_plane.ready = ready);
    "Paused".clone_into(&mut status.conditions[0].type_);
    "True".clone_into(&mut status.conditions[0].status);
    status.observed_generation = Some(generation);
    status
}

#[rstest]
#[case::still_paused(paused(2, 1), paused(2, 0), Decision::Skip)]
#[case::newly_paused(with(|s| s.observed_generation = Some(1)), paused(2, 1), Decision::Write)]
#[case::spec_changed(paused(2, 1), paused(3, 1), Decision::Write)]
#[case::resumed(paused(2, 1), with(|s| s.observed_generation = Some(3)), Decision::Write)]
fn skips_writes_while_paused(
    #[case] before: GuestClusterStatus,
    #[case] after: GuestClusterStatus,
    #[case] decision: Decision,
) {
    assert_eq!(
        decide(&cluster_with(before).into(), &after, None).unwrap(),
        decision
    );
}

#[rstest]
#[case::outage("True", "False", Decision::Write)]
#[case::recovery("False", "True", Decision::Write)]
#[case::unchanged("True", "True", Decision::Skip)]
fn paused_status_follows_conditions(
    #[case] before: &str,
    #[case] after: &str,
    #[case] decision: Decision,
) {
    let [before, after] = [(before, 1), (after, 0)].map(|(ready, machines)| {
        let mut paused = paused(2, machines);
        paused.conditions.extend(status(ready, 0).conditions);
        paused
    });
    assert_eq!(
        decide(&cluster_with(before).into(), &after, None).unwrap(),
        decision
    );
}

#[test]
fn writes_while_paused_for_adoption() {
    let mut cluster = cluster_with(paused(2, 1));
    cluster
        .labels_mut()
        .insert(labels::ADOPTED.to_owned(), "true".to_owned());
    let decision = decide(&cluster.clone().into(), &paused(2, 0), None).unwrap();
    assert_eq!(decision, Decision::Write);
}

#[rstest]
#[case::after_a_while(Some(MIN_WRITE_INTERVAL))]
#[case::after_a_restart(None)]
fn writes_postponed_changes(#[case] age: Option<Duration>) {
    let after = with(|s| s.control_plane.ready = 1);
    assert_eq!(
        decide(&cluster_with(status("False", 0)).into(), &after, age).unwrap(),
        Decision::Write
    );
}

#[rstest]
#[case::creating(false, Some(30), true)]
#[case::creating_for_long(false, Some(60), false)]
#[case::running(true, Some(9), true)]
#[case::running_for_long(true, Some(30), false)]
#[case::after_a_restart(false, None, false)]
fn skips_intermediate_statuses_for_longer_during_creation(
    #[case] initialised: bool,
    #[case] seconds: Option<u64>,
    #[case] is_skipped: bool,
) {
    let status = with(|s| s.initialised = initialised);
    let age = seconds.map(Duration::from_secs);
    assert_eq!(is_recent(&status, age), is_skipped);
}

#[rstest]
#[case::ready("True", [true, true, false])]
#[case::not_ready("False", [false; 3])]
fn keeps_ready_status_until_third_failed_probe_after_a_restart(
    #[case] ready: &str,
    #[case] expected: [bool; 3],
) {
    let (cluster, mut probes) = (cluster_with(status(ready, 0)), Probes::default());
    assert!(!awaits_probes(&cluster.clone().into(), &probes));
    for is_kept in expected {
        probes.etcd.record(Probe::Unreachable("timeout".to_owned()));
        assert_eq!(awaits_probes(&cluster.clone().into(), &probes), is_kept);
    }
}

#[test]
fn writes_first_status_immediately() {
    let age = Some(Duration::ZERO);
    assert_eq!(
        decide(&cluster().into(), &status("Unknown", 0), age).unwrap(),
        Decision::Write
    );
}
