//! Live migration during host maintenance.

mod bridged;

use std::collections::BTreeSet;

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_planner::model::action::{Action, Kind, Plan};
use guestcluster_planner::model::observed::{Observed, Probe, Progress};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{Fault, ReconcileFault, Step, World};

const MAX_TICKS: u32 = 1500;
const MACHINE: &str = "prod-cp-1";

fn settled(control_plane: i32, workers: i32) -> World {
    let cluster = cluster("prod").control_plane(control_plane);
    let cluster = cluster.workers("general", workers).migratable();
    let mut world = World::new(5, cluster.build());
    settle(&mut world);
    world
}

fn settle(world: &mut World) {
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert!(world.violations().is_empty(), "{:#?}", world.violations());
}

fn host_of(world: &World, machine: &str) -> Option<String> {
    world.observe().vmis.get(machine)?.host.clone()
}

fn vmi_uid(world: &World, machine: &str) -> String {
    let observed = world.observe();
    observed.vmis[machine].meta.uid.clone()
}

fn is_migrating(world: &World) -> bool {
    let observed = world.observe();
    let mut migrations = observed.migrations.values();
    migrations.any(|migration| migration.progress == Progress::Running)
}

/// Drains the host of [`MACHINE`] until `done`, and returns the actions taken.
fn drain(world: &mut World, done: impl Fn(&World) -> bool) -> Vec<Action> {
    let host = host_of(world, MACHINE).unwrap_or_default();
    world.start_maintenance(&host, CapacityPolicy::Enforce);
    run(world, done)
}

fn run(world: &mut World, done: impl Fn(&World) -> bool) -> Vec<Action> {
    let (mut actions, mut is_done) = (Vec::new(), false);
    for _ in 0..MAX_TICKS {
        world.advance(1);
        let Plan { actions: now, .. } = world.reconcile(ReconcileFault::None);
        actions.extend(now);
        is_done = done(world);
        if is_done {
            break;
        }
    }
    assert!(is_done, "{}", world.log());
    assert!(world.violations().is_empty(), "{:#?}", world.violations());
    actions
}

fn is_stop(action: &Action) -> bool {
    matches!(action, Action::Delete { object, .. } if object.kind == Kind::Vmi)
}

#[test]
fn live_migrates_without_draining_node() {
    for seed in 0..20 {
        let cluster = cluster("prod").control_plane(3).workers("general", 0);
        let mut world = World::new(seed, cluster.migratable().build());
        settle(&mut world);
        let (host, vmi) = (host_of(&world, MACHINE), vmi_uid(&world, MACHINE));
        let actions = drain(&mut world, |world| host_of(world, MACHINE) != host);
        let failed =
            |m: &guestcluster_planner::model::observed::Migration| m.progress == Progress::Failed;
        if world.observe().migrations.values().any(failed) {
            continue;
        }
        assert_eq!(vmi_uid(&world, MACHINE), vmi, "{}", world.log());
        let drains = |action: &Action| matches!(action, Action::SetDrain { .. });
        assert!(!actions.iter().any(drains), "{actions:#?}");
        settle(&mut world);
        let pod = world.observe().vmis[MACHINE].launcher.clone();
        assert!(pod.is_some_and(|pod| pod.serving));
        return;
    }
    panic!("each migration failed");
}

#[test]
fn only_a_live_migration_starts_without_the_guest_api() {
    for (is_migratable, control_plane, starts) in
        [(true, 1, true), (false, 1, false), (true, 3, false)]
    {
        let cluster = cluster("prod")
            .control_plane(control_plane)
            .workers("general", 0);
        let cluster = if is_migratable {
            cluster.migratable()
        } else {
            cluster
        };
        let mut world = World::new(5, cluster.build());
        settle(&mut world);
        // etcd is unreachable too, so three members cannot show that their quorum holds.
        world.set(Fault::GuestUnreachable, true);
        let host = host_of(&world, MACHINE).unwrap_or_default();
        world.start_maintenance(&host, CapacityPolicy::Enforce);
        let mut actions = Vec::new();
        for _ in 0..10 {
            world.advance(1);
            actions.extend(world.reconcile(ReconcileFault::None).actions);
        }
        let migrates = |action: &Action| matches!(action, Action::Create(object) if object.kind == Kind::Migration);
        assert_eq!(actions.iter().any(migrates), starts, "{}", world.log());
        assert!(!actions.iter().any(is_stop), "{}", world.log());
        assert!(world.violations().is_empty(), "{:#?}", world.violations());
    }
}

#[test]
fn failed_migration_falls_back_to_restart() {
    let mut world = settled(3, 1);
    world.set(Fault::MigrationsFail, true);
    let host = host_of(&world, MACHINE);
    let actions = drain(&mut world, |world| {
        let current = host_of(world, MACHINE);
        current.is_some() && current != host
    });
    assert!(actions.iter().any(is_stop), "{}", world.log());
    settle(&mut world);
}

