//! Members of etcd that something else than the provider has started again: on the pod network they have another
//! address then.

use guestcluster_bridge::capi;
use guestcluster_bridge::serve::{Action, Dialect, Machine, Refusal, asks_guest};
use serde_json::json;

use super::kinds;
use super::world::{World, condition};

/// Has a machine start again from its disk, at this address.
fn starts_again(world: &mut World, name: &str, address: &str) {
    world.serves(name, false);
    let instance = world.machine(name).instance.as_mut().unwrap();
    instance.metadata.uid = Some("another".to_owned());
    let interface = &mut instance.status.as_mut().unwrap().interfaces[0];
    interface.ip_address = Some(address.to_owned());
}

/// What Cluster API shows as `InfrastructureReady` of the Machine.
fn is_ready(world: &World, name: &str) -> bool {
    condition(Some(&world.status(name)), "Ready").unwrap()["status"] == "True"
}

/// One that CAPK made: nothing is noted of it.
fn is_taken_over(machine: &mut Machine) {
    let secret = machine.user_data.as_mut().unwrap();
    (secret.is_scrubbed, secret.joined, secret.address) = (false, None, None);
}

#[test]
fn a_member_of_etcd_that_came_back_under_another_address_is_reported() {
    for is_probed in [true, false] {
        let mut world = World::settled(Dialect::V1Beta1, 3, 0);
        starts_again(&mut world, "c-cp-1", "10.0.0.9");
        if is_probed {
            world.is_not_ready("c-cp-1");
        }
        for _ in 0..3 {
            assert_eq!(world.step(), []);
            assert!(!is_ready(&world, "c-cp-1"), "a MachineHealthCheck sees it");
            let why = world.status("c-cp-1").failure_message.unwrap();
            assert!(why.contains("10.0.0.9, while etcd knows it at 10.0.0.1"));
            assert_eq!(world.message("c-cp-1", "Ready"), why);
        }
        assert!(is_ready(&world, "c-cp-2"));
    }
}

#[test]
fn a_member_that_capk_made_is_known_by_the_address_that_it_told_last() {
    let mut world = World::settled(Dialect::V1Beta1, 3, 0);
    is_taken_over(world.machine("c-cp-1"));
    starts_again(&mut world, "c-cp-1", "10.0.0.9");
    assert_eq!(kinds(&world.step()), ["ScrubUserData"]);
    for _ in 0..3 {
        assert!(world.status("c-cp-1").failure_message.is_some());
        assert_eq!(world.step(), [], "it is noted once");
    }
}

#[test]
fn an_address_that_could_not_be_noted_is_not_forgotten() {
    let mut world = World::settled(Dialect::V1Beta1, 3, 0);
    world.machine("c-cp-1").user_data = None;
    world.machine("c-cp-1").restore_refused = Some(Refusal::default());
    starts_again(&mut world, "c-cp-1", "10.0.0.9");
    for _ in 0..3 {
        assert_eq!(world.step(), []);
        assert!(world.status("c-cp-1").failure_message.is_some());
    }
}

#[test]
fn the_only_member_that_came_back_under_another_address_is_not_given_up() {
    let mut world = World::settled(Dialect::V1Beta1, 1, 0);
    starts_again(&mut world, "c-cp-1", "10.0.0.9");
    assert_eq!(world.step(), []);
    assert!(!is_ready(&world, "c-cp-1"));
    assert_eq!(world.status("c-cp-1").failure_message, None);
    let why = world.message("c-cp-1", "VMProvisioned");
    assert!(why.contains("do not delete its Machine"), "{why}");
    world.must_leave("c-cp-1");
    assert_eq!(world.step(), []);
    assert_eq!(world.message("c-cp-1", "HostLeft"), why);
    starts_again(&mut world, "c-cp-1", "10.0.0.1");
    world.step();
    assert!(is_ready(&world, "c-cp-1"), "it has its address again");
}

#[test]
fn a_member_that_was_told_its_new_address_serves() {
    let mut world = World::settled(Dialect::V1Beta1, 1, 0);
    starts_again(&mut world, "c-cp-1", "10.0.0.9");
    world.step();
    world.joins("c-cp-1");
    let done = world.step();
    let address = done.iter().find_map(|action| match action {
        Action::ScrubUserData { address, .. } => *address,
        _ => None,
    });
    assert_eq!(address, "10.0.0.9".parse().ok(), "{done:?}");
    world.step();
    assert!(is_ready(&world, "c-cp-1"));
    assert!(!asks_guest(&world.seen), "all is as it was");
}

