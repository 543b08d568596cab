//! A rollout waits for DaemonSets of the infrastructure.

use guestcluster_api::rollout::RolloutPhase::{Soaking, Updating, WaitingForInfrastructure};
use guestcluster_planner::fleet::class::rollout::daemon_sets::DaemonSetProgress;
use guestcluster_planner::fleet::class::rollout::is_stage_due;
use guestcluster_planner::model::observed::Probe;
use rstest::rstest;
use serde_json::{from_value, json};

use super::{Fleet, HEALTHY, assert_contains};

type Read = Probe<Option<DaemonSetProgress>>;

/// `pods` are hosts and revisions. The DaemonSet has generation 2.
fn read(
    [seen, desired, updated, available, misscheduled]: [i32; 5],
    pods: &[(&str, &str)],
) -> Read {
    let set = json!({ "metadata": { "uid": "u", "generation": 2 }, "status": {
        "observedGeneration": seen, "desiredNumberScheduled": desired, "updatedNumberScheduled": updated,
        "numberAvailable": available, "numberMisscheduled": misscheduled,
    }});
    let pods = pods.iter().map(|(host, revision)| {
        let metadata = json!({ "ownerReferences": [{ "uid": "u" }], "labels": { "controller-revision-hash": revision } });
        from_value(json!({ "metadata": metadata, "spec": { "nodeName": host } })).unwrap()
    });
    let (set, pods) = (from_value(set).unwrap(), pods.collect::<Vec<_>>());
    Probe::Known(Some(DaemonSetProgress::new(
        &set,
        &pods,
        &["dead".to_owned()].into(),
    )))
}

fn fleet(read: Read) -> Fleet {
    let mut fleet = Fleet::new(&json!({ "waitForDaemonSets": ["kube-system/cni"] }));
    fleet.infra.daemon_sets = [("kube-system/cni".to_owned(), read)].into();
    fleet
}

#[rstest]
#[case(Probe::Known(None), "kube-system/cni does not exist")]
#[case(Probe::Unreachable("forbidden".into()), "cannot be read (forbidden)")]
#[case::stale_status(read([1, 3, 3, 3, 0], &[]), "is being updated")]
#[case(read([2, 3, 2, 3, 0], &[]), "2 updated and 3 available of 3")]
#[case(read([2, 3, 3, 2, 0], &[]), "3 updated and 2 available of 3")]
#[case::dead_host_was_updated(read([2, 3, 2, 2, 0], &[("dead", "new"), ("a", "new"), ("b", "old")]), "is being updated")]
#[case::dead_host_is_not_desired(read([2, 2, 2, 1, 1], &[("dead", "old"), ("a", "new"), ("b", "new")]), "1 available of 2")]
fn holds_the_stage(#[case] read: Read, #[case] cause: &str) {
    assert_contains(
        &fleet(read).after(0, WaitingForInfrastructure, "11111"),
        cause,
    );
}

#[test]
fn dead_host_holds_nothing() {
    let pods = [("dead", "old"), ("a", "new"), ("b", "new")];
    fleet(read([2, 3, 2, 2, 0], &pods)).after(0, Updating, "21111");
}

#[test]
fn is_read_only_before_each_stage() {
    let is_due = |fleet: &Fleet| is_stage_due(fleet.rollout.status.as_ref().unwrap());
    let mut fleet = fleet(read([2, 3, 3, 3, 0], &[]));
    fleet.after(0, Updating, "21111");
    fleet.infra.daemon_sets.clear();
    fleet.after(1, Updating, "21111");
    assert!(!is_due(&fleet));
    fleet.set(&[0], HEALTHY);
    fleet.after(0, Soaking, "21111");
    assert!(!is_due(&fleet));
    fleet.after(10, WaitingForInfrastructure, "21111");
    assert!(is_due(&fleet));
}
