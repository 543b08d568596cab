//! Rolling the operator and its CRDs back, and forward again.

#![cfg(test)]

use guestcluster_api::labels;
use guestcluster_simulator::pairs::{self, Operation, settle};
use guestcluster_simulator::world::{Step, World};
use rstest::rstest;
use serde_json::{Value, from_value, json};

use super::classes::{Site, assert_contains, class};
use super::{prod, settled};

/// Changes the stored object and keeps its generation, as pruning or an annotation does.
pub(super) fn alter(world: &mut World, patch: &Value) {
    world.edit(|guest| {
        let mut stored = json!(guest);
        json_patch::merge(&mut stored, patch);
        *guest = from_value(stored).unwrap();
        *guest.metadata.generation.as_mut().unwrap() -= 1;
    });
}

/// Leaves the status of a later operator, whose guest has a field from its class.
fn use_future_field(world: &mut World) {
    let own = json!({ "generation": 1, "effective": ["spec.workers[general].future"] });
    alter(world, &json!({ "status": { "newerSettings": own } }));
}

/// Settles, and returns what `Accepted` says of missing settings.
fn complaint(world: &mut World) -> String {
    settle(world);
    assert_eq!(world.violations(), [""; 0]);
    let mut conditions = world.status().conditions.into_iter();
    let found = conditions.find(|c| c.type_ == "Accepted" && c.reason == "SettingsMissing");
    found.map_or_default(|c| c.message)
}

fn consent(world: &mut World) {
    let message = complaint(world);
    let annotations = json!({ labels::DROP_SETTINGS: message.rsplit('=').next() });
    alter(
        world,
        &json!({ "metadata": { "annotations": annotations } }),
    );
}

#[test]
fn an_unknown_setting_holds_the_machines_until_it_is_dropped() {
    let guest = prod()
        .control_plane(1)
        .with(|spec| spec.node.ntp_servers = vec!["ntp.example.com".to_owned()]);
    let mut world = settled(guest.build()).single_step();
    let machines = world.running();
    use_future_field(&mut world);
    // Like this field, the unknown one was part of the template hash.
    alter(&mut world, &json!({ "spec": { "node": null } }));
    assert_contains(
        &complaint(&mut world),
        "too old for spec.workers[general].future",
    );
    assert_eq!(world.running(), machines);
    assert!(world.is_idle());

    consent(&mut world);
    assert_eq!(complaint(&mut world), "");
    assert!(world.is_ready());
    assert_ne!(world.running(), machines);

    world.step(Step::AddWorker);
    use_future_field(&mut world);
    assert_contains(&complaint(&mut world), "too old");
}

#[test]
fn no_operation_changes_the_machines_of_a_held_guest() {
    let mut held = pairs::guest(1, false);
    use_future_field(&mut held);
    settle(&mut held);
    let machines = |world: &World| {
        let observed = world.observe();
        let names = observed.vms.into_keys().chain(observed.disks.into_keys());
        (names.collect::<Vec<_>>(), world.running())
    };
    for operation in Operation::ALL {
        let mut world = held.clone();
        for steps in [operation.start(), operation.undo()] {
            for step in steps {
                world.step(*step);
            }
            settle(&mut world);
            assert_eq!(machines(&world), machines(&held), "{operation:?}");
        }
        assert_ne!(complaint(&mut world), "", "{operation:?}");
        assert!(world.accepts_only_current_kubeconfig(), "{operation:?}");
    }
}

fn set_time_zone(world: &mut World, zone: Option<&str>) {
    world.edit(|guest| guest.spec.maintenance.time_zone = zone.map(str::to_owned));
}

fn with_time_zone() -> World {
    let mut world = settled(prod().control_plane(1).build()).single_step();
    set_time_zone(&mut world, Some("Europe/Berlin"));
    assert_eq!(complaint(&mut world), "");
    world
}

#[rstest]
fn a_user_may_remove_a_newer_setting(#[values(false, true)] paused: bool) {
    let mut world = with_time_zone();
    world.step(Step::Pause(paused));
    set_time_zone(&mut world, None);
    assert_eq!(complaint(&mut world), "");
    world.step(Step::Pause(false));
    world.step(Step::LoseStatus);
    assert_eq!(complaint(&mut world), "");
    assert!(world.is_ready());
}

#[test]
fn a_take_back_may_omit_a_newer_setting() {
    let mut world = with_time_zone();
    world.orphan_and_take_back();
    // The new GuestCluster never had the field, so no edit raises its generation.
    alter(
        &mut world,
        &json!({ "spec": { "maintenance": { "timeZone": null } } }),
    );
    assert_eq!(complaint(&mut world), "");
    assert!(world.is_ready());
}

/// A release without the check prunes status too, and users may edit the guest under it.
#[rstest]
fn a_pruned_setting_holds_the_machines_until_it_is_back(#[values(false, true)] had_check: bool) {
    let mut world = with_time_zone();
    let machines = world.running();
    alter(
        &mut world,
        &json!({ "spec": { "maintenance": { "timeZone": null } } }),
    );
    if had_check {
        settle(&mut world);
    } else {
        alter(&mut world, &json!({ "status": { "newerSettings": null } }));
    }
    for step in [Step::Upgrade(4), Step::Orphan] {
        world.step(step);
        assert_contains(&complaint(&mut world), "pruned spec.maintenance.timeZone:");
        assert_eq!(world.running(), machines);
    }
    // The pruned spec must not become what a take-back has to match.
    assert_eq!(world.observe().secrets["prod-ca"].immutable_spec, None);
    set_time_zone(&mut world, Some("Europe/Berlin"));
    assert_eq!(complaint(&mut world), "");
    assert_eq!(world.status().version.unwrap(), "v1.36.4");
}

#[test]
fn the_revision_after_a_rollback_must_have_what_was_pruned_from_the_class() {
    let revision = |name: &str, zone: Option<&str>| json!({ "revision": name, "template": { "maintenance": { "timeZone": zone } } });
    let mut site = Site::new(&revision("1", Some("Europe/Berlin")));
    let mut world = settled(site.create("g")).single_step();
    alter(&mut world, &json!({ "status": { "newerSettings": null } }));
    for (name, zone, is_held) in [
        ("1", None, false),
        ("2", None, true),
        ("3", Some("Europe/Berlin"), false),
        ("4", None, false),
    ] {
        (site.class, site.update) = (Some(class(&revision(name, zone))), name != "1");
        world.edit(|guest| assert_eq!(site.edit(guest, &json!({})), ""));
        assert_eq!(
            complaint(&mut world).contains("timeZone"),
            is_held,
            "{name}"
        );
    }
}
