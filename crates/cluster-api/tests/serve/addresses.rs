//! etcd members whose Pod IP changes after an external restart.

use guestcluster_cluster_api::capi;
use guestcluster_cluster_api::serve::action::Action;
use guestcluster_cluster_api::serve::needs_guest_probe;
use guestcluster_cluster_api::serve::observed::{Machine, Refusal, Schema};
use serde_json::json;

use super::kinds;
use super::world::{World, condition};

/// Restarts a machine with this IP.
fn restart(world: &mut World, name: &str, address: &str) {
    world.set_serving(name, false);
    let vmi = world.machine(name).vmi.as_mut().unwrap();
    vmi.metadata.uid = Some("another".to_owned());
    let interface = &mut vmi.status.as_mut().unwrap().interfaces[0];
    interface.ip_address = Some(address.to_owned());
}

/// Returns the condition that Cluster API mirrors as `InfrastructureReady`.
fn is_ready(world: &World, name: &str) -> bool {
    condition(Some(&world.status(name)), "Ready").unwrap()["status"] == "True"
}

/// Makes the machine look like one that CAPK created.
fn clear_join_record(machine: &mut Machine) {
    let secret = machine.user_data.as_mut().unwrap();
    (secret.is_scrubbed, secret.joined, secret.address) = (false, None, None);
}

#[test]
fn reports_member_with_changed_ip() {
    for is_probed in [true, false] {
        let mut world = World::settled(Schema::V1Beta1, 3, 0);
        restart(&mut world, "c-cp-1", "10.0.0.9");
        if is_probed {
            world.fail_probe("c-cp-1");
        }
        for _ in 0..3 {
            assert_eq!(world.step(), []);
            assert!(!is_ready(&world, "c-cp-1"), "a MachineHealthCheck sees it");
            let message = world.status("c-cp-1").failure_message.unwrap();
            assert!(message.contains("10.0.0.9, but etcd expects 10.0.0.1"));
            assert_eq!(world.message("c-cp-1", "Ready"), message);
        }
        assert!(is_ready(&world, "c-cp-2"));
    }
}

#[test]
fn uses_status_ip_for_capk_machines() {
    let mut world = World::settled(Schema::V1Beta1, 3, 0);
    clear_join_record(world.machine("c-cp-1"));
    restart(&mut world, "c-cp-1", "10.0.0.9");
    assert_eq!(kinds(&world.step()), ["ScrubUserData"]);
    for _ in 0..3 {
        assert!(world.status("c-cp-1").failure_message.is_some());
        assert_eq!(world.step(), [], "recorded only once");
    }
}

#[test]
fn keeps_unrecorded_ip_in_status() {
    let mut world = World::settled(Schema::V1Beta1, 3, 0);
    world.machine("c-cp-1").user_data = None;
    world.machine("c-cp-1").restore_refused = Some(Refusal::default());
    restart(&mut world, "c-cp-1", "10.0.0.9");
    for _ in 0..3 {
        assert_eq!(world.step(), []);
        assert!(world.status("c-cp-1").failure_message.is_some());
    }
}

#[test]
fn does_not_fail_sole_member_with_changed_ip() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    restart(&mut world, "c-cp-1", "10.0.0.9");
    assert_eq!(world.step(), []);
    assert!(!is_ready(&world, "c-cp-1"));
    assert_eq!(world.status("c-cp-1").failure_message, None);
    let message = world.message("c-cp-1", "VMProvisioned");
    assert!(message.contains("do not delete its Machine"), "{message}");
    world.evict("c-cp-1");
    assert_eq!(world.step(), []);
    assert_eq!(world.message("c-cp-1", "HostLeft"), message);
    restart(&mut world, "c-cp-1", "10.0.0.1");
    world.step();
    assert!(is_ready(&world, "c-cp-1"), "the IP is restored");
}

