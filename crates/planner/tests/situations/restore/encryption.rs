//! Recreating a guest whose class has turned on encryption at rest since the backup.

#![cfg(test)]

use guestcluster_api::restore::RestorePhase::Completed;
use guestcluster_api::spec::{Rotation, RotationStep};
use guestcluster_planner::lifecycle::record;
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::World;
use rstest::rstest;
use serde_json::json;

use super::{assert_reports, edit_request, reach};
use crate::situations::classes::Site;
use crate::situations::settled;

fn recreated(was_hardened: bool, step: Option<RotationStep>) -> World {
    let effective = |hardened| {
        let class = json!({ "template": { "security": { "hardened": hardened }, "controlPlane": { "encryptionAtRest": false } } });
        Site::new(&class).create_equal("g")
    };
    let mut old = settled(effective(was_hardened));
    old.edit(|guest| guest.spec.credentials.rotation = step.map(|step| Rotation::new(2, step)));
    settle(&mut old);
    old.take_backup();

    let mut world = old.rebuilt_from_backup().unwrap();
    world.delete_secret("g-encryption");
    world.secret_mut("g-ca").unwrap().record =
        Some(record::for_recreation(&old.in_force().unwrap(), false));
    world.edit(|guest| guest.spec.security = effective(true).spec.security);
    world.orphan_and_take_back();
    world.request_restore(None);
    edit_request(&mut world, |request| request.last_ordinal = 9);
    world
}

#[rstest]
fn hardened_class_gets_a_key_and_encrypts_the_restored_secrets(
    #[values(None, Some(RotationStep::Trust), Some(RotationStep::Drop))] step: Option<RotationStep>,
) {
    let mut world = recreated(false, step);
    reach(&mut world, Completed);
    world.edit(|guest| {
        guest.spec.credentials.rotation = step.map(|_| Rotation::new(2, RotationStep::Drop));
    });
    settle(&mut world);
    assert!(
        world.is_ready() && world.violations().is_empty(),
        "{}",
        world.log()
    );
    assert!(
        world.log().contains("depend on the old keys"),
        "{}",
        world.log()
    );
    let record = world.secret_mut("g-ca").unwrap().record.clone().unwrap();
    assert!(!record.contains("unencrypted"), "{record}");
}

#[test]
fn key_of_an_encrypted_backup_is_never_replaced() {
    assert_reports(&mut recreated(true, None), "Secret g-encryption is missing");
}
