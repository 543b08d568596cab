//! Certificates that expire, and an operator that wakes only when it has asked to.

use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{Step, World};
use k8s_openapi::jiff::SignedDuration;

use super::settled;

const WEEK: SignedDuration = SignedDuration::from_hours(7 * 24);

fn guest() -> World {
    settled(
        cluster("prod")
            .control_plane(1)
            .workers("general", 1)
            .build(),
    )
}

#[test]
fn certificates_are_renewed_three_times_in_110_weeks() {
    let mut world = guest();
    world.run_for(WEEK * 110, WEEK, |world, _| {
        assert!(!world.has_expired_certificate(), "{}", world.log());
    });
    assert_eq!(world.running(), ["prod-cp-4", "prod-general-1"]);
    assert!(world.is_ready());
    assert_eq!(world.violations(), [""; 0]);
}

#[test]
fn a_guest_that_is_paused_for_a_year_stops_serving() {
    let mut world = guest();
    world.step(Step::Pause(true));
    world.run_for(WEEK * 56, WEEK, |_, _| {});
    assert!(world.has_expired_certificate());
    assert!(!world.endpoint_serves() && !world.is_ready());
}

#[test]
fn only_watched_changes_wake_the_operator() {
    let mut world = guest();
    world.run_until(3, |_, _| false);
    world.break_node("prod-general-1");
    world.advance(1);
    assert_eq!(world.reconcile_if_due(), None);

    let mut restarted = world.clone();
    restarted.power_cycle("prod-general-1");
    assert!(restarted.reconcile_if_due().is_some());

    world.advance(30);
    assert!(world.reconcile_if_due().is_some());
}
