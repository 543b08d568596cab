//! The user-data Secret: shared, lost, and restored by CAPK.

use std::fs;
use std::path::Path;
use std::process::Command;

use guestcluster_cluster_api::serve::observed::{Refusal, Schema, UserData};
use guestcluster_cluster_api::serve::user_data::{Content, scrubbed, with_unpinned_mac};
use serde_json::{Value, json};

use super::kinds;
use super::world::World;

const POOL: [&str; 2] = ["c-w-1", "c-w-2"];

/// Two containerDisk workers with one `dataSecretName`, which joined one after the other.
fn pool() -> World {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    for name in POOL {
        world.add_machine(name, false);
        let template = world.template(name);
        template["domain"]["devices"]["disks"] = json!([{ "name": "os" }]);
        template["volumes"] = json!([{ "name": "os", "containerDisk": {} }]);
        let owner = world.machine(name).owner.as_mut().unwrap();
        owner.spec.bootstrap.data_secret_name = Some("pool".to_owned());
        world.step();
        start_with_uid(&mut world, name, name);
        world.join(name);
        world.set_node_ref(name);
        world.step();
        world.step();
    }
    world
}

fn start_with_uid(world: &mut World, name: &str, uid: &str) {
    world.start(name, "host");
    world.machine(name).vmi.as_mut().unwrap().metadata.uid = Some(uid.to_owned());
}

fn secret<'a>(world: &'a mut World, name: &str) -> &'a mut UserData {
    world.machine(name).user_data.as_mut().unwrap()
}

fn shut_down(world: &mut World, name: &str) {
    world.delete(name);
    world.remove_vm(name);
    world.remove_vmi(name);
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
    start_with_uid(&mut world, POOL[0], "restarted");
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
    shut_down(&mut world, POOL[0]);
    assert!(!kinds(&world.step()).contains(&"DeleteUserData"));
    world.collect_garbage();
    shut_down(&mut world, POOL[1]);
    assert_eq!(kinds(&world.step()), ["DeleteUserData", "RemoveFinalizer"]);

    let mut world = pool();
    for name in POOL {
        shut_down(&mut world, name);
    }
    assert!(
        kinds(&world.step()).contains(&"DeleteUserData"),
        "both at once"
    );
}

#[test]
fn a_missing_secret_is_recreated_and_scrubbed_again() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.machine("c-cp-1").user_data = None;
    assert_eq!(kinds(&world.step()), ["WriteUserData"]);
    assert_eq!(kinds(&world.step()), ["ScrubUserData"]);
    assert_eq!(world.step(), []);
}

#[test]
fn a_secret_that_cannot_be_recreated_is_reported_without_failing_the_machine() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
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
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    secret(&mut world, "c-cp-1").content = Some(Content::of(restored));
    assert_eq!(kinds(&world.step()), ["ScrubUserData"]);
    let left = scrubbed(&with_unpinned_mac(restored)).unwrap();
    secret(&mut world, "c-cp-1").content = Some(Content::of(&left));
    assert_eq!(world.step(), []);
}

fn parsed(document: &[u8]) -> Value {
    serde_saphyr::from_str(std::str::from_utf8(document).unwrap()).unwrap()
}

/// The netplan file is what cloud-init 22.4 writes without network data.
#[test]
fn the_boot_command_unpins_only_the_fallback_configuration() {
    let by_name = "network:\n    ethernets:\n        enp1s0:\n            dhcp4: true\n";
    let by_mac = format!(
        "{by_name}            match:\n                macaddress: 02:00:00:00:00:01\n            set-name: enp1s0\n"
    );
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join("unpin-mac");
    for directory in ["etc/netplan", "var/log"] {
        fs::create_dir_all(root.join(directory)).unwrap();
    }
    let config = parsed(&with_unpinned_mac(b"#cloud-config\nruncmd: []\n"));
    let relative = config["bootcmd"][0][5].as_str().unwrap().replace(" /", " ");
    for (source, expected) in [("fallback", by_name), ("ds", &by_mac)] {
        let netplan = root.join("etc/netplan/50-cloud-init.yaml");
        fs::write(&netplan, &by_mac).unwrap();
        let log = format!("Applying network configuration from {source} bringup=False");
        fs::write(root.join("var/log/cloud-init.log"), log).unwrap();
        let run = Command::new("sh")
            .args(["-c", &relative])
            .current_dir(&root)
            .status();
        assert!(run.unwrap().success());
        assert_eq!(fs::read_to_string(netplan).unwrap(), expected);
    }
}

#[test]
fn the_boot_command_is_the_only_change() {
    for document in [
        "## template: jinja\n#cloud-config\nruncmd: [a]\n",
        "#cloud-config\nbootcmd: [a]\n",
        "#cloud-config\nbootcmd:\n  - a\nruncmd: [b]\n",
        "#cloud-config\n{\"runcmd\": [\"a\"]}",
        "#cloud-config\nfinal_message: |+\n  kept\n\n",
        "#cloud-config\nfinal_message: |\n  no newline",
        "#cloud-config\n  runcmd: [a]\n...\n",
    ] {
        let mut expected = parsed(document.as_bytes());
        expected
            .as_object_mut()
            .unwrap()
            .entry("bootcmd")
            .or_insert(json!([]));
        let mut changed = parsed(&with_unpinned_mac(document.as_bytes()));
        assert_eq!(
            changed["bootcmd"].as_array_mut().unwrap().remove(0)[2],
            "unpin-mac"
        );
        assert_eq!(changed, expected, "{document}");
    }
}

#[test]
fn the_boot_command_leaves_the_authors_text_alone() {
    let octal = b"#cloud-config\nwrite_files:\n- {path: /a, permissions: 0644} # comment\n";
    assert!(with_unpinned_mac(octal).starts_with(octal));
    for document in [
        &b"#cloud-config\nbootcmd: not a list\n"[..],
        b"## template: jinja\n#cloud-config\n{% if a %}\nruncmd: [a]\n{% endif %}\n",
        b"version: v1alpha1\n",
        &[0xff],
    ] {
        assert_eq!(with_unpinned_mac(document), document);
    }
}
