use std::cell::RefCell;

use guestcluster_planner::observed::EtcdMember;
use rstest::rstest;

use super::*;

fn probes(probed_at: Instant, failures: u32) -> Probes {
    let mut probes = Probes {
        asked: Some(probed_at),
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
#[case::healthy(true, &[true])]
#[case::one_missed_response(true, &[false, true])]
#[case::failed(true, &[false, false])]
#[case::expected_failure(false, &[false])]
#[tokio::test]
async fn asks_again_before_reporting_a_member(
    #[case] expects_health: bool,
    #[case] answers: &[bool],
) {
    let remaining = RefCell::new(answers.iter());
    let (result, _) = confirmed(expects_health, || async {
        let members = vec![EtcdMember {
            healthy: *remaining.borrow_mut().next().unwrap(),
            ..EtcdMember::default()
        }];
        (
            Probe::Known(Etcd {
                members,
                ..Etcd::default()
            }),
            false,
        )
    })
    .await;
    assert_eq!(remaining.borrow().len(), 0);
    assert_eq!(has_unhealthy_member(&result), answers.ends_with(&[false]));
}
