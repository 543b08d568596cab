//! The user-data Secret: shared, lost, and restored by CAPK.

use guestcluster_bridge::serve::user_data::{Content, scrubbed, with_network_updates};
use guestcluster_bridge::serve::{Dialect, Refusal, UserData};
use serde_json::{Value, json};

use super::kinds;
use super::world::World;

const POOL: [&str; 2] = ["c-w-1", "c-w-2"];

/// Two containerDisk workers with one `dataSecretName`, which joined one after the other.
fn pool() -> World {
    let mut world = World::settled(Dialect::V1Beta1, 1, 0);
    for name in POOL {
        world.add_machine(name, false);
        let template = world.template(name);
        template["domain"]["devices"]["disks"] = json!([{ "name": "os" }]);
        template["volumes"] = json!([{ "name": "os", "containerDisk": {} }]);
        let owner = world.machine(name).owner.as_mut().unwrap();
        owner.spec.bootstrap.data_secret_name = Some("pool".to_owned());
        world.step();
        starts(&mut world, name, name);
        world.joins(name);
        world.is_known(name);
        world.step();
        world.step();
    }
    world
}

fn starts(world: &mut World, name: &str, uid: &str) {
    world.runs(name, "host");
    world.machine(name).instance.as_mut().unwrap().metadata.uid = Some(uid.to_owned());
}

fn secret<'a>(world: &'a mut World, name: &str) -> &'a mut UserData {
    world.machine(name).user_data.as_mut().unwrap()
}

fn shuts_down(world: &mut World, name: &str) {
    world.delete(name);
    world.vm_is_gone(name);
    world.instance_is_gone(name);
}

#[test]
fn a_shared_secret_is_not_scrubbed() {
    let mut world = pool();
    assert!(!secret(&mut world, POOL[1]).is_scrubbed);
    assert_eq!(world.step(), []);
}

#[test]
fn machines_that_share_a_secret_keep_their_own_join_records() {
    let failed = |world: &World| POOL.map(|name| world.status(name).failure_message.is_some());
    let mut world = pool();
    assert_eq!(failed(&world), [false, false]);
    starts(&mut world, POOL[0], "restarted");
    world.step();
    assert_eq!(failed(&world), [true, false]);
}

#[test]
fn a_shared_secret_that_an_older_operator_scrubbed_is_restored() {
    let mut world = pool();
    for name in POOL {
        world.machine(name).object.metadata.annotations = None;
        let secret = secret(&mut world, name);
        secret.is_scrubbed = true;
        secret.joined = Some(POOL[0].to_owned());
        secret.machine = Some(POOL[0].to_owned());
    }
    assert_eq!(
        kinds(&world.step()),
        ["RecordJoin", "WriteUserData", "RecordJoin"]
    );
    assert_eq!(world.step(), []);
    assert!(POOL.iter().all(|name| world.status(name).ready));
}

#[test]
fn a_shared_secret_is_deleted_with_its_last_user() {
    let mut world = pool();
    shuts_down(&mut world, POOL[0]);
    assert!(!kinds(&world.step()).contains(&"DeleteUserData"));
    world.forget_gone();
    shuts_down(&mut world, POOL[1]);
    assert_eq!(kinds(&world.step()), ["DeleteUserData", "RemoveFinalizer"]);

    let mut world = pool();
    for name in POOL {
        shuts_down(&mut world, name);
    }
    assert!(
        kinds(&world.step()).contains(&"DeleteUserData"),
        "both at once"
    );
}

#[test]
fn a_missing_secret_is_recreated_and_scrubbed_again() {
    let mut world = World::settled(Dialect::V1Beta1, 1, 0);
    world.machine("c-cp-1").user_data = None;
    assert_eq!(kinds(&world.step()), ["WriteUserData"]);
    assert_eq!(kinds(&world.step()), ["ScrubUserData"]);
    assert_eq!(world.step(), []);
}

#[test]
fn a_secret_that_cannot_be_recreated_is_reported_without_failing_the_machine() {
    let mut world = World::settled(Dialect::V1Beta1, 1, 0);
    let machine = world.machine("c-cp-1");
    machine.user_data = None;
    machine.restore_refused = Some(Refusal {
        why: "no bootstrap Secret".to_owned(),
        is_due: false,
    });
    assert_eq!(world.step(), []);
    assert!(world.status("c-cp-1").ready);
    assert!(
        world
            .message("c-cp-1", "UserDataAvailable")
            .ends_with("no bootstrap Secret")
    );
}

#[test]
fn data_that_capk_restored_is_scrubbed_again() {
    let restored = b"#cloud-config\nwrite_files: [{path: /ca.key, content: secret}]\n";
    let mut world = World::settled(Dialect::V1Beta1, 1, 0);
    secret(&mut world, "c-cp-1").content = Some(Content::of(restored));
    assert_eq!(kinds(&world.step()), ["ScrubUserData"]);
    let left = scrubbed(&with_network_updates(restored)).unwrap();
    secret(&mut world, "c-cp-1").content = Some(Content::of(&left));
    assert_eq!(world.step(), []);
}

fn parsed(document: &[u8]) -> Value {
    serde_saphyr::from_str(std::str::from_utf8(document).unwrap()).unwrap()
}

#[test]
fn cloud_init_configures_the_network_on_every_boot() {
    let updates = json!({ "network": { "when": ["boot-new-instance", "boot"] } });
    for document in [
        "## template: jinja\n#cloud-config\nruncmd: [a]\n",
        "#cloud-config\n{\"runcmd\": [\"a\"]}",
        "#cloud-config\nfinal_message: |+\n  kept\n\n",
        "#cloud-config\nfinal_message: |\n  no newline",
        "#cloud-config\n  runcmd: [a]\n...\n",
    ] {
        let mut expected = parsed(document.as_bytes());
        expected["updates"] = updates.clone();
        let changed = with_network_updates(document.as_bytes());
        assert_eq!(parsed(&changed), expected, "{document}");
        assert_eq!(parsed(&scrubbed(&changed).unwrap())["updates"], updates);
    }
}

#[test]
fn network_updates_leave_the_authors_text_alone() {
    let octal = b"#cloud-config\nwrite_files:\n- {path: /a, permissions: 0644} # comment\n";
    assert!(with_network_updates(octal).starts_with(octal));
    for document in [
        &b"#cloud-config\nupdates: {network: {when: [hotplug]}}\n"[..],
        b"## template: jinja\n#cloud-config\n{% if a %}\nruncmd: [a]\n{% endif %}\n",
        b"version: v1alpha1\n",
        &[0xff],
    ] {
        assert_eq!(with_network_updates(document), document);
    }
}
