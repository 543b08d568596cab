//! etcd alarms, quotas and defragmentation.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::action::EtcdOperation::{self, Compact, Defragment, Disarm};
use guestcluster_planner::model::observed::{
    AlarmKind, Etcd, EtcdAlarm, EtcdDatabase, Observed, Probe,
};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::World;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use rstest::rstest;

use super::{prod, settled, until_planned};

const NO_SPACE: EtcdAlarm = EtcdAlarm {
    member: 1,
    kind: AlarmKind::NoSpace,
};

pub fn etcd(observed: &mut Observed) -> &mut Etcd {
    match &mut observed.etcd {
        Probe::Known(etcd) => etcd,
        other => unreachable!("{other:?}"),
    }
}

/// Sizes are in MiB, with a quota of 1000. The first member leads.
fn sized(world: &World, size: u64, in_use: u64) -> Observed {
    let mut observed = world.observe();
    let etcd = etcd(&mut observed);
    etcd.leader = Some(etcd.members[0].id);
    etcd.revision = 7;
    for member in &mut etcd.members {
        member.database = Some(EtcdDatabase {
            size: size << 20,
            in_use: in_use << 20,
            quota: Some(1000 << 20),
        });
    }
    observed
}

fn alarmed(world: &World, size: u64) -> Observed {
    let mut observed = sized(world, size, size);
    etcd(&mut observed).alarms.push(NO_SPACE);
    observed
}

fn operations(world: &World, observed: &Observed) -> Vec<EtcdOperation> {
    let actions = world.dry_run_with(observed).0.actions.into_iter();
    let operation = |action| match action {
        Action::MaintainEtcd(operation) => Some(operation),
        _ => None,
    };
    actions.filter_map(operation).collect()
}

fn condition(world: &World, observed: &Observed, type_: &str) -> String {
    let conditions = world.dry_run_with(observed).1.conditions;
    let found = conditions.iter().find(|c| c.type_ == type_).unwrap();
    format!("{} {}", found.status, found.reason)
}

fn ago(world: &World, seconds: i64) -> Timestamp {
    world.now() - SignedDuration::from_secs(seconds)
}

/// Checks that exactly this member is defragmented next, and records that it was.
fn defragments(world: &World, observed: &mut Observed, machine: &str, seconds_ago: i64) {
    assert_eq!(
        operations(world, observed),
        [Defragment(machine.to_owned())]
    );
    let history = &mut observed.etcd_maintenance.defragmented;
    history.insert(machine.to_owned(), ago(world, seconds_ago));
}

#[test]
fn reports_full_and_nearly_full_etcd() {
    let world = settled(prod().build());
    for type_ in ["EtcdHealthy", "Ready"] {
        assert_eq!(
            condition(&world, &alarmed(&world, 1000), type_),
            "False EtcdNoSpace"
        );
    }
    let observed = sized(&world, 810, 810);
    assert_eq!(
        condition(&world, &observed, "EtcdHealthy"),
        "True EtcdNearlyFull"
    );
    let grown = world.dry_run_with(&sized(&world, 850, 850));
    assert_eq!(
        world.dry_run_with(&observed),
        grown,
        "growth causes no write"
    );
}

#[test]
fn compacts_defragments_then_disarms() {
    let world = settled(prod().build());
    let mut observed = alarmed(&world, 1000);
    assert_eq!(operations(&world, &observed), [Compact(7)]);
    observed.etcd_maintenance.compacted = Some((ago(&world, 300), 7));
    for machine in ["prod-cp-2", "prod-cp-3", "prod-cp-1"] {
        defragments(&world, &mut observed, machine, 200);
    }
    assert_eq!(operations(&world, &observed), [], "nothing was deleted");
    etcd(&mut observed).revision = 8;
    assert_eq!(operations(&world, &observed), [Compact(8)]);
    let mut observed = alarmed(&world, 890);
    assert_eq!(operations(&world, &observed), [Disarm(NO_SPACE)]);
    etcd(&mut observed).members[2].database = None;
    assert_eq!(
        operations(&world, &observed),
        [Compact(7)],
        "a size is unknown"
    );
    etcd(&mut observed).members[2].healthy = false;
    assert_eq!(operations(&world, &observed), [Disarm(NO_SPACE)]);
}

#[rstest]
#[case::nearly_full(850, Some(310), 300, 1)]
#[case::just_defragmented(850, Some(310), 40, 0)]
#[case::enough_space(700, Some(310), 300, 0)]
#[case::old_recovery(850, Some(4000), 300, 0)]
#[case::no_recovery(850, None, 300, 0)]
fn reclaims_deletions_that_follow_a_recovery(
    #[case] size: u64,
    #[case] compacted_ago: Option<i64>,
    #[case] defragmented_ago: i64,
    #[case] expected: usize,
) {
    let world = settled(prod().build());
    let mut observed = sized(&world, size, 100);
    let history = &mut observed.etcd_maintenance;
    history.compacted = compacted_ago.map(|seconds| (ago(&world, seconds), 5));
    for machine in ["prod-cp-1", "prod-cp-2", "prod-cp-3"] {
        let at = ago(&world, defragmented_ago);
        history.defragmented.insert(machine.to_owned(), at);
    }
    assert_eq!(operations(&world, &observed).len(), expected);
}

