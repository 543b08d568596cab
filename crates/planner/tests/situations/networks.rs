//! Secondary networks, static addresses and the VIP.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::networks::{AddressClaim, NicRecord};
use guestcluster_planner::model::observed::Probe;
use guestcluster_simulator::world::World;
use rstest::rstest;
use serde_json::{Value, from_value, json};

use super::{MAX_TICKS, prod, settled, until, until_planned, world};

fn nic() -> Value {
    json!({ "name": "app", "attachment": "tenant-a/lan", "addressing": "Static" })
}

fn vip_guest(nic: &Value) -> GuestCluster {
    let endpoint = json!({ "type": "VIP", "vip": { "network": "app", "address": "192.0.2.5" } });
    let mut guest = prod().build();
    guest.spec.control_plane.endpoint = from_value(endpoint).unwrap();
    guest.spec.control_plane.machine.networks = from_value(json!([nic])).unwrap();
    guest.spec.workers[0].machine.networks = from_value(json!([nic])).unwrap();
    guest
}

fn set_range(world: &mut World, size: u8) {
    world.set_attachment("lan", &format!("192.0.2.11-192.0.2.{}/24", 10 + size));
}

/// Returns a new guest of four machines.
fn with_addresses(size: u8) -> World {
    let mut world = world(vip_guest(&nic()));
    set_range(&mut world, size);
    world
}

fn settle(world: &mut World) {
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert!(world.violations().is_empty(), "{:?}", world.violations());
}

fn addresses(world: &World) -> BTreeMap<String, String> {
    recorded(&world.status())
        .filter_map(|m| Some((m.name.clone(), m.addresses.get("app")?.clone())))
        .collect()
}

/// Runs until the guest is stalled for this reason, and returns the message.
fn stalled(world: &mut World, reason: Reason) -> String {
    let find = |world: &World| {
        let mut conditions = world.status().conditions.into_iter();
        conditions.find(|c| c.type_ == "Stalled" && c.reason == reason.as_str())
    };
    until(world, |world| find(world).is_some());
    find(world).unwrap().message
}

fn vm(action: &Action) -> Option<Value> {
    match action {
        Action::Create(object) if object.kind == Kind::VirtualMachine => {
            Some(object.body["spec"].clone())
        }
        _ => None,
    }
}

fn next_vm(world: &mut World) -> Value {
    until_planned(world, |action| vm(action).is_some());
    world.dry_run().0.actions.iter().find_map(vm).unwrap()
}

fn claim_for_neighbour(world: &mut World, record: NicRecord, pending: Option<u128>) {
    world.networks_mut().claims.push(AddressClaim {
        pending,
        record,
        ..AddressClaim::default()
    });
}

#[test]
fn exhausted_range_is_reported_until_it_grows() {
    let mut world = with_addresses(5);
    world.edit(|guest| guest.spec.workers[0].replicas = 5);
    assert!(stalled(&mut world, Reason::AddressesExhausted).contains("all 5 of"));
    set_range(&mut world, 8);
    settle(&mut world);
    assert_eq!(addresses(&world).values().collect::<BTreeSet<_>>().len(), 8);
    assert_eq!(world.status().endpoint.unwrap(), "192.0.2.5:6443");
}

#[test]
fn one_spare_address_is_enough_for_a_rollout() {
    let mut world = with_addresses(5);
    settle(&mut world);
    world.edit(|guest| guest.spec.control_plane.machine.networks[0].mtu = Some(9000));
    until(&mut world, |world| {
        let conditions = world.status().conditions;
        assert!(
            !conditions
                .iter()
                .any(|c| c.type_ == "Stalled" && c.status == "True"),
            "{conditions:#?}"
        );
        world.is_voter("prod-cp-6")
    });
    settle(&mut world);
}

#[test]
fn full_range_still_allows_remediation() {
    let mut world = with_addresses(4);
    settle(&mut world);
    let before = addresses(&world);
    world.break_node("prod-cp-2");
    until(&mut world, |world| world.is_voter("prod-cp-4"));
    assert_eq!(addresses(&world)["prod-cp-4"], before["prod-cp-2"]);
}

#[test]
fn keeps_machine_whose_replacement_would_get_no_address() {
    let mut world = settled(prod().build());
    set_range(&mut world, 1);
    let mut taken = nic();
    taken["address"] = json!("192.0.2.11/24");
    claim_for_neighbour(
        &mut world,
        from_value(json!({ "nics": [taken] })).unwrap(),
        None,
    );
    world.edit(|guest| {
        let pool = &mut guest.spec.workers[0];
        pool.machine.networks = from_value(json!([nic()])).unwrap();
        pool.rollout = from_value(json!({ "maxSurge": 0, "maxUnavailable": 1 })).unwrap();
    });
    assert!(!world.run_until(100, |world, _| !world.has_node("prod-general-1")));
    set_range(&mut world, 2);
    settle(&mut world);
    assert_eq!(addresses(&world)["prod-general-2"], "192.0.2.12");
}

#[rstest]
#[case::running(None, false)]
#[case::earlier(Some(0), false)]
#[case::later(Some(u128::MAX), true)]
fn earlier_claim_wins_an_address(#[case] neighbour: Option<u128>, #[case] wins: bool) {
    let mut world = with_addresses(2);
    next_vm(&mut world);
    let mut records = world.observe().networks.claims;
    let record = NicRecord {
        vip: None,
        ..records.pop().unwrap().record
    };
    claim_for_neighbour(&mut world, record.clone(), neighbour);
    let actions = world.dry_run().0.actions;
    assert_eq!(actions.iter().find_map(vm).is_some(), wins);
    let chooses_another = actions.iter().any(|action| {
        matches!(action, Action::Annotate { annotations, .. }
            if NicRecord::parse(&annotations[labels::NETWORKS]).unwrap().nics != record.nics)
    });
    assert_eq!(chooses_another, !wins);
}

