//! Evictions in which the VMI deletion is rejected.

use guestcluster_cluster_api::serve;
use guestcluster_cluster_api::serve::observed::{Refusal, Schema};
use guestcluster_planner::fleet::maintenance::EvictionStatus;

use super::kinds;
use super::world::World;

/// Builds a cluster with two evicted workers, the first already drained.
fn world() -> World {
    let mut world = World::settled(Schema::V1Beta1, 1, 2);
    world.evict("c-w-1");
    world.evict("c-w-2");
    world.step();
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
    world.pods("c-w-1", Vec::new());
    world
}

fn reject_deletion(world: &mut World, name: &str, is_due: bool) {
    let message = "protected".to_owned();
    let machine = world.observed.machines.get_mut(name).unwrap();
    machine.refused = Some(Refusal {
        why: message,
        is_due,
    });
}

#[test]
fn reports_and_retries_rejected_deletion() {
    let mut world = world();
    reject_deletion(&mut world, "c-w-1", false);
    assert_eq!(world.step(), []);
    let reported = serve::eviction_status(&world.status("c-w-1"));
    assert!(
        matches!(&reported, EvictionStatus::Blocked(message) if message.contains("protected")),
        "{reported:?}"
    );
    reject_deletion(&mut world, "c-w-1", true);
    assert_eq!(kinds(&world.step()), ["DeleteInstance"]);
}

#[test]
fn rejected_deletion_blocks_queue() {
    let mut world = world();
    reject_deletion(&mut world, "c-w-1", false);
    for _ in 0..3 {
        assert_eq!(world.step(), []);
    }
    let message = world.message("c-w-2", "HostLeft");
    assert_eq!(
        message, "waiting for c-w-1 to be evicted first",
        "names the blocked machine"
    );
}

#[test]
fn queued_machine_hides_old_rejection() {
    let mut world = world();
    reject_deletion(&mut world, "c-w-2", true);
    world.step();
    let reported = serve::eviction_status(&world.status("c-w-2"));
    assert!(
        matches!(reported, EvictionStatus::Queued(_)),
        "{reported:?}"
    );
}