#[test]
fn disarms_corruption_only_after_member_removal() {
    let world = settled(prod().build());
    let mut observed = sized(&world, 900, 100);
    let current = etcd(&mut observed).members[1].id;
    for (member, is_removed) in [(current, false), (0, false), (0xdead, true)] {
        let alarm = EtcdAlarm {
            member,
            kind: AlarmKind::Corrupt,
        };
        etcd(&mut observed).alarms = vec![alarm];
        assert_eq!(
            operations(&world, &observed).pop(),
            is_removed.then_some(Disarm(alarm))
        );
        assert_eq!(
            condition(&world, &observed, "EtcdHealthy"),
            "False EtcdCorrupt"
        );
    }
}

#[rstest]
#[case::half_free(3, 400, 200, 1)]
#[case::mostly_used(3, 400, 250, 0)]
#[case::small(3, 90, 1, 0)]
#[case::nearly_full(3, 850, 750, 1)]
#[case::nothing_to_gain(3, 850, 840, 0)]
#[case::single_member(1, 400, 100, 0)]
#[case::single_member_nearly_full(1, 850, 100, 1)]
fn defragments_when_worthwhile(
    #[case] members: u8,
    #[case] size: u64,
    #[case] in_use: u64,
    #[case] expected: usize,
) {
    let world = settled(
        cluster("prod")
            .control_plane(members.into())
            .workers("general", 1)
            .build(),
    );
    assert_eq!(
        operations(&world, &sized(&world, size, in_use)).len(),
        expected
    );
}

#[test]
fn defragments_one_follower_at_a_time() {
    let world = settled(prod().build());
    let mut observed = sized(&world, 500, 100);
    let (mut busy, mut degraded, mut recent) =
        (observed.clone(), observed.clone(), observed.clone());
    busy.etcd_maintenance.running = true;
    etcd(&mut degraded).members[2].healthy = false;
    defragments(&world, &mut recent, "prod-cp-2", 5);
    for blocked in [busy, degraded, recent] {
        assert_eq!(operations(&world, &blocked), []);
    }
    defragments(&world, &mut observed, "prod-cp-2", 120);
    defragments(&world, &mut observed, "prod-cp-3", 60);
    let actions = world.dry_run_with(&observed).0.actions;
    let [Action::MoveLeader { to, .. }] = actions[..] else {
        panic!("{actions:?}");
    };
    etcd(&mut observed).leader = Some(to);
    defragments(&world, &mut observed, "prod-cp-1", 40);
    assert_eq!(operations(&world, &observed), []);
}

#[test]
fn rollout_waits_for_etcd() {
    let mut world = settled(prod().build());
    world.edit(|cluster| {
        let flags = &mut cluster.spec.control_plane.etcd.extra_args;
        flags.insert("quota-backend-bytes".to_owned(), (500 << 20).to_string());
    });
    let plans = |world: &World, observed: Observed, matches: fn(&Action) -> bool| {
        world.dry_run_with(&observed).0.actions.iter().any(matches)
    };
    let joins = |action: &Action| matches!(action, Action::WriteUserData(_));
    until_planned(&mut world, joins);
    assert!(plans(&world, sized(&world, 100, 100), joins));
    assert!(!plans(&world, alarmed(&world, 100), joins));
    assert!(
        !plans(&world, sized(&world, 600, 600), joins),
        "the new quota is too small"
    );
    until_planned(&mut world, Action::disruptive);
    let (mut busy, mut full) = (world.observe(), world.observe());
    busy.etcd_maintenance.running = true;
    etcd(&mut full).alarms.push(NO_SPACE);
    assert!(!plans(&world, busy, Action::disruptive));
    assert!(!plans(&world, full, Action::disruptive));
}

#[test]
fn a_failed_defragmentation_waits_an_hour_even_after_a_recovery() {
    let world = settled(prod().control_plane(1).build());
    let mut observed = sized(&world, 850, 100);
    observed.etcd_maintenance.compacted = Some((ago(&world, 310), 5));
    defragments(&world, &mut observed, "prod-cp-1", 300);
    assert_eq!(operations(&world, &observed).len(), 1);
    observed.etcd_maintenance.failed = ["prod-cp-1".to_owned()].into();
    assert_eq!(operations(&world, &observed), []);
}

#[test]
fn a_join_is_healthy_unless_another_member_is_down() {
    let mut world = settled(prod().build());
    world.edit(|cluster| cluster.spec.version = "v1.36.4".into());
    super::until(&mut world, |world| world.learner().is_some());
    let mut observed = world.observe();
    // kubeadm may promote a member before it answers.
    for is_learner in [true, false] {
        let new = &mut etcd(&mut observed).members[3];
        (new.learner, new.healthy) = (is_learner, false);
        assert_eq!(
            condition(&world, &observed, "EtcdHealthy"),
            "True Provisioning"
        );
        assert_eq!(condition(&world, &observed, "Ready"), "True Available");
    }
    etcd(&mut observed).members[1].healthy = false;
    assert_eq!(
        condition(&world, &observed, "EtcdHealthy"),
        "False EtcdUnhealthy"
    );
}
