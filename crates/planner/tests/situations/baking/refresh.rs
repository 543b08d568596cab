//! A class refreshes the images of its guests.

use guestcluster_api::rollout::RolloutPhase::{
    self, Blocked, Completed, Halted, Soaking, Updating,
};
use guestcluster_simulator::pairs::Operation;
use guestcluster_simulator::world::Fleet;
use k8s_openapi::jiff::SignedDuration;
use serde_json::Value;

use super::*;

/// Returns guests with one machine each, whose rollout has completed.
fn fleet(count: usize, edit: fn(&mut GuestClusterSpec)) -> Fleet {
    let guest = |name: &&str| {
        settled(
            cluster(name)
                .control_plane(1)
                .with(|spec| spec.image = Image::default())
                .with(edit)
                .build(),
        )
    };
    let guests = ["a", "b", "c"][..count].iter().map(guest).collect();
    let stage = json!({ "soakSeconds": 10 });
    let rollout = json!({ "canary": stage, "waves": stage, "progressDeadlineSeconds": 600 });
    let overrides = ["controlPlane", "hibernated", "network", "workers[].image"]
        .map(|path| json!({ "path": path }));
    let mut fleet = Fleet::new(guests, &json!({ "allowedOverrides": overrides }), &rollout);
    skip(&mut fleet, 0);
    run(&mut fleet, 3);
    reach(&mut fleet, Completed);
    fleet
}

fn skip(fleet: &mut Fleet, days: i64) {
    let now = fleet.guests.iter().map(World::now).max().unwrap();
    for guest in &mut fleet.guests {
        guest.skip(now.duration_since(guest.now()) + SignedDuration::from_hours(24 * days));
    }
}

fn run(fleet: &mut Fleet, reconciles: u32) -> RolloutPhase {
    for _ in 0..reconciles {
        fleet.reconcile();
        for guest in &mut fleet.guests {
            guest.advance(2);
            guest.run_until(1, |_, _| false);
            assert_eq!(guest.violations(), [""; 0], "{}", guest.log());
        }
    }
    fleet.reconcile()
}

#[track_caller]
fn reach(fleet: &mut Fleet, phase: RolloutPhase) -> String {
    let is_reached = (0..400).any(|_| run(fleet, 1) == phase);
    let status = fleet.rollout.status.as_ref().unwrap();
    assert!(is_reached, "{}\n{status:?}", fleet.guests[0].log());
    status.conditions[0].message.clone()
}

fn ask(fleet: &mut Fleet, refresh: Value) {
    fleet.class.spec.image_refresh = from_value(refresh).unwrap();
}

fn ask_now(fleet: &mut Fleet) {
    let now = Time(fleet.guests[0].now());
    ask(fleet, json!({ "after": now }));
}

fn machines(fleet: &Fleet) -> String {
    let names: Vec<_> = fleet.guests.iter().flat_map(World::running).collect();
    names.join(" ")
}

#[test]
fn refreshes_at_a_time_canary_first() {
    let mut fleet = fleet(2, |_| {});
    let definition = fleet.class.spec.definition();
    let after = Time(fleet.guests[0].now() + SignedDuration::from_hours(1));
    ask(&mut fleet, json!({ "after": after }));
    assert_eq!(
        (run(&mut fleet, 3), fleet.class.spec.definition()),
        (Completed, definition)
    );
    // A tenant escapes it neither with a time of their own, nor with an edit that is rejected.
    let own = Time(after.0 + SignedDuration::from_hours(72));
    fleet.guests[0].edit(|guest| guest.spec.rollout_after = Some(own));
    fleet.guests[1].edit(|guest| guest.spec.version = "v1.36.9".into());
    skip(&mut fleet, 1);
    reach(&mut fleet, Soaking);
    assert_eq!(
        (fleet.guests[0].bakes().0, fleet.guests[1].bakes().0),
        (2, 1)
    );
    reach(&mut fleet, Completed);
    run(&mut fleet, 5);
    assert_eq!(machines(&fleet), "a-cp-2 b-cp-2");
    assert!(
        fleet
            .guests
            .iter()
            .all(|guest| guest.is_idle() && guest.status().node_image_time > Some(after.clone()))
    );
    skip(&mut fleet, 3);
    settle(&mut fleet.guests[0]);
    assert_eq!(machines(&fleet), "a-cp-3 b-cp-2");
}

