//! A lasting record whose annotations were damaged or removed.

#![cfg(test)]

use std::sync::LazyLock;

use guestcluster_api::labels::{HISTORY_UID, IMMUTABLE_SPEC, RECORD, RESTORE_STATUS, REVOCATIONS};
use guestcluster_api::restore::RestorePhase;
use guestcluster_planner::lifecycle::record::holders;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::World;
use rstest::rstest;
use serde_json::Value;

use super::spec::condition;
use super::{settled, until};

const DAMAGE: Option<&str> = Some("{\"ser");

/// Returns a guest whose record has all annotations.
fn guest() -> World {
    static GUEST: LazyLock<World> = LazyLock::new(build);
    GUEST.clone()
}

fn build() -> World {
    let guest = cluster("g").control_plane(1).workers("w", 1);
    let mut world = settled(guest.with(|spec| spec.security.hardened = true).build());
    world.take_backup();
    world.request_restore(None);
    until(&mut world, |w| {
        w.restore_phase() == Some(RestorePhase::Completed)
    });
    world.edit(|cluster| {
        cluster.spec.credentials.kubeconfig_generation = 1;
        cluster.spec.workers[0].replicas = 0;
    });
    set(&mut world, &[0, 1], HISTORY_UID, Some("earlier-1"));
    settle(&mut world);
    world
}

fn set(world: &mut World, copies: &[usize], annotation: &str, value: Option<&str>) {
    for copy in copies {
        let secret = world.secret_mut(&holders("g")[*copy]).unwrap();
        let value = value.map(str::to_owned);
        match annotation {
            HISTORY_UID => secret.history_uid = value,
            IMMUTABLE_SPEC => secret.immutable_spec = value,
            RECORD => secret.record = value,
            REVOCATIONS => secret.revocations = value,
            _ => (secret.restore, secret.has_damaged_restore) = (None, value.is_some()),
        }
    }
}

/// Returns what both copies and the status say.
fn facts(world: &World) -> [String; 2] {
    let (observed, status) = (world.observe(), world.status());
    holders("g").map(|name| {
        let copy = &observed.secrets[&name];
        let record = copy
            .record
            .as_ref()
            .and_then(|text| text.parse::<Value>().ok());
        let rest = record.map(|record| record["lastOrdinals"]["w"].clone());
        let stored = (
            &copy.restore,
            &copy.revocations,
            &copy.history_uid,
            &copy.immutable_spec,
            rest,
        );
        format!(
            "{stored:?} {:?} {:?}",
            status.history_uid,
            world.restore_phase()
        )
    })
}

#[rstest]
fn is_repaired_or_reported(
    #[values(HISTORY_UID, IMMUTABLE_SPEC, RECORD, RESTORE_STATUS, REVOCATIONS)] annotation: &str,
) {
    let intact = guest();
    let after = |copies: &[usize], value, keeps_status: bool| {
        let mut world = intact.clone();
        set(&mut world, copies, annotation, value);
        if !keeps_status {
            world.orphan_and_take_back();
        }
        world.run_until(10, |_, _| false);
        world
    };
    for value in [DAMAGE, Some(""), None] {
        for (copies, keeps_status) in [(&[0][..], false), (&[1], false), (&[0, 1], true)] {
            let world = after(copies, value, keeps_status);
            assert_eq!(facts(&world), facts(&intact), "{value:?} in {copies:?}");
            assert!(world.is_ready() && world.is_idle(), "{}", world.log());
        }
    }

    let mut world = after(&[0, 1], DAMAGE, false);
    let stalled = condition(&world.status(), "Stalled");
    assert!(
        stalled.starts_with("True RecordDamaged") && stalled.contains(annotation),
        "{stalled}"
    );
    assert_eq!(world.running(), intact.running());
    set(&mut world, &[0, 1], annotation, None);
    until(&mut world, World::is_ready);
}

#[test]
fn second_copy_guards_the_immutable_fields() {
    let mut world = guest();
    set(&mut world, &[0], IMMUTABLE_SPEC, DAMAGE);
    world.edit(|cluster| {
        cluster.spec.security.hardened = false;
        cluster.spec.control_plane.encryption_at_rest = Some(false);
    });
    world.orphan_and_take_back();
    let stalled = condition(&world.status(), "Stalled");
    assert!(stalled.contains("encryptionAtRest: true"), "{stalled}");
}

#[test]
fn status_decides_between_two_readable_histories() {
    let mut world = guest();
    let before = facts(&world);
    set(&mut world, &[0], HISTORY_UID, Some("earl-1"));
    settle(&mut world);
    assert_eq!(facts(&world), before);
}

#[test]
fn damage_without_a_fact_causes_no_endless_writes() {
    let mut world = settled(cluster("g").control_plane(1).build());
    set(&mut world, &[0], REVOCATIONS, DAMAGE);
    world.run_until(5, |_, _| false);
    assert_eq!(world.dry_run().0.actions, []);
}
