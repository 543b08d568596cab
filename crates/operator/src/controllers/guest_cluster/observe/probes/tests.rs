use std::cell::RefCell;

use guestcluster_api::restore::{RestorePhase, RestoreStatus};
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::EtcdMember;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::store::NamespacedName;
use rstest::rstest;

use super::*;

fn probes(probed_at: Instant, failures: u32) -> Probes {
    let mut probes = Probes {
        probed_at: Some(probed_at),
        ..Probes::default()
    };
    probes.guest.failures = failures;
    probes
}

fn is_due_when_settled(probes: &Probes, time: Instant) -> bool {
    is_due(probes, true, true, time)
}

fn is_due_when_active(probes: &Probes, time: Instant) -> bool {
    is_due(probes, true, false, time)
}

fn is_due_when_booting(probes: &Probes, time: Instant) -> bool {
    is_due(probes, false, false, time)
}

#[test]
fn probes_settled_guest_less_often() {
    let start = monotonic();
    let after = |seconds| start + Duration::from_secs(seconds);
    assert!(is_due_when_settled(&Probes::default(), start));
    assert!(!is_due_when_settled(&probes(start, 0), after(40)));
    assert!(is_due_when_settled(&probes(start, 0), after(45)));
    assert!(is_due_when_active(&probes(start, 0), after(1)));
}

#[test]
fn only_a_probe_of_an_earlier_reconcile_expires() {
    let start = monotonic();
    let (mut probes, later) = (probes(start, 0), start + Duration::from_secs(1));
    assert!(!probes.expire_before(start));
    assert!(!is_due_when_settled(&probes, later));
    assert!(probes.expire_before(later));
    assert!(is_due_when_settled(&probes, later));
    assert!(!probes.expire_before(later), "a guest may have no probe");
}

#[test]
fn backs_off_after_failures() {
    let start = monotonic();
    let after = |seconds| start + Duration::from_secs(seconds);
    assert!(
        is_due_when_settled(&probes(start, 1), after(1)),
        "the first failure is retried quickly"
    );
    assert!(!is_due_when_active(&probes(start, 4), after(3)));
    assert!(is_due_when_active(&probes(start, 4), after(4)));
    assert!(is_due_when_active(&probes(start, 30), after(15)));
    assert!(is_due_when_booting(&probes(start, 30), after(1)));
    assert!(!is_due_when_booting(&probes(start, 300), after(14)));
    assert!(is_due_when_booting(&probes(start, 300), after(15)));
}

#[rstest]
#[case::healthy(true, &[Some(true)], false)]
#[case::one_missed_response(true, &[Some(false), Some(true)], false)]
#[case::failed(true, &[Some(false), Some(false)], true)]
#[case::no_second_answer(true, &[Some(false), None], true)]
#[case::expected_failure(false, &[Some(false)], true)]
#[tokio::test]
async fn asks_again_before_reporting_a_member(
    #[case] expects_health: bool,
    #[case] answers: &[Option<bool>],
    #[case] is_reported: bool,
) {
    let etcd = |healthy| {
        Probe::Known(Etcd {
            members: vec![EtcdMember {
                healthy,
                ..EtcdMember::default()
            }],
            ..Etcd::default()
        })
    };
    let remaining = RefCell::new(answers.iter());
    let (result, _) = confirmed(expects_health, || async {
        let answer = remaining.borrow_mut().next().unwrap();
        (answer.map_or_else(no_response, etcd), false)
    })
    .await;
    assert_eq!(remaining.borrow().len(), 0);
    assert_eq!(has_unhealthy_member(&result), is_reported);
}

#[rstest]
#[case(RestorePhase::Verifying, true)]
#[case(RestorePhase::Stopping, false)]
#[case(RestorePhase::Restoring, true)]
#[case(RestorePhase::Cancelling, false)]
#[case(RestorePhase::Cancelled, true)]
fn skips_a_control_plane_that_a_restore_stops(#[case] phase: RestorePhase, #[case] expected: bool) {
    let cluster = &GuestCluster {
        status: Some(GuestClusterStatus {
            initialised: true,
            restore: Some(RestoreStatus {
                phase,
                ..RestoreStatus::default()
            }),
            ..GuestClusterStatus::default()
        }),
        ..guestcluster_simulator::build::cluster("a").build()
    };
    let scope = Scope {
        key: &NamespacedName::new("n", "a"),
        cluster: &ResolvedGuest::new(cluster.clone()),
        desired: &Desired::parse(cluster, &Settings::default()).unwrap(),
    };
    assert_eq!(should_probe(&scope, &Observed::default()), expected);
    let desired = &mut scope.desired.clone();
    desired.paused = true;
    assert!(should_probe(
        &Scope { desired, ..scope },
        &Observed::default()
    ));
}