#[test]
fn accepts_member_repaired_for_new_ip() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    restart(&mut world, "c-cp-1", "10.0.0.9");
    world.step();
    world.join("c-cp-1");
    let done = world.step();
    let address = done.iter().find_map(|action| match action {
        Action::ScrubUserData { address, .. } => *address,
        _ => None,
    });
    assert_eq!(address, "10.0.0.9".parse().ok(), "{done:?}");
    world.step();
    assert!(is_ready(&world, "c-cp-1"));
    assert!(!needs_guest_probe(&world.observed), "idle again");
}

type Change = fn(&mut Machine);

#[test]
fn ignores_harmless_ip_changes() {
    let cases: [(&str, &str, Change); 6] = [
        ("a worker", "c-w-1", |_| ()),
        ("the same address by luck", "c-cp-1", |machine| {
            let status = machine.vmi.as_mut().unwrap().status.as_mut();
            status.unwrap().interfaces[0].ip_addresses = vec!["10.0.0.1".to_owned()];
        }),
        ("no IP yet", "c-cp-1", |machine| {
            let status = machine.vmi.as_mut().unwrap().status.as_mut();
            status.unwrap().interfaces[0].ip_address = Some("fe80::1".to_owned());
        }),
        ("the agent reports only a CNI bridge", "c-cp-1", |machine| {
            let status = machine.vmi.as_mut().unwrap().status.as_mut();
            status.unwrap().interfaces[0].name = None;
        }),
        ("a Multus network", "c-cp-1", |machine| {
            let template = &mut machine.object.spec.virtual_machine_template.spec;
            template["template"]["spec"]["networks"] =
                json!([{ "name": "default", "multus": { "networkName": "lan" } }]);
        }),
        ("masquerade", "c-cp-1", use_masquerade),
    ];
    for (case, name, change) in cases {
        let mut world = World::settled(Schema::V1Beta1, 1, 1);
        restart(&mut world, name, "10.0.0.9");
        change(world.machine(name));
        for _ in 0..3 {
            assert_eq!(world.step(), [], "{case}");
            assert!(is_ready(&world, name), "{case}");
        }
    }
}

/// Mimics KubeVirt applying masquerade as the default binding.
fn use_masquerade(machine: &mut Machine) {
    let interfaces = json!([{ "name": "default", "masquerade": {} }]);
    let spec = json!({ "domain": { "devices": { "interfaces": interfaces } } });
    machine.vmi.as_mut().unwrap().spec = serde_json::from_value(spec).unwrap();
}

#[test]
fn restarts_masqueraded_member() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    use_masquerade(world.machine("c-cp-1"));
    world.evict("c-cp-1");
    world.step();
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
}

#[test]
fn records_ip_at_join() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.add_machine("c-cp-2", true);
    world.set_bootstrap_data("c-cp-2");
    world.step();
    world.start("c-cp-2", "host-2");
    world.step();
    restart(&mut world, "c-cp-2", "10.0.0.9");
    world.step();
    assert_eq!(world.status("c-cp-2").failure_message, None);
    world.join("c-cp-2");
    world.step();
    world.set_node_ref("c-cp-2");
    while !world.step().is_empty() {}
    assert!(is_ready(&world, "c-cp-2"));
    let recorded = world.machine("c-cp-2").user_data.clone();
    assert_eq!(recorded.unwrap().address, "10.0.0.9".parse().ok());
}

#[test]
fn pause_defers_report() {
    let pauses: [fn(&mut World, bool); 2] = [
        |world, is_paused| world.observed.cluster.as_mut().unwrap().spec.paused = is_paused,
        |world, is_paused| {
            let paused = (capi::PAUSED.to_owned(), String::new());
            let annotations = is_paused.then(|| [paused].into());
            world.machine("c-cp-1").object.metadata.annotations = annotations;
        },
    ];
    for pause in pauses {
        let mut world = World::settled(Schema::V1Beta2, 3, 0);
        clear_join_record(world.machine("c-cp-1"));
        pause(&mut world, true);
        restart(&mut world, "c-cp-1", "10.0.0.9");
        assert_eq!(world.step(), []);
        assert_eq!(world.status("c-cp-1").failure_message, None);
        pause(&mut world, false);
        world.step();
        assert!(world.status("c-cp-1").failure_message.is_some());
    }
}
