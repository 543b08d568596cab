//! The guest's cluster-scoped MigrationPolicy.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::{prod, settled, until, until_planned, world};
use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_simulator::world::{Fault, ReconcileFault, World};

const POLICY: &str = "tenant-a.prod";

fn policies(world: &World) -> Vec<String> {
    let observed = world.observe().migration_policies;
    observed
        .into_iter()
        .flatten()
        .map(|(name, _)| name)
        .collect()
}

fn is_applied(action: &Action) -> bool {
    matches!(action, Action::Apply(object) if object.kind == Kind::MigrationPolicy)
}

fn is_deleted(action: &Action) -> bool {
    matches!(action, Action::Delete { object, .. } if object.kind == Kind::MigrationPolicy)
}

fn migratable_message(world: &World) -> String {
    let conditions = world.dry_run().1.conditions;
    let mut reported = conditions
        .into_iter()
        .filter(|c| c.type_ == "LiveMigratable");
    reported.next().unwrap().message
}

#[test]
fn creates_policy_only_if_migratable() {
    assert_eq!(policies(&settled(prod().build())), Vec::<String>::new());
    assert_eq!(policies(&settled(prod().migratable().build())), [POLICY]);
}

#[test]
fn policy_follows_spec() {
    let mut world = settled(prod().migratable().build());
    world.edit(|cluster| {
        let migration = &mut cluster.spec.maintenance.migration;
        migration.bandwidth_per_migration = Some("256Mi".to_owned());
    });
    let (plan, _) = world.dry_run();
    let [Action::Apply(policy)] = &plan.actions[..] else {
        panic!("{:?}", plan.actions);
    };
    assert_eq!(policy.body["spec"]["bandwidthPerMigration"], "256Mi");
    world.reconcile(ReconcileFault::None);
    assert!(!world.dry_run().0.actions.iter().any(is_applied));
    world.edit(|cluster| {
        let spec = &mut cluster.spec;
        spec.control_plane.machine.root_disk.access_mode = None;
        spec.workers[0].machine.root_disk.access_mode = None;
    });
    assert!(!world.dry_run().0.actions.iter().any(is_deleted));
    until_planned(&mut world, is_deleted);
}

#[test]
fn tolerates_missing_migration_policy_crd() {
    let mut world = world(prod().migratable().build());
    world.set(Fault::NoMigrationPolicies, true);
    assert!(world.run_until_settled(super::MAX_TICKS), "{}", world.log());
    assert!(!migratable_message(&world).contains("has no effect"));
    world.edit(|cluster| {
        let migration = &mut cluster.spec.maintenance.migration;
        migration.bandwidth_per_migration = Some("256Mi".to_owned());
    });
    assert_eq!(world.dry_run().0.actions, []);
    assert!(migratable_message(&world).contains("has no effect"));
}

#[test]
fn reports_foreign_policy_without_changing_it() {
    let mut world = world(prod().migratable().build());
    world.take_name(POLICY, "nobody");
    until(&mut world, |world| world.running().len() == 4);
    assert_eq!(policies(&world), Vec::<String>::new());
    let (plan, _) = world.dry_run();
    let mut blockers = plan.blockers.iter();
    assert!(blockers.any(|blocker| blocker.needs_intervention && blocker.message.contains(POLICY)));
}

#[test]
fn deletes_policy_with_guest() {
    let mut world = settled(prod().migratable().build());
    world.delete_cluster();
    until_planned(&mut world, is_deleted);
    until_planned(&mut world, |action| {
        matches!(action, Action::RemoveFinalizer)
    });
    assert_eq!(world.object_names(), Vec::<String>::new());
}
