//! Property tests of the planner over random simulated histories.
//!
//! The simulator checks safety invariants at every action, and these tests check the final state. A
//! failure prints the seed, the shrunk steps and the simulator's log.

use guestcluster_api::labels;
use guestcluster_api::spec::Topology;
use guestcluster_planner::model::observed::Progress;
use guestcluster_simulator::build::{ClusterBuilder, cluster};
use guestcluster_simulator::world::{ReconcileFault, Step, World};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

/// In two-second ticks: longer than all kubeadm timeouts plus the token TTL.
pub(crate) const MAX_TICKS: u32 = 2400;

fn fault() -> impl Strategy<Value = ReconcileFault> {
    prop_oneof![
        6 => Just(ReconcileFault::None),
        2 => (0..8_usize).prop_map(ReconcileFault::Crash),
        1 => (0..8_usize).prop_map(ReconcileFault::Rejected),
        1 => (0..8_usize).prop_map(ReconcileFault::LostResponse),
        2 => Just(ReconcileFault::StaleCache),
        1 => Just(ReconcileFault::StaleProbes),
        1 => Just(ReconcileFault::StatusLost),
    ]
}

pub(crate) fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => fault().prop_map(Step::Reconcile),
        14 => (1..4_u8).prop_map(Step::Advance),
        1 => (4..250_u8).prop_map(Step::Advance),
        4 => (0..8_usize).prop_map(Step::PowerCycle),
        1 => (0..4_usize).prop_map(Step::KillHost),
        1 => (0..4_usize).prop_map(Step::ReviveHost),
        1 => Just(Step::DisconnectGuest),
        2 => Just(Step::ReconnectGuest),
        1 => (0..8_usize).prop_map(Step::Stop),
        2 => (0..8_usize).prop_map(Step::Start),
        1 => (0..8_usize).prop_map(Step::DeleteVm),
        1 => Just(Step::AddWorker),
        1 => prop_oneof![Just(1), Just(3)].prop_map(Step::Scale),
        1 => Just(Step::RemoveWorker),
        1 => any::<bool>().prop_map(Step::RenamePool),
        1 => select(vec![(1, 0), (0, 1), (2, 2)]).prop_map(|(surge, unavailable)| Step::ReplaceWorkers(surge, unavailable)),
        1 => (3..6_u8).prop_map(Step::Upgrade),
        1 => (0..2_u8).prop_map(Step::Rename),
        1 => (0..4_usize).prop_map(Step::Drain),
        2 => (0..4_usize).prop_map(Step::Uncordon),
        1 => (0..4_usize, any::<bool>()).prop_map(|(host, is_on)| Step::TaintHost(host, is_on)),
        1 => (0..8_usize).prop_map(Step::Rebalance),
        1 => (0..8_usize).prop_map(Step::MoveWorker),
        1 => (0..4_usize, 0..3_u8).prop_map(|(host, policy)| Step::StartMaintenance(host, policy)),
        2 => (0..4_usize).prop_map(Step::EndMaintenance),
        1 => (0..8_usize).prop_map(Step::Freeze),
    ]
}

fn history() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(step(), 0..150)
}

fn size() -> impl Strategy<Value = (i32, i32)> {
    (prop_oneof![Just(1), Just(3)], 0..3_i32)
}

fn sized((control_plane, workers): (i32, i32)) -> ClusterBuilder {
    cluster("prod")
        .control_plane(control_plane)
        .workers("general", workers)
}

pub(crate) fn after(steps: &[Step], mut world: World) -> World {
    for step in steps {
        world.step(*step);
    }
    world
}

fn check_invariants(world: &World) -> Result<(), TestCaseError> {
    prop_assert!(
        world.violations().is_empty(),
        "{:#?}\n{}",
        world.violations(),
        world.log()
    );
    prop_assert_eq!(world.needless_removal(), None, "{}", world.log());
    Ok(())
}

/// An evicted or deleted machine stays ready until it has stopped or migrated, and the first backup and a class's
/// rollout begin only once the guest is ready.
fn settles(world: &mut World, max_ticks: u32) -> bool {
    for _ in 0..max_ticks {
        let is_settled = world.run_until_settled(max_ticks);
        let observed = world.observe();
        if !is_settled {
            return false;
        }
        if observed.vmis.values().all(|vmi| !vmi.meta.deleting)
            && observed.vms.values().all(|vm| !vm.meta.deleting)
            && observed
                .migrations
                .values()
                .all(|migration| migration.progress != Progress::Running)
            && !world.has_backup_in_progress()
            && world.unfinished_work().is_none()
        {
            // The lasting record follows status by one reconcile.
            world.reconcile(ReconcileFault::None);
            return true;
        }
    }
    false
}

/// Clears all faults and checks that the guest becomes ready and idle without violations.
pub(crate) fn ends_ready(mut world: World) -> Result<(), TestCaseError> {
    check_invariants(&world)?;
    world.heal();
    let settled = settles(&mut world, MAX_TICKS);
    check_invariants(&world)?;
    prop_assert!(
        settled,
        "not ready ({:?}): {:#?}\n{:?}\n{}",
        world.unfinished_work(),
        world.status(),
        world.object_names(),
        world.log()
    );
    world.advance(30);
    prop_assert!(
        world.is_idle(),
        "not idle: {:#?}\n{:#?}\n{}",
        world.status(),
        world.dry_run().0.actions,
        world.log()
    );
    Ok(())
}

