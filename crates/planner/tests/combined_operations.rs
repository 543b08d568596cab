//! Random histories that mix every operation with the faults of `invariants`.

#![cfg(test)]

use std::collections::BTreeSet;

use guestcluster_api::labels::Role;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::RotationStep;
use guestcluster_simulator::pairs;
use guestcluster_simulator::world::{Fault, RestoreKind, Step, World};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::{TestRunner, contextualize_config};

use crate::invariants::{MAX_TICKS, after, config, ends_ready, step};

/// The steps that change a guest's mode, or the spec that is in force.
fn operation() -> impl Strategy<Value = Step> {
    let rotations = vec![
        None,
        Some(RotationStep::Trust),
        Some(RotationStep::Sign),
        Some(RotationStep::Drop),
    ];
    let restores = vec![
        RestoreKind::Plain,
        RestoreKind::Volumes,
        RestoreKind::Shrinking,
    ];
    let faults = vec![
        Fault::BackupUnreadable,
        Fault::MountsFail,
        Fault::VmiQuota,
        Fault::ZoneFull,
    ];
    let simple = vec![
        Step::Revoke,
        Step::BindGroup(true),
        Step::BindGroup(false),
        Step::Backup,
        Step::CancelRestore,
        Step::Orphan,
        Step::LoseStatus,
        Step::DeleteSnapshotService,
        Step::RemoveImage,
        Step::VerifyKubelets,
        Step::AddClass,
    ];
    let role = || select(vec![Role::ControlPlane, Role::Worker]);
    let on = || prop::bool::weighted(0.4);
    prop_oneof![
        6 => select(simple),
        8 => (select(SWITCHES.to_vec()), on()).prop_map(|(step, is_on)| step(is_on)),
        3 => (select(guestcluster_simulator::world::Feature::ALL), on()).prop_map(|(feature, is_on)| Step::Switch(feature, is_on)),
        1 => (role(), any::<bool>()).prop_map(|(role, is_on)| Step::Replace(role, is_on)),
        1 => (role(), any::<bool>()).prop_map(|(role, is_on)| Step::Restart(role, is_on)),
        1 => select(rotations).prop_map(Step::Rotate),
        3 => select(restores).prop_map(Step::Restore),
        1 => (select(faults), on()).prop_map(|(fault, is_on)| Step::Inject(fault, is_on)),
        1 => (0..4_u32).prop_map(Step::Autoscale),
    ]
}

/// Each of these is undone by `false`.
const SWITCHES: [fn(bool) -> Step; 9] = [
    Step::Pause,
    Step::Hibernate,
    Step::CloseWindow,
    Step::LimitQuota,
    Step::BreakStorageClass,
    Step::BreakBootstrap,
    Step::BreakSpec,
    |is_off| Step::Autoscaling(!is_off),
    |is_old| Step::ReplaceCa(!is_old),
];

/// Ends every mode, as a user would.
fn undo_operations(world: &mut World) {
    world.heal_hosts();
    for step in SWITCHES {
        world.step(step(false));
    }
    world.clear_faults();
    for _ in 0..2 {
        world.step(Step::CancelRestore);
        world.run_until(MAX_TICKS, |world, _| {
            !world.is_changing_owner()
                && world
                    .requested_restore()
                    .is_none_or(RestorePhase::is_finished)
        });
    }
}

#[test]
fn histories_generate_every_step() {
    let (steps, mut runner) = (
        prop_oneof![step(), operation()],
        TestRunner::deterministic(),
    );
    let names: BTreeSet<_> = (0..5000)
        .map(|_| steps.new_tree(&mut runner).unwrap().current().name())
        .collect();
    assert_eq!(names, Step::NAMES.iter().copied().collect());
}

fn history() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(prop_oneof![8 => step(), 1 => operation()], 0..250)
}

fn converges(members: i32, seed: u64, steps: &[Step]) -> Result<(), TestCaseError> {
    let mut world = after(steps, pairs::guest(members, true).seeded(seed));
    undo_operations(&mut world);
    // A hibernated guest resumes before its VMs are started by hand.
    world.run_until(30, |_, _| false);
    ends_ready(world)
}

/// The slowest property has two halves, so that it uses two cores.
fn check_half(members: i32) {
    let mut config = contextualize_config(config());
    config.cases /= 2;
    let histories = (any::<u64>(), history());
    let check = |(seed, steps): (u64, Vec<Step>)| converges(members, seed, &steps);
    if let Err(error) = TestRunner::new(config).run(&histories, check) {
        panic!("{error}");
    }
}

#[test]
fn converges_with_one_member() {
    check_half(1);
}

#[test]
fn converges_with_three_members() {
    check_half(3);
}
