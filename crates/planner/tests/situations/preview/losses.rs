//! The machines that the plugin's commands name before they ask.

use guestcluster_api::requests::Request;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::fleet::preview::{Change, losses};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::World;
use rstest::rstest;
use serde_json::{Value, from_value, json};

use super::settled;

fn guest() -> World {
    let mut guest = cluster("prod")
        .control_plane(1)
        .workers("a", 2)
        .workers("db", 1)
        .build();
    guest.spec.workers[1].machine.data_disks = from_value(json!([{ "name": "x" }])).unwrap();
    settled(guest)
}

/// Returns the machines and data disks that go, without the guest's name.
fn lost(world: &World, edit: impl FnOnce(&mut Value)) -> String {
    let parse = |guest: &GuestCluster| Desired::parse(guest, &Settings::default()).unwrap();
    let mut proposed = json!(world.cluster());
    edit(&mut proposed);
    let current = parse(world.cluster().unwrap());
    let change = Change {
        current: Some(&current),
        desired: &parse(&from_value(proposed).unwrap()),
        status: &world.status(),
        observed: None,
    };
    let losses = losses(&change, &current, world.now()).into_iter();
    let names = losses.flat_map(|loss| [loss.machine].into_iter().chain(loss.data_disks));
    names.collect::<Vec<_>>().join(" ").replace("prod-", "")
}

fn restore(spec: &mut Value) {
    spec["restore"] = json!({ "id": 1, "machine": "prod-cp-1" });
}

fn rotate(spec: &mut Value, step: &str) {
    spec["credentials"]["rotation"] = json!({ "generation": 2, "step": step });
}

const ALL: &str = "cp-1 a-1 a-2 db-1 db-1-data-x";

#[rstest]
#[case::hibernate("", |s: &mut Value| s["hibernated"] = json!(true))]
#[case::restore("cp-1", restore)]
#[case::cancel("", |s: &mut Value| s["restore"] = json!({ "id": 1, "machine": "prod-cp-1", "cancel": true }))]
#[case::omitted_pool("cp-1 db-1 db-1-data-x", |s: &mut Value| { restore(s); s["workers"] = json!([s["workers"][0]]); })]
#[case::smaller_pool("cp-1 a-1", |s: &mut Value| { restore(s); s["workers"][0]["replicas"] = json!(1); })]
#[case::undone_upgrade(ALL, |s: &mut Value| { restore(s); s["version"] = json!("v1.35.0"); })]
#[case::trust("cp-1", |s: &mut Value| rotate(s, "Trust"))]
#[case::sign(ALL, |s: &mut Value| rotate(s, "Sign"))]
fn names_what_an_edit_deletes(#[case] expected: &str, #[case] edit: fn(&mut Value)) {
    assert_eq!(lost(&guest(), |guest| edit(&mut guest["spec"])), expected);
}

#[test]
fn restore_of_a_broken_guest_names_the_same() {
    let mut world = guest();
    world.set_strategy("prod-cp-1", "Halted");
    world.run_until(20, |_, _| false);
    let lost = lost(&world, |guest| {
        restore(&mut guest["spec"]);
        guest["spec"]["workers"][1]["replicas"] = json!(0);
    });
    assert_eq!(lost, "cp-1 db-1 db-1-data-x");
}

#[test]
fn request_names_only_its_own_machine() {
    let mut world = guest();
    world.request(Request::Replace, "prod-a-1", true);
    for (request, expected) in [
        (Request::Replace, "db-1 db-1-data-x"),
        (Request::Restart, ""),
    ] {
        let value = world
            .in_force()
            .unwrap()
            .request_value(request, "prod-db-1")
            .cloned();
        let key = format!("{}prod-db-1", request.prefix());
        let annotate = |guest: &mut Value| guest["metadata"]["annotations"][key] = json!(value);
        assert_eq!(lost(&world, annotate), expected);
    }
}

#[test]
fn resume_names_what_was_edited_meanwhile() {
    let mut world = guest();
    world.edit(|guest| (guest.spec.hibernated, guest.spec.workers[1].replicas) = (true, 0));
    let lost = lost(&world, |guest| guest["spec"]["hibernated"] = json!(false));
    assert_eq!(lost, "db-1 db-1-data-x");
}