/// Deletes an unreachable guest. Hosts are revived first, because a dead host cannot stop its VMs.
fn ends_deleted(mut world: World) -> Result<World, TestCaseError> {
    world.heal_hosts();
    world.step(Step::DisconnectGuest);
    world.delete_cluster();
    let gone = world.run_until(MAX_TICKS, |world, _| world.cluster().is_none());
    check_invariants(&world)?;
    prop_assert!(
        gone,
        "not gone: {:#?}\n{}",
        world.object_names(),
        world.log()
    );
    Ok(world)
}

/// Seeds are not persisted: turn a failure into a test in `regressions.rs`.
pub(crate) fn config() -> ProptestConfig {
    let defaults = ProptestConfig::default();
    // Deterministic unless PROPTEST_RNG_SEED is set.
    let rng_seed = match defaults.rng_seed {
        RngSeed::Random => RngSeed::Fixed(1),
        fixed @ RngSeed::Fixed(_) => fixed,
    };
    // Each case is a whole history. An eighth of the default PROPTEST_CASES takes 30 CPU seconds.
    ProptestConfig {
        cases: defaults.cases / 8,
        rng_seed,
        failure_persistence: None,
        // Limit shrinking, because a history that never settles takes seconds to run.
        max_shrink_iters: defaults.max_shrink_iters.min(100),
        ..defaults
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn converges_once_faults_stop(
        seed: u64, size in size(), steps in history(),
    ) {
        let topology = if seed.is_multiple_of(2) { Topology::Dedicated } else { Topology::Converged };
        let guest = sized(size).with(|spec| spec.topology = topology);
        ends_ready(after(&steps, World::new(seed, guest.build())))?;
    }

    #[test]
    fn converges_with_masquerade(
        seed: u64, size in size(), steps in history(),
    ) {
        ends_ready(after(&steps, World::new(seed, sized(size).migratable().build())))?;
    }

    #[test]
    fn unreachable_guest_causes_no_repeated_writes(
        seed: u64, size in size(), cut in 1..3_u8,
    ) {
        let mut world = World::new(seed, sized(size).build());
        prop_assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
        world.step(Step::DisconnectGuest);
        for _ in 0..3 {
            world.step(Step::Advance(cut));
            world.reconcile(ReconcileFault::None);
        }
        for _ in 0..5 {
            world.step(Step::Advance(30));
            prop_assert!(world.is_idle(), "{:#?}\n{}", world.status(), world.log());
        }
        ends_ready(world)?;
    }

    #[test]
    fn deletes_unreachable_guest_completely(
        seed: u64, size in size(), steps in history(),
    ) {
        let world = ends_deleted(after(&steps, World::new(seed, sized(size).build())))?;
        prop_assert_eq!(world.object_names(), Vec::<String>::new());
        prop_assert!(world.retained().is_empty());
    }

    #[test]
    fn deletion_keeps_only_retained_disks(
        seed: u64, size in size(), steps in history(),
    ) {
        let cluster = sized(size).retaining_disks().build();
        let before = after(&steps, World::new(seed, cluster));
        let disks = before.object_names().into_iter().filter(|name| name.starts_with("PersistentVolumeClaim "));
        let disks: Vec<String> = disks.collect();
        let world = ends_deleted(before)?;
        prop_assert_eq!(world.object_names(), Vec::<String>::new());
        for disk in disks {
            let name = disk.trim_start_matches("PersistentVolumeClaim ");
            let labels = world.retained().get(name);
            let retained = labels.and_then(|labels| labels.get(labels::RETAINED));
            // The disks of a machine that was already being removed are not retained.
            prop_assert!(
                retained.is_some_and(|value| value == "true") || world.was_removed(name),
                "{disk} is gone\n{}", world.log()
            );
        }
    }

    #[test]
    fn protected_cluster_survives_deletion(
        seed: u64, size in size(), steps in history(),
    ) {
        let mut world = after(&steps, World::new(seed, sized(size).protected().build()));
        world.reconcile(ReconcileFault::None);
        world.delete_cluster();
        let before = world.object_names();
        for _ in 0..20 {
            world.reconcile(ReconcileFault::None);
        }
        check_invariants(&world)?;
        prop_assert_eq!(world.object_names(), before);
        prop_assert!(world.cluster().is_some());
    }

    #[test]
    fn paused_cluster_gets_no_writes(seed: u64, size in size(), steps in history()) {
        let mut world = after(&steps, World::new(seed, sized(size).build()));
        world.edit(|cluster| cluster.spec.paused = true);
        for step in &steps {
            world.step(*step);
        }
        check_invariants(&world)?;
        world.edit(|cluster| cluster.spec.paused = false);
        ends_ready(world)?;
    }
}

#[test]
fn guest_that_is_deleted_before_it_starts_gets_no_kubeconfig() {
    let steps = [
        Step::Reconcile(ReconcileFault::None),
        Step::Rename(1),
        Step::Reconcile(ReconcileFault::Rejected(1)),
        Step::Advance(1),
        Step::Reconcile(ReconcileFault::None),
    ];
    let mut world = after(&steps, World::new(0, sized((1, 2)).protected().build()));
    world.delete_cluster();
    world.run_until(20, |_, _| false);
    let names = world.object_names();
    assert!(
        names.iter().all(|name| !name.contains("kubeconfig")),
        "{names:?}"
    );
}
