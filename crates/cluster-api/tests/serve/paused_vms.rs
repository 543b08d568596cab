//! A paused VM is reported, and exempt from remediation until its Node has had time to recover.

use guestcluster_cluster_api::capi::SKIP_REMEDIATION;
use guestcluster_cluster_api::serve::observed::Schema;
use kube::ResourceExt;
use serde_json::json;

use super::world::{World, read};

const WORKER: &str = "c-w-1";

fn paused(reason: &str) -> World {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let condition = json!({ "type": "Paused", "status": "True", "reason": reason });
    world.vmi_status(WORKER).conditions.push(read(condition));
    world.set_node_ready(WORKER, false);
    world
}

/// Reconciles until nothing changes, and returns the Machine's annotation.
fn annotation(world: &mut World) -> Option<String> {
    assert!((0..4).any(|_| world.step().is_empty()));
    let owner = world.machine(WORKER).owner.as_ref().unwrap();
    owner.annotations().get(SKIP_REMEDIATION).cloned()
}

#[test]
fn the_exemption_ends_when_the_node_is_ready_or_after_five_minutes() {
    for (pause, reason, recovers) in [
        ("PausedIOError", "StorageError", true),
        ("PausedByUser", "VMPaused", false),
    ] {
        let mut world = paused(pause);
        assert!(annotation(&mut world).is_some());
        assert_eq!(world.reason(WORKER, "VMProvisioned"), reason);
        assert!(!world.status(WORKER).ready);
        world.advance(3600);
        world.vmi_status(WORKER).conditions.pop();
        assert!(annotation(&mut world).is_some());
        world.advance(299);
        assert!(annotation(&mut world).is_some());
        world.set_node_ready(WORKER, recovers);
        world.advance(i64::from(!recovers));
        assert_eq!(annotation(&mut world), None);
    }
}

#[test]
fn a_users_own_annotation_is_kept() {
    let mut world = paused("PausedIOError");
    let owner = world.machine(WORKER).owner.as_mut().unwrap();
    owner
        .annotations_mut()
        .insert(SKIP_REMEDIATION.to_owned(), String::new());
    assert_eq!(annotation(&mut world).unwrap(), "");
    world.vmi_status(WORKER).conditions.pop();
    world.set_node_ready(WORKER, true);
    assert_eq!(annotation(&mut world).unwrap(), "");
}

#[test]
fn the_pause_that_ends_a_migration_is_ignored() {
    assert_eq!(annotation(&mut paused("PausedByMigrationMonitor")), None);
}
