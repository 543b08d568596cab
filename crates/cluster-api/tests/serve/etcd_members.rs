//! Eviction of etcd members. Those with stable IPs restart on another host.

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_cluster_api::capi;
use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_planner::model::n_plus_one::Feasibility;
use guestcluster_planner::model::observed::Probe;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::kinds;
use super::world::World;

/// Builds a control plane on a Multus network.
pub fn world(members: usize) -> World {
    let mut world = World::settled(Schema::V1Beta1, members, 0);
    for machine in world.observed.machines.values_mut() {
        let template = &mut machine.object.spec.virtual_machine_template.spec;
        let spec = &mut template["template"]["spec"];
        spec["networks"] = json!([{ "name": "default", "multus": { "networkName": "lan" } }]);
    }
    world
}

fn evict_until_stopped(world: &mut World, name: &str) {
    world.evict(name);
    world.step();
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
    world.pods(name, Vec::new());
    assert_eq!(kinds(&world.step()), ["DeleteInstance"]);
}

#[test]
fn waits_for_previous_member() {
    let mut world = world(3);
    world.evict("c-cp-2");
    evict_until_stopped(&mut world, "c-cp-1");
    for _ in 0..3 {
        assert_eq!(world.step(), [], "c-cp-1 is stopped");
    }
    // The Node still shows Ready, but etcd has not started.
    world.start("c-cp-1", "host-9");
    world.step();
    for _ in 0..3 {
        assert_eq!(world.step(), [], "c-cp-1 is booting");
    }
    let message = world.message("c-cp-2", "HostLeft");
    assert!(message.contains("1 of 3 members"), "{message}");
    world.set_serving("c-cp-1", true);
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
    assert!(world.node("c-cp-2").drained_since.is_some());
}

#[test]
fn waits_for_missing_member() {
    // One machine was deleted and has no replacement yet.
    let mut world = world(3);
    world.observed.machines.remove("c-cp-1");
    world.set_serving("c-cp-1", false);
    world.evict("c-cp-2");
    for _ in 0..3 {
        assert_eq!(world.step(), []);
    }
    // The replacement is booting.
    world.add_machine("c-cp-4", true);
    for _ in 0..3 {
        let done = kinds(&world.step());
        assert!(!done.contains(&"SetDrain"), "{done:?}");
    }
}

#[test]
fn distrusts_recently_started_member() {
    let mut world = world(3);
    world.set_started_now("c-cp-3");
    world.evict("c-cp-1");
    world.step();
    world.advance(25);
    assert_eq!(world.step(), [], "a stale address lasts 25 seconds");
    world.advance(5);
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
}

#[test]
fn ignores_stale_address() {
    let mut world = world(3);
    world.observed.machines.remove("c-cp-1");
    world.evict("c-cp-2");
    for _ in 0..3 {
        assert_eq!(world.step(), [], "etcd has two members");
    }
}

#[test]
fn ignores_member_being_deleted() {
    let mut world = world(3);
    let machine = world.observed.machines.get_mut("c-cp-1").unwrap();
    let owner = machine.owner.as_mut().unwrap();
    owner.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    world.evict("c-cp-2");
    for _ in 0..3 {
        assert_eq!(world.step(), [], "it may have left etcd already");
    }
}

#[test]
fn matches_either_address_family() {
    let mut world = world(3);
    for machine in world.observed.machines.values_mut() {
        let status = machine.vmi.as_mut().unwrap().status.as_mut();
        let interface = &mut status.unwrap().interfaces[0];
        let other = interface.ip_address.replace("fd00::1".to_owned());
        let both = json!({ "ipAddress": "fd00::1", "ipAddresses": ["fd00::1", other] });
        *interface = serde_json::from_value(both).unwrap();
    }
    world.evict("c-cp-1");
    world.step();
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
}

#[test]
fn evicts_dead_member_with_ready_kubelet() {
    let mut world = world(3);
    world.set_serving("c-cp-1", false);
    evict_until_stopped(&mut world, "c-cp-1");
}

#[test]
fn warn_policy_evicts_only_redundant_members() {
    let is_evicted = |members| {
        let mut world = world(members);
        let short = Feasibility::Short {
            unplaced: vec!["ns/c-cp-1".to_owned()],
            why: "4 GiB are missing".to_owned(),
            recommendation: None,
        };
        let maintenance = (CapacityPolicy::Warn, short);
        let host = "host-of-c-cp-1".to_owned();
        world.observed.draining_hosts.insert(host, maintenance);
        world.step();
        kinds(&world.step()) == ["SetDrain"]
    };
    assert!(is_evicted(3));
    assert!(!is_evicted(1), "the guest would be down");
}

#[test]
fn fails_sole_member_only_after_peer_joins() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.evict("c-cp-1");
    for _ in 0..3 {
        assert_eq!(world.step(), []);
    }
    assert_eq!(world.status("c-cp-1").failure_message, None);
    let message = world.message("c-cp-1", "HostLeft");
    assert!(message.contains("do not delete its Machine"), "{message}");
    world.add_machine("c-cp-2", true);
    world.set_bootstrap_data("c-cp-2");
    world.step();
    world.start("c-cp-2", "host-2");
    world.join("c-cp-2");
    for _ in 0..4 {
        world.step();
    }
    let message = world.status("c-cp-1").failure_message.unwrap();
    assert!(message.contains("another address"), "{message}");
}

/// A VM is ready before kubeadm adds its member, and after a restart from an empty disk.
#[test]
fn machine_without_member_is_no_peer() {
    let mut world = World::settled(Schema::V1Beta1, 2, 0);
    world.set_serving("c-cp-2", false);
    world.evict("c-cp-1");
    for _ in 0..3 {
        assert_eq!(world.step(), []);
    }
    assert_eq!(world.status("c-cp-1").failure_message, None);
    assert_eq!(world.reason("c-cp-1", "HostLeft"), "Staying");
}

#[test]
fn failed_member_is_no_peer() {
    let mut world = World::settled(Schema::V1Beta1, 2, 0);
    let labels = world.vm_labels("c-cp-2");
    labels.insert(capi::TERMINAL.to_owned(), "disk-broken".to_owned());
    world.evict("c-cp-1");
    world.step();
    assert_eq!(world.reason("c-cp-1", "HostLeft"), "Staying");
}

#[test]
fn unreachable_guest_keeps_failure_state() {
    let unreachable = || Probe::Unreachable("timeout".to_owned());
    let mut world = World::settled(Schema::V1Beta1, 3, 0);
    world.set_started_now("c-cp-1");
    world.advance(3600);
    world.evict("c-cp-1");
    world.observed.guest = unreachable();
    world.step();
    assert_eq!(world.status("c-cp-1").failure_message, None);
    let message = world.message("c-cp-1", "HostLeft");
    assert!(message.contains("etcd health is unknown"), "{message}");
    world.observed.guest = Probe::NotProbed;
    world.step();
    assert!(world.status("c-cp-1").failure_message.is_some());
    world.observed.guest = unreachable();
    assert_eq!(world.step(), []);
    assert!(world.status("c-cp-1").failure_message.is_some());
}

#[test]
fn restarts_sole_member_with_stable_ip() {
    evict_until_stopped(&mut world(1), "c-cp-1");
}
