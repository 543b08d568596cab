//! Crosses every operation with every other one. See `guestcluster_simulator::pairs`.
//!
//! `GUESTCLUSTER_PAIR="Hibernate Revoke"` runs one pair, and prints the log of its first failure.

#![cfg(test)]

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Mutex;

use guestcluster_api::operations::Activity;
use guestcluster_simulator::pairs::{Depth, Operation, Point, covering, guest, points, settle};

/// Returns the first failure of a pair. Without a second operation, the first is only undone.
fn cross<'a>(
    points: impl Iterator<Item = &'a Point>,
    second: Option<Operation>,
    depth: Depth,
) -> Result<(), (String, String)> {
    for point in points {
        if second.is_some() {
            point.cross(second, false)?;
        }
        if point.can_undo() && (second.is_none() || depth == Depth::Reconciles) {
            point.cross(second, true)?;
        }
    }
    Ok(())
}

/// Each pair uses one in `stride` of the points, and the next pair the following ones.
fn cross_all(control_plane: i32, depth: Depth, stride: usize) {
    #[allow(clippy::disallowed_methods, reason = "selects tests")]
    let only = std::env::var("GUESTCLUSTER_PAIR").ok();
    let mut guest = guest(control_plane, true);
    guest.set_logging(only.is_some());
    let (queue, failures) = (
        Mutex::new(Operation::ALL.iter()),
        Mutex::new(BTreeMap::<_, Vec<_>>::new()),
    );
    let work = || {
        for first in std::iter::from_fn(|| queue.lock().unwrap().next()) {
            let [some, all] = [depth, Depth::Reconciles].map(|depth| {
                let guest = &guest;
                LazyCell::new(move || points(guest, *first, depth))
            });
            let seconds = Operation::ALL.iter().copied().map(Some).chain([None]);
            for (number, second) in seconds.enumerate() {
                let name = second.map_or(format!("{first:?} undone"), |second| {
                    format!("{first:?} {second:?}")
                });
                if only
                    .iter()
                    .any(|only| only.split(',').all(|one| one != name))
                {
                    continue;
                }
                let (points, stride) = match second {
                    None => (&all, 1),
                    Some(_) => (&some, stride.min(some.len())),
                };
                let points = points.iter().skip(number % stride).step_by(stride);
                if let Err((error, log)) = cross(points, second, depth) {
                    if only.is_some() {
                        println!("=== {name}: {error}\n{log}");
                    }
                    failures
                        .lock()
                        .unwrap()
                        .entry(error)
                        .or_default()
                        .push(name);
                }
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            scope.spawn(work);
        }
    });
    let failures = failures.into_inner().unwrap().into_iter();
    let lines: Vec<_> = failures
        .map(|(error, pairs)| format!("{error}: {}", pairs.join(",")))
        .collect();
    assert!(lines.is_empty(), "{}", lines.join("\n"));
}

#[test]
fn every_pair_in_every_third_phase() {
    cross_all(1, Depth::Phases, 3);
}

#[test]
#[ignore = "needs time"]
fn every_pair_in_every_phase() {
    cross_all(1, Depth::Phases, 1);
}

#[test]
#[ignore = "needs time"]
fn every_pair_at_every_reconcile() {
    cross_all(1, Depth::Reconciles, 1);
}

#[test]
#[ignore = "needs time"]
fn every_pair_with_three_members() {
    cross_all(3, Depth::Phases, 1);
}

#[test]
fn a_removal_without_a_cause_is_noticed() {
    let mut world = guest(1, false);
    // No operation edits this, so the check does not know it as a cause.
    world.edit(|cluster| cluster.spec.image_repository = Some("example.com".to_owned()));
    settle(&mut world);
    let error = "prod-cp-1 was removed without a cause (reason: Outdated)";
    assert_eq!(world.needless_removal(), Some(error));
}

#[test]
fn deletion_in_every_phase_leaves_nothing() {
    let guest = guest(1, true);
    for operation in Operation::ALL {
        for point in points(&guest, *operation, Depth::Phases) {
            assert_eq!(point.delete(), [""; 0], "{operation:?}");
        }
    }
}

#[test]
fn every_activity_is_crossed_or_named() {
    for activity in Activity::ALL {
        assert!(
            covering(*activity)
                .ok()
                .is_none_or(|own| Operation::ALL.contains(&own)),
            "the operation of {activity:?} is not crossed with the others"
        );
    }
}
