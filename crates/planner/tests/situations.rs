//! Scenario tests of the planner's actions and status, many with readable snapshots.

#[path = "support/picture.rs"]
mod picture;

#[path = "situations/deletion.rs"]
mod deletion;
#[path = "situations/devices.rs"]
mod devices;
#[path = "situations/growth.rs"]
mod growth;
#[path = "situations/images.rs"]
mod images;
#[path = "situations/infrastructure.rs"]
mod infrastructure;
#[path = "situations/limits.rs"]
mod limits;
#[path = "situations/refusals.rs"]
mod refusals;
#[path = "situations/restraint.rs"]
mod restraint;
#[path = "situations/room.rs"]
mod room;
#[path = "situations/settings.rs"]
mod settings;
#[path = "support/spec.rs"]
mod spec;
#[path = "situations/storage.rs"]
mod storage;
#[path = "situations/strangers.rs"]
mod strangers;
#[path = "situations/successors.rs"]
mod successors;
#[path = "situations/trouble.rs"]
mod trouble;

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
macro_rules! assert_picture {
    ($name:literal, $world:expr) => {
        insta::with_settings!({ prepend_module_to_snapshot => false, omit_expression => true,
            snapshot_path => "../snapshots" }, {
            insta::assert_snapshot!($name, crate::picture::picture(&$world));
        });
    };
}
use assert_picture;
