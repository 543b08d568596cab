//! Crosses every operation with every other one. See `guestcluster_testkit::pairs`.
//!
//! `GUESTCLUSTER_PAIR="Hibernate Revoke"` runs one pair, and prints the log of its first failure.

#![cfg(test)]

use std::collections::BTreeMap;
use std::sync::Mutex;

use guestcluster_api::operations::Activity;
use guestcluster_testkit::pairs::{Depth, Operation, Point, covering, guest, points};

/// Returns the first failure of a pair. Without a second operation, the first is only undone.
fn cross(
    points: &[Point],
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

fn cross_all(control_plane: i32, depth: Depth) {
    #[allow(clippy::disallowed_methods, reason = "selects tests")]
    let only = std::env::var("GUESTCLUSTER_PAIR").ok();
    let guests = [false, true].map(|has_volume| {
        let mut guest = guest(control_plane, has_volume);
        guest.set_logging(only.is_some());
        guest
    });
    let (queue, failures) = (
        Mutex::new(Operation::ALL.iter()),
        Mutex::new(BTreeMap::<_, Vec<_>>::new()),
    );
    let work = || {
        for first in std::iter::from_fn(|| queue.lock().unwrap().next()) {
            let guest = &guests[usize::from(*first == Operation::RestoreVolumes)];
            let [some, all] = [depth, Depth::Reconciles].map(|depth| points(guest, *first, depth));
            let with_volume = points(&guests[1], *first, depth);

            for second in Operation::ALL.iter().copied().map(Some).chain([None]) {
                let name = second.map_or(format!("{first:?} undone"), |second| {
                    format!("{first:?} {second:?}")
                });
                let points = match second {
                    None => &all,
                    Some(Operation::RestoreVolumes) => &with_volume,
                    Some(_) => &some,
                };
                if only
                    .as_ref()
                    .is_none_or(|only| only.split(',').any(|one| one == name))
                    && let Err((error, log)) = cross(points, second, depth)
                {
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
fn every_pair_in_every_phase() {
    cross_all(1, Depth::Phases);
}

#[test]
#[ignore = "needs time"]
fn every_pair_at_every_reconcile() {
    cross_all(1, Depth::Reconciles);
}

#[test]
#[ignore = "needs time"]
fn every_pair_with_three_members() {
    cross_all(3, Depth::Phases);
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
            covering(*activity).is_some(),
            "give {activity:?} an operation"
        );
    }
}
