//! A move waits for the guest's API to be as fast as usual.

use std::time::Duration;

use guestcluster_simulator::world::Step;
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

use super::{prod, settled};

#[rstest]
#[case::slow(20, 900, 10, None, true)]
#[case::back_to_normal(20, 60, 10, None, false)]
#[case::always_slow(800, 900, 10, None, false)]
#[case::timed_out(20, 900, 301, None, false)]
#[case::turned_off(20, 900, 10, Some(0), false)]
fn eviction_waits(
    #[case] normal: u64,
    #[case] current: u64,
    #[case] for_seconds: i64,
    #[case] timeout: Option<i32>,
    #[case] waits: bool,
) {
    let mut world = settled(
        prod()
            .with(|spec| spec.maintenance.latency_timeout_seconds = timeout)
            .build(),
    );
    world.step(Step::Drain(0));
    world.advance(1);
    let (mut observed, since) = (
        world.observe(),
        world.now() - SignedDuration::from_secs(for_seconds),
    );
    observed
        .latency
        .record(Duration::from_millis(normal), true, since);
    observed
        .latency
        .record(Duration::from_millis(current), false, since);
    let (plan, _) = world.dry_run_with(&observed);
    assert_eq!(plan.actions.is_empty(), waits, "{plan:#?}");
    assert_eq!(
        plan.blockers
            .iter()
            .any(|blocker| blocker.message.contains("latency")),
        waits
    );
}