#[test]
fn refreshes_by_age_although_a_guest_is_paused() {
    let mut fleet = fleet(2, |_| {});
    ask(&mut fleet, json!({ "maxAgeDays": 30 }));
    skip(&mut fleet, 29);
    assert_eq!(run(&mut fleet, 3), Completed);
    fleet.guests[0].step(Step::Pause(true));
    for (days, expected) in [
        (1, "a-cp-1 b-cp-2"),
        (29, "a-cp-1 b-cp-2"),
        (1, "a-cp-1 b-cp-3"),
    ] {
        skip(&mut fleet, days);
        reach(&mut fleet, Blocked);
        run(&mut fleet, 5);
        assert_eq!(machines(&fleet), expected);
    }
    fleet.guests[0].step(Step::Pause(false));
    reach(&mut fleet, Completed);
    run(&mut fleet, 5);
    assert_eq!(machines(&fleet), "a-cp-2 b-cp-3");
}

#[rstest]
fn halts_at_a_broken_canary(
    #[values(Fault::MirrorDown, Fault::BadPackage)] fault: Fault,
    #[values(true, false)] gives_up: bool,
) {
    let mut fleet = fleet(2, |_| {});
    let images = fleet.guests[0].status().node_images;
    fleet.guests[0].set(fault, true);
    ask(&mut fleet, json!({ "maxAgeDays": 1 }));
    skip(&mut fleet, 1);
    assert!(reach(&mut fleet, Halted).starts_with("tenant-a/a is unhealthy"));
    skip(&mut fleet, 2);
    assert_eq!(
        (run(&mut fleet, 20), fleet.guests[1].bakes().0),
        (Halted, 1)
    );
    if gives_up {
        ask(&mut fleet, Value::Null);
    } else {
        fleet.guests[0].set(fault, false);
        ask_now(&mut fleet);
    }
    reach(&mut fleet, Completed);
    run(&mut fleet, 5);
    let left = machines(&fleet);
    let kept = [
        left.contains("a-cp-1"),
        left.contains("b-cp-1"),
        fleet.guests[0].status().node_images == images,
    ];
    assert_eq!(kept, [gives_up; 3], "{left}");
}

#[test]
fn leaves_a_pool_with_its_own_image_alone() {
    let mut fleet = fleet(1, |spec| {
        let pool =
            json!({ "name": "gpu", "replicas": 1, "image": { "registry": "example.com/gpu:1" } });
        spec.workers = vec![from_value(pool).unwrap()];
    });
    ask_now(&mut fleet);
    reach(&mut fleet, Completed);
    run(&mut fleet, 5);
    assert_eq!(machines(&fleet), "a-cp-2 a-gpu-1");
}

/// The guest of the pair simulation has no baked image.
#[rstest]
fn completes_despite(
    #[values(
        Operation::Pause,
        Operation::Hibernate,
        Operation::Upgrade,
        Operation::Drain,
        Operation::Restore,
        Operation::Orphan,
        Operation::LoseStatus
    )]
    operation: Operation,
) {
    let mut begun = fleet(1, |_| {});
    begun.guests[0].step(Step::Backup);
    let start = Some(Time(begun.guests[0].now()));
    ask_now(&mut begun);
    assert_eq!(run(&mut begun, 1), Updating);
    while run(&mut begun, 0) == Updating {
        let mut fleet = begun.clone();
        for steps in [operation.start(), operation.undo()] {
            for step in steps {
                fleet.guests[0].step(*step);
            }
            run(&mut fleet, 15);
        }
        reach(&mut fleet, Completed);
        settle(&mut fleet.guests[0]);
        assert!(
            fleet.guests[0].status().node_image_time >= start,
            "{}",
            fleet.guests[0].log()
        );
        run(&mut begun, 6);
    }
}
