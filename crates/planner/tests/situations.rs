//! Scenario tests of the planner's actions and status, many with readable snapshots.

#[path = "support/snapshot.rs"]
mod snapshot;

#[path = "situations/addon_manifests.rs"]
mod addon_manifests;
#[path = "situations/addons.rs"]
mod addons;
#[path = "situations/addresses.rs"]
mod addresses;
#[path = "situations/attachments.rs"]
mod attachments;
#[path = "situations/autoscaling.rs"]
mod autoscaling;
#[path = "situations/backups.rs"]
mod backups;
#[path = "situations/capacity.rs"]
mod capacity;
#[path = "situations/class_life_cycle.rs"]
mod class_life_cycle;
#[path = "situations/class_rollouts.rs"]
mod class_rollouts;
#[path = "situations/classes.rs"]
mod classes;
#[path = "situations/corrected_spec.rs"]
mod corrected_spec;
#[path = "situations/corrections.rs"]
mod corrections;
#[path = "situations/credentials.rs"]
mod credentials;
#[path = "situations/deletion.rs"]
mod deletion;
#[path = "situations/devices.rs"]
mod devices;
#[path = "situations/drift.rs"]
mod drift;
#[path = "situations/etcd.rs"]
mod etcd;
#[path = "situations/evidence.rs"]
mod evidence;
#[path = "situations/exited_components.rs"]
mod exited_components;
#[path = "situations/external_changes.rs"]
mod external_changes;
#[path = "situations/failover.rs"]
mod failover;
#[path = "situations/failures.rs"]
mod failures;
#[path = "situations/gateway.rs"]
mod gateway;
#[path = "situations/headroom.rs"]
mod headroom;
#[path = "situations/hibernation.rs"]
mod hibernation;
#[path = "situations/images.rs"]
mod images;
#[path = "situations/infrastructure.rs"]
mod infrastructure;
#[path = "situations/isolation.rs"]
mod isolation;
#[path = "situations/latency.rs"]
mod latency;
#[path = "situations/load_balancer_limits.rs"]
mod load_balancer_limits;
#[path = "situations/load_balancers.rs"]
mod load_balancers;
#[path = "situations/migration_policy.rs"]
mod migration_policy;
#[path = "situations/mtu.rs"]
mod mtu;
#[path = "situations/networks.rs"]
mod networks;
#[path = "situations/node_updates.rs"]
mod node_updates;
#[path = "situations/operations.rs"]
mod operations;
#[path = "situations/optional_conditions.rs"]
mod optional_conditions;
#[path = "situations/orphaning.rs"]
mod orphaning;
#[path = "situations/paused_vms.rs"]
mod paused_vms;
#[path = "situations/pool_images.rs"]
mod pool_images;
#[path = "situations/preflight.rs"]
mod preflight;
#[path = "situations/preview.rs"]
mod preview;
#[path = "situations/priority.rs"]
mod priority;
#[path = "situations/provisioning.rs"]
mod provisioning;
#[path = "situations/quota.rs"]
mod quota;
#[path = "situations/rejections.rs"]
mod rejections;
#[path = "situations/removed_pools.rs"]
mod removed_pools;
#[path = "situations/replacement.rs"]
mod replacement;
#[path = "situations/restore.rs"]
mod restore;
#[path = "situations/safeguards.rs"]
mod safeguards;
#[path = "situations/scale_down.rs"]
mod scale_down;
#[path = "situations/settings.rs"]
mod settings;
#[path = "support/spec.rs"]
mod spec;
#[path = "situations/spelling.rs"]
mod spelling;
#[path = "situations/spread.rs"]
mod spread;
#[path = "situations/standbys.rs"]
mod standbys;
#[path = "situations/start_failures.rs"]
mod start_failures;
#[path = "situations/storage.rs"]
mod storage;
#[path = "situations/tenancy.rs"]
mod tenancy;
#[path = "situations/turns.rs"]
mod turns;
#[path = "situations/upgrades.rs"]
mod upgrades;
#[path = "situations/volumes.rs"]
mod volumes;

use guestcluster_api::GuestCluster;
use guestcluster_planner::Action;
use guestcluster_testkit::build::ClusterBuilder;
use guestcluster_testkit::{ReconcileFault, World, cluster};

/// In two-second ticks: longer than any scenario takes.
const MAX_TICKS: u32 = 1000;

/// Returns a cluster with three control-plane machines and one worker.
fn prod() -> ClusterBuilder {
    cluster("prod").control_plane(3).workers("general", 1)
}

fn world(cluster: GuestCluster) -> World {
    World::new(7, cluster)
}

/// Runs until a matching action is planned, without executing it.
fn until_planned(world: &mut World, matches: impl Fn(&Action) -> bool) {
    for _ in 0..MAX_TICKS {
        if world.dry_run().0.actions.iter().any(&matches) {
            return;
        }
        world.reconcile(ReconcileFault::None);
        world.advance(1);
    }
    let reached = world.dry_run().0.actions.iter().any(&matches);
    assert!(reached, "the action was never planned\n{}", world.log());
}

fn until(world: &mut World, done: impl Fn(&World) -> bool) {
    assert!(
        world.run_until(MAX_TICKS, |world, _| done(world)),
        "{}",
        world.log()
    );
}

fn settled(cluster: GuestCluster) -> World {
    let mut world = world(cluster);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    world
}

/// Asserts a snapshot of the current plan and status.
macro_rules! assert_plan {
    ($name:literal, $world:expr) => {
        insta::with_settings!({ prepend_module_to_snapshot => false, omit_expression => true,
            snapshot_path => "../snapshots" }, {
            insta::assert_snapshot!($name, crate::snapshot::render(&$world));
        });
    };
}
use assert_plan;