type Change = fn(&mut Machine);

#[test]
fn a_machine_whose_guest_knows_no_other_address_is_not_reported() {
    let unconcerned: [(&str, &str, Change); 6] = [
        ("a worker", "c-w-1", |_| ()),
        ("the same address by luck", "c-cp-1", |machine| {
            let status = machine.instance.as_mut().unwrap().status.as_mut();
            status.unwrap().interfaces[0].ip_addresses = vec!["10.0.0.1".to_owned()];
        }),
        ("it is still to get one", "c-cp-1", |machine| {
            let status = machine.instance.as_mut().unwrap().status.as_mut();
            status.unwrap().interfaces[0].ip_address = Some("fe80::1".to_owned());
        }),
        ("the agent reports only a CNI bridge", "c-cp-1", |machine| {
            let status = machine.instance.as_mut().unwrap().status.as_mut();
            status.unwrap().interfaces[0].name = None;
        }),
        ("a network of its own", "c-cp-1", |machine| {
            let template = &mut machine.object.spec.virtual_machine_template.spec;
            template["template"]["spec"]["networks"] =
                json!([{ "name": "default", "multus": { "networkName": "lan" } }]);
        }),
        ("masquerade", "c-cp-1", is_masked),
    ];
    for (case, name, change) in unconcerned {
        let mut world = World::settled(Dialect::V1Beta1, 1, 1);
        starts_again(&mut world, name, "10.0.0.9");
        change(world.machine(name));
        for _ in 0..3 {
            assert_eq!(world.step(), [], "{case}");
            assert!(is_ready(&world, name), "{case}");
        }
    }
}

/// As KubeVirt completes a machine whose template names no interface, where that is its configuration.
fn is_masked(machine: &mut Machine) {
    let interfaces = json!([{ "name": "default", "masquerade": {} }]);
    let spec = json!({ "domain": { "devices": { "interfaces": interfaces } } });
    machine.instance.as_mut().unwrap().spec = serde_json::from_value(spec).unwrap();
}

#[test]
fn a_member_behind_masquerade_starts_on_another_host() {
    let mut world = World::settled(Dialect::V1Beta1, 1, 0);
    is_masked(world.machine("c-cp-1"));
    world.must_leave("c-cp-1");
    world.step();
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
}

#[test]
fn a_machine_is_known_by_the_address_at_which_it_joined() {
    let mut world = World::settled(Dialect::V1Beta1, 1, 0);
    world.add_machine("c-cp-2", true);
    world.boot_document("c-cp-2");
    world.step();
    world.runs("c-cp-2", "host-2");
    world.step();
    starts_again(&mut world, "c-cp-2", "10.0.0.9");
    world.step();
    assert_eq!(world.status("c-cp-2").failure_message, None);
    world.joins("c-cp-2");
    world.step();
    world.is_known("c-cp-2");
    while !world.step().is_empty() {}
    assert!(is_ready(&world, "c-cp-2"));
    let noted = world.machine("c-cp-2").user_data.clone();
    assert_eq!(noted.unwrap().address, "10.0.0.9".parse().ok());
}

#[test]
fn a_pause_puts_the_report_off() {
    let pauses: [fn(&mut World, bool); 2] = [
        |world, is_on| world.seen.cluster.as_mut().unwrap().spec.paused = is_on,
        |world, is_on| {
            let paused = (capi::PAUSED.to_owned(), String::new());
            let annotations = is_on.then(|| [paused].into());
            world.machine("c-cp-1").object.metadata.annotations = annotations;
        },
    ];
    for pause in pauses {
        let mut world = World::settled(Dialect::V1Beta2, 3, 0);
        is_taken_over(world.machine("c-cp-1"));
        pause(&mut world, true);
        starts_again(&mut world, "c-cp-1", "10.0.0.9");
        assert_eq!(world.step(), []);
        assert_eq!(world.status("c-cp-1").failure_message, None);
        pause(&mut world, false);
        world.step();
        assert!(world.status("c-cp-1").failure_message.is_some());
    }
}