#[test]
fn stuck_migration_falls_back_to_restart() {
    let mut world = settled(3, 1);
    world.set(Fault::MigrationsHang, true);
    let vmi = vmi_uid(&world, MACHINE);
    drain(&mut world, is_migrating);
    for _ in 0..9 {
        world.advance(60);
        world.reconcile(ReconcileFault::None);
        assert!(is_migrating(&world), "{}", world.log());
    }
    world.advance(120);
    let actions = run(&mut world, |world| !is_migrating(world));
    let ruled_out = |action: &Action| matches!(action, Action::RuleOutMigration { .. });
    assert!(actions.iter().any(ruled_out), "{actions:#?}");
    run(&mut world, |world| {
        let observed = world.observe();
        let now = observed.vmis.get(MACHINE);
        now.is_some_and(|now| now.meta.uid != vmi && now.host.is_some())
    });
    settle(&mut world);
}

#[test]
fn cancelled_maintenance_aborts_migration() {
    let mut world = settled(3, 0);
    world.set(Fault::MigrationsHang, true);
    let (host, vmi) = (host_of(&world, MACHINE).unwrap(), vmi_uid(&world, MACHINE));
    drain(&mut world, is_migrating);
    world.end_maintenance(&host);
    run(&mut world, |world| !is_migrating(world));
    settle(&mut world);
    assert_eq!(vmi_uid(&world, MACHINE), vmi);
    assert_eq!(host_of(&world, MACHINE), Some(host));
}

/// Copying 8Gi at 4Mi/s takes more than half an hour.
#[test]
fn low_bandwidth_skips_migration_and_is_reported() {
    let mut world = settled(3, 1);
    world.edit(|cluster| {
        let migration = &mut cluster.spec.maintenance.migration;
        migration.bandwidth_per_migration = Some("4Mi".to_owned());
    });
    settle(&mut world);
    let conditions = world.status().conditions.into_iter();
    let mut condition = conditions.filter(|c| c.type_ == "LiveMigratable");
    let condition = condition.next().unwrap();
    assert_eq!(
        (&*condition.status, &*condition.reason),
        ("False", "NotMigratable")
    );
    assert!(
        condition.message.contains("bandwidthPerMigration"),
        "{}",
        condition.message
    );
    let vmi = vmi_uid(&world, MACHINE);
    let actions = drain(&mut world, |world| {
        let observed = world.observe();
        let now = observed.vmis.get(MACHINE);
        now.is_some_and(|now| now.meta.uid != vmi)
    });
    assert!(actions.iter().any(is_stop), "{}", world.log());
    assert!(world.observe().migrations.is_empty());
}

#[test]
fn skips_migration_without_target_host() {
    let mut world = settled(3, 0);
    let observed = world.observe();
    let is_free = |host: &&guestcluster_capacity::Host| {
        let mut all = observed.vmis.values();
        all.all(|vmi| vmi.host.as_ref() != Some(&host.name))
    };
    let free = observed.infra.hosts.iter().position(|host| is_free(&host));
    world.step(Step::KillHost(free.unwrap()));
    let host = host_of(&world, MACHINE).unwrap();
    world.start_maintenance(&host, CapacityPolicy::Warn);
    let actions = run(&mut world, |world| host_of(world, MACHINE).is_none());
    assert!(actions.iter().any(is_stop), "{}", world.log());
    assert!(world.observe().migrations.is_empty());
}

/// Another controller or a user started the migration.
#[test]
fn waits_for_external_migration() {
    let world = settled(3, 0);
    let mut observed = world.observe();
    let source = host_of(&world, MACHINE).unwrap();
    observed.infra.draining_hosts = [(source.clone(), CapacityPolicy::Enforce)].into();
    let hosts = observed.infra.hosts.iter().map(|host| host.name.clone());
    let mut hosts = hosts.filter(|host| *host != source);
    let allocation = observed.infra.allocations.iter();
    let allocation = allocation
        .filter(|allocation| allocation.machine == MACHINE)
        .cloned();
    for mut allocation in allocation.collect::<Vec<_>>() {
        allocation.host = hosts.next_back().unwrap();
        observed.infra.allocations.push(allocation);
    }
    let (plan, _) = world.dry_run_with(&observed);
    assert!(plan.actions.is_empty(), "{:#?}", plan.actions);
    let waits = |blocker: &guestcluster_planner::model::action::Blocker| {
        blocker.message.contains("that the operator did not start")
    };
    assert!(plan.blockers.iter().any(waits), "{:#?}", plan.blockers);
}