#[test]
fn recreated_vm_keeps_its_nics() {
    let mut world = with_addresses(4);
    world.edit(|guest| guest.spec.control_plane.replicas = 1);
    let first = next_vm(&mut world);
    assert_eq!(
        first["template"]["spec"]["networks"][1]["multus"]["networkName"],
        "tenant-a/lan"
    );
    settle(&mut world);
    world.set_attachment("lan", "192.0.2.100-192.0.2.110/24");
    world.delete_vm("prod-cp-1");
    assert_eq!(next_vm(&mut world), first);
}

#[rstest]
#[case("192.0.2.5", "the address 192.0.2.5")]
#[case("192.0.3.5", "router ID 5")]
fn vip_and_router_id_belong_to_one_guest(#[case] address: &str, #[case] expected: &str) {
    let mut world = with_addresses(4);
    let record = json!({ "nics": [nic()], "vip": { "network": "app", "address": address } });
    claim_for_neighbour(&mut world, from_value(record).unwrap(), None);
    assert!(stalled(&mut world, Reason::NetworkUnavailable).contains(expected));
    world.networks_mut().claims.clear();
    settle(&mut world);
}

#[rstest]
#[case("allowed", json!(""), "not shared")]
#[case("allowed", json!("tenant-ab,tenant"), "not shared")]
#[case("config", json!({ "plugins": [{ "type": "macvlan" }] }), "uses macvlan")]
#[case("config", json!({ "ipam": { "type": "whereabouts" } }), "own IPAM")]
#[case("range", json!("192.0.2.0/24"), "no valid annotation")]
#[case("range", json!("192.0.2.20-192.0.2.10/24"), "no valid annotation")]
#[case("range", json!("192.0.2.10-192.0.2.255/24"), "no valid annotation")]
#[case("range", json!("10.200.0.10-10.200.0.20/24"), "overlaps")]
#[case("range", json!("192.0.2.2-192.0.2.20/24"), "VIP 192.0.2.5 must be")]
#[case("range", json!("192.0.3.10-192.0.3.20/24"), "VIP 192.0.2.5 must be")]
#[case("routes", json!([{ "to": "10.64.0.0/10", "via": "192.0.2.1" }]), "overlaps")]
#[case("routes", json!([{ "to": "198.51.100.0/24", "via": "192.0.3.1" }]), "gateway")]
#[case("routes", json!([{ "to": "198.51.100.0/24", "via": "192.0.2.5" }]), "also a gateway")]
#[case("name", json!("other"), "lacks the network app")]
fn unusable_network_creates_no_vm(#[case] key: &str, #[case] value: Value, #[case] expected: &str) {
    let mut settings = json!({
        "name": "app", "attachment": "site/lan", "addressing": "Static",
        "allowed": "other, tenant-a", "range": "192.0.2.10-192.0.2.20/24",
    });
    settings[key] = value;
    let annotations = json!({ labels::ALLOWED_NAMESPACES: settings["allowed"], labels::ADDRESS_RANGE: settings["range"] });
    let attachment = json!({
        "metadata": { "namespace": "site", "annotations": annotations },
        "spec": { "config": settings["config"].to_string() },
    });
    let mut world = world(vip_guest(&settings));
    world.networks_mut().attachments.insert(
        "site/lan".to_owned(),
        Probe::Known(from_value(attachment).unwrap()),
    );
    let message = stalled(&mut world, Reason::NetworkUnavailable);
    assert!(message.contains(expected), "{message}");
    assert!(!world.run_until(30, |world, _| !world.running().is_empty()));
}

/// A worker whose kubelet reports, although as not ready, shows that the VIP works.
#[rstest]
#[case::silent(true)]
#[case::reports(false)]
fn no_machine_is_removed_while_no_worker_reports_through_the_vip(#[case] is_silent: bool) {
    let mut world = world(vip_guest(&nic()));
    set_range(&mut world, 8);
    world.infra_mut().hosts.truncate(3);
    settle(&mut world);
    let cut_off = |world: &World| {
        let mut observed = world.observe();
        if let Probe::Known(guest) = &mut observed.guest {
            let node = guest.nodes.get_mut("prod-general-1").unwrap();
            node.ready = false;
            node.taints
                .extend(is_silent.then(|| "node.kubernetes.io/unreachable".to_owned()));
        }
        world.dry_run_with(&observed)
    };
    let unhealthy = cut_off(&world).1;
    world.edit(|guest| {
        guest.status = Some(unhealthy.clone());
        guest.spec.control_plane.machine.cpu = 5;
    });
    world.skip(k8s_openapi::jiff::SignedDuration::from_mins(20));
    let (plan, status) = cut_off(&world);
    let removed: Vec<_> = plan.removals.unwrap().into_keys().collect();
    if is_silent {
        assert_eq!(removed, [""; 0]);
        for type_ in ["Remediating", "UpToDate"] {
            let found = super::spec::condition(&status, type_);
            assert!(
                found.contains("VIP 192.0.2.5, which may be down"),
                "{found}"
            );
        }
    } else {
        assert_eq!(removed, ["prod-cp-1", "prod-general-1"]);
    }
}
