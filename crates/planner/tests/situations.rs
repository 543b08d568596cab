//! Scenario tests of the planner's actions and status, many with readable snapshots.

mod snapshot;

mod access;
mod addon_manifests;
mod addons;
mod addresses;
mod attachments;
mod autoscaling;
mod availability;
mod backups;
mod baking;
mod capacity;
mod class_life_cycle;
mod class_rollouts;
mod classes;
mod corrected_spec;
mod corrections;
mod credentials;
mod damaged_record;
mod decisions;
mod default_images;
mod defaults;
mod deletion;
mod devices;
mod drift;
mod etcd;
mod evidence;
mod exited_components;
mod expiry;
mod external_changes;
mod failover;
mod failures;
mod fixed_addresses;
mod flags;
mod gateway;
mod headroom;
mod hibernation;
mod host_loss;
mod images;
mod infrastructure;
mod isolation;
mod latency;
mod lived_in;
mod load_balancer_limits;
mod load_balancers;
mod local_volumes;
mod migration_policy;
mod mtu;
mod networks;
mod node_health;
mod node_updates;
mod operations;
mod optional_conditions;
mod orphaning;
mod paused_vms;
mod pool_images;
mod preflight;
mod preview;
mod priority;
mod provisioning;
mod quota;
mod refused_pods;
mod rejections;
mod removed_pools;
mod replacement;
mod requests;
mod restore;
mod restore_admission;
mod rollback;
mod root_disks;
mod safeguards;
mod scale_down;
mod security;
mod settings;
mod sites;
mod spec;
mod spelling;
mod spread;
mod standbys;
mod start_failures;
mod steps;
mod storage;
mod tenancy;
mod turns;
mod upgrades;
mod upkeep;
mod velero;
mod volumes;
mod waiting_edits;
mod windows;

use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::model::action::Action;
use guestcluster_simulator::build::{ClusterBuilder, cluster};
use guestcluster_simulator::world::{ReconcileFault, World};

/// In two-second ticks: longer than any scenario takes.
const MAX_TICKS: u32 = 1000;

/// The writes that follow each new revision.
const RECORD: [&str; 2] = ["Annotate Secret prod-ca", "Annotate Secret prod-kubeconfig"];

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
            insta::assert_snapshot!($name, crate::situations::snapshot::render(&$world));
        });
    };
}
use assert_plan;