#[test]
fn fixes_colocation_after_migration() {
    let mut world = settled(3, 0);
    let drained = host_of(&world, MACHINE);
    drain(&mut world, |world| host_of(world, MACHINE) != drained);
    let wrong = host_of(&world, "prod-cp-2").unwrap();
    world.bind(MACHINE, &wrong);
    let are_apart = |world: &World| {
        let observed = world.observe();
        let hosts: BTreeSet<_> = observed
            .vmis
            .values()
            .filter_map(|i| i.host.clone())
            .collect();
        hosts.len() == 3 && !hosts.iter().any(|host| Some(host) == drained.as_ref())
    };
    assert!(!are_apart(&world));
    run(&mut world, are_apart);
    settle(&mut world);
    assert!(are_apart(&world), "{}", world.log());
}

/// The migration was created, and left the queue, so many minutes ago.
#[rstest::rstest]
#[case::queued(119, None, false, "queue")]
#[case::queued_too_long(121, None, false, "RuleOutMigration")]
#[case::started_late(100, Some(19), false, "to finish")]
#[case::too_slow(100, Some(21), false, "RuleOutMigration")]
#[case::forced_in_the_queue(5, None, true, "forced host drain")]
#[case::forced_under_way(5, Some(1), true, "to finish")]
fn the_queue_has_a_limit_of_its_own(
    #[case] created: i64,
    #[case] started: Option<i64>,
    #[case] is_forced: bool,
    #[case] expected: &str,
) {
    let mut world = settled(3, 0);
    world.set(Fault::MigrationsHang, true);
    drain(&mut world, is_migrating);
    let mut observed = world.observe();
    let ago = |minutes| world.now() - k8s_openapi::jiff::SignedDuration::from_mins(minutes);
    for migration in observed.migrations.values_mut() {
        (migration.meta.created, migration.started) = (Some(ago(created)), started.map(ago));
        migration.is_queued = started.is_none();
    }
    observed
        .infra
        .forced
        .extend(host_of(&world, MACHINE).filter(|_| is_forced));
    let plan = world.dry_run_with(&observed).0;
    assert!(format!("{plan:?}").contains(expected), "{plan:#?}");
    assert_eq!(
        plan.actions.iter().any(Action::disruptive),
        is_forced && started.is_none()
    );
}

/// Returns what is deleted, if `change` happens while [`MACHINE`] is in KubeVirt's queue. It gets
/// the host of the worker and of another member.
fn deletions_while_queued(change: impl FnOnce(&mut Observed, String)) -> Vec<(Kind, String)> {
    let mut world = settled(3, 1);
    let other_host = host_of(&world, "prod-cp-2").unwrap_or_default();
    world.bind("prod-general-1", &other_host);
    world.set(Fault::MigrationsHang, true);
    drain(&mut world, is_migrating);
    let mut observed = world.observe();
    for migration in observed.migrations.values_mut() {
        migration.is_queued = true;
    }
    change(&mut observed, other_host);
    let deletion = |action| match action {
        Action::Delete { object, .. } => Some((object.kind, object.name)),
        _ => None,
    };
    world
        .dry_run_with(&observed)
        .0
        .actions
        .into_iter()
        .filter_map(deletion)
        .collect()
}

#[test]
fn a_queued_member_does_not_migrate_once_quorum_needs_it() {
    assert_eq!(deletions_while_queued(|_, _| {}), []);
    let deleted = deletions_while_queued(|observed, _| {
        let Probe::Known(etcd) = &mut observed.etcd else {
            panic!("no etcd")
        };
        etcd.members
            .iter_mut()
            .find(|member| member.name != MACHINE)
            .unwrap()
            .healthy = false;
    });
    assert!(matches!(deleted[..], [(Kind::Migration, _)]), "{deleted:?}");
}

#[test]
fn a_forced_worker_does_not_wait_for_the_queue() {
    let deleted = deletions_while_queued(|observed, host| {
        observed
            .infra
            .draining_hosts
            .insert(host.clone(), CapacityPolicy::Ignore);
        observed.infra.forced.insert(host);
    });
    assert!(
        matches!(&deleted[..], [(Kind::Vmi, name)] if name.contains("general")),
        "{deleted:?}"
    );
}

#[test]
fn a_queued_machine_that_fits_nowhere_is_not_forced_out() {
    let mut world = settled(1, 0);
    world.set(Fault::MigrationsHang, true);
    drain(&mut world, is_migrating);
    let mut observed = world.observe();
    for migration in observed.migrations.values_mut() {
        migration.is_queued = true;
    }
    observed.infra.forced.extend(host_of(&world, MACHINE));
    for host in &mut observed.infra.hosts {
        host.unschedulable = true;
    }
    let plan = world.dry_run_with(&observed).0;
    assert!(
        !plan.actions.iter().any(is_stop) && format!("{plan:?}").contains("fits on no other host"),
        "{plan:#?}"
    );
}
