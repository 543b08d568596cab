//! When a KubevirtMachine is ready, and which addresses it reports.

use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_cluster_api::serve::user_data::Content;
use serde_json::json;

use super::kinds;
use super::world::{World, read};

const CP: &str = "c-cp-1";
const WORKER: &str = "c-w-1";

/// A first control-plane VM that runs, with nothing listening on 6443 and no Node.
fn booting() -> World {
    let mut world = World::settled(Schema::V1Beta1, 0, 0);
    world.add_machine(CP, true);
    world.set_bootstrap_data(CP);
    world.step();
    world.start(CP, "host-1");
    world.fail_probe(CP);
    world
}

fn becomes_ready(world: &mut World) -> bool {
    world.step();
    world.step();
    world.status(CP).ready
}

/// Talos bootstraps etcd through the Machine's addresses, which Cluster API copies only once it is ready.
#[test]
fn without_a_bootstrap_check_a_control_plane_is_ready_before_its_api_server() {
    let mut world = booting();
    let spec = &mut world.machine(CP).object.spec;
    spec.virtual_machine_bootstrap_check.check_strategy = Some("none".to_owned());
    assert!(becomes_ready(&mut world));
}

#[test]
fn the_bootstrap_check_applies_to_cloud_config_only() {
    for (document, is_ready) in [
        ("#cloud-config\nruncmd: [kubeadm init]\n", false),
        ("version: v1alpha1\nmachine: {}\n", true),
        (r#"{"ignition":{"version":"3.4.0"}}"#, true),
    ] {
        let mut world = booting();
        let secret = world.machine(CP).user_data.as_mut().unwrap();
        secret.content = Some(Content::of(document.as_bytes()));
        assert_eq!(becomes_ready(&mut world), is_ready, "{document}");
    }
}

#[test]
fn an_api_server_on_another_port_is_ready_and_blocks_no_drain() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.fail_probe(CP);
    assert!(becomes_ready(&mut world));
    world.evict(WORKER);
    world.set_serving(CP, false);
    world.step();
    assert_eq!(world.reason(WORKER, "HostLeft"), "WaitingForOthers");
    world.set_serving(CP, true);
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
}

#[test]
fn a_users_probe_a_lost_host_and_a_pause_make_a_machine_unready() {
    let causes: [fn(&mut World); 3] = [
        |world| world.template(CP)["readinessProbe"] = json!({ "tcpSocket": { "port": 22 } }),
        |world| world.vmi_status(CP).conditions[0].reason = None,
        |world| {
            let paused = read(json!({ "type": "Paused", "status": "True" }));
            world.vmi_status(CP).conditions.push(paused);
        },
    ];
    for cause in causes {
        let mut world = booting();
        world.join(CP);
        cause(&mut world);
        assert!(!becomes_ready(&mut world));
    }
}

#[test]
fn a_ready_machine_stays_ready_while_the_guest_agent_reports_no_ip() {
    for interfaces in [
        json!([]),
        json!([{ "name": "default" }]),
        json!([{ "name": "default", "ipAddress": "fe80::1" }]),
    ] {
        for name in [CP, WORKER] {
            let mut world = World::settled(Schema::V1Beta1, 1, 1);
            let before = world.status(name);
            world.vmi_status(name).interfaces = read(interfaces.clone());
            assert_eq!(world.step(), []);
            assert_eq!(world.status(name), before, "{name} {interfaces}");
        }
    }
}

#[test]
fn a_new_machine_is_not_ready_with_a_link_local_address() {
    let mut world = booting();
    world.start(CP, "host-1");
    world.join(CP);
    world.vmi_status(CP).interfaces[0].ip_address = Some("fe80::1".to_owned());
    assert!(!becomes_ready(&mut world));
}

#[test]
fn both_address_families_are_reported() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.vmi_status(CP).interfaces[0].ip_addresses =
        read(json!(["10.0.0.1", "fd00::1", "fe80::1"]));
    world.step();
    let all = world.status(CP).addresses;
    let internal = all.iter().filter(|item| item.type_ == "InternalIP");
    let internal: Vec<_> = internal.map(|item| &item.address).collect();
    assert_eq!(internal, ["10.0.0.1", "fd00::1"]);
}
