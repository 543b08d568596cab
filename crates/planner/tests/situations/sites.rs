//! Guests at sites whose load balancers, drains and webhooks differ from a plain one's.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::EndpointType;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_capacity::Taint;
use guestcluster_placement::Toleration;
use guestcluster_planner::manifests::mirrors::mirrors;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::site::alteration::Guarantees;
use guestcluster_planner::model::site::eviction::DRAIN_TAINT;
use guestcluster_planner::model::site::load_balancing::LoadBalancing;
use guestcluster_simulator::world::{Fault, ReconcileFault, Step, World};
use rstest::rstest;
use serde_json::{from_value, json};

use super::load_balancers::{service, two_workers, with_service};
use super::{prod, settled, until, until_planned, world};

const MEMBER: &str = "prod-cp-1";

fn balancing(world: &mut World) -> &mut LoadBalancing {
    Arc::make_mut(&mut world.infra_mut().load_balancing)
}

/// Runs for ten minutes.
fn run(world: &mut World) {
    for _ in 0..300 {
        world.reconcile_if_due();
        world.advance(1);
    }
    world.reconcile(ReconcileFault::None);
    assert!(world.violations().is_empty(), "{:#?}", world.violations());
}

#[track_caller]
fn assert_condition(status: &GuestClusterStatus, type_: &str, reason: &str, text: &str) {
    let found = status.conditions.iter().find(|c| c.type_ == type_).unwrap();
    assert!(
        found.reason == reason && found.message.contains(text),
        "{found:?}"
    );
}

fn vmis(world: &World) -> Vec<String> {
    world
        .observe()
        .vmis
        .into_values()
        .map(|vmi| vmi.meta.uid)
        .collect()
}

fn host_of(world: &World, machine: &str) -> String {
    world.observe().vmis[machine].host.clone().unwrap()
}

#[rstest]
fn an_older_kubevirt_gets_a_warning(#[values("1.7.4-150700.3.24.2", "v1.6.6")] version: &str) {
    let mut world = world(prod().build());
    world.infra_mut().kubevirt = Some(version.to_owned());
    until(&mut world, World::is_ready);
    assert_condition(&world.status(), "Accepted", "KubeVirtUntested", version);
}

#[test]
fn an_endpoint_takes_no_port_of_the_hosts() {
    let mut world = world(prod().build());
    balancing(&mut world).on_hosts.insert(String::new());
    run(&mut world);
    assert!(world.observe().services.is_empty());
    assert_condition(&world.status(), "Stalled", "HostPortConflict", "NodePort");
    world.edit(|guest| {
        let endpoint = &mut guest.spec.control_plane.endpoint;
        (endpoint.type_, endpoint.host) =
            (EndpointType::NodePort, Some("hosts.example.com".to_owned()));
    });
    until(&mut world, World::is_ready);
}

#[rstest]
#[case(json!({ "port": 7443 }), "EndpointOnHost")]
#[case(json!({ "loadBalancerClass": "example.com/pool" }), "Settled")]
fn another_port_or_class_works(#[case] endpoint: serde_json::Value, #[case] reason: &str) {
    let mut world = world(
        prod()
            .with(|spec| spec.control_plane.endpoint = from_value(endpoint).unwrap())
            .build(),
    );
    balancing(&mut world).on_hosts.insert(String::new());
    until(&mut world, World::is_ready);
    assert_condition(&world.status(), "Accepted", reason, "");
}

#[rstest]
fn existing_services_stay_and_gain_no_port_of_the_hosts(
    #[values(22, 443, 10250, 30080)] port: u16,
) {
    let ports = |ports: &[u16]| {
        let ports = ports
            .iter()
            .map(|port| json!({ "port": port, "nodePort": 30080, "protocol": "TCP" }));
        json!({ "spec": { "ports": ports.collect::<Vec<_>>() } })
    };
    let exposed = |world: &mut World| -> Vec<u16> {
        super::load_balancers::run(world);
        mirrors(&world.observe())
            .flat_map(|(_, live)| &live.exposed_ports)
            .map(|port| port.1)
            .collect()
    };
    let mut world = with_service(two_workers(), &ports(&[2379]));
    assert_eq!(exposed(&mut world), [2379]);
    balancing(&mut world).on_hosts.insert(String::new());
    balancing(&mut world)
        .host_ports
        .insert(("TCP".to_owned(), 443));
    world.services_mut()[0] = service("web", &ports(&[2379, port])).unwrap();
    world.services_mut().extend(service("new", &ports(&[port])));
    assert_eq!(exposed(&mut world), [2379]);
    assert_condition(
        &world.status(),
        "LoadBalancersReady",
        "LoadBalancerRefused",
        "0 of 2",
    );
    world.services_mut()[0] = service("web", &ports(&[2379, 8080])).unwrap();
    assert_eq!(exposed(&mut world), [2379, 8080]);
    assert!(world.is_ready());
}

#[test]
fn an_endpoint_asks_for_its_address_early_and_says_how_to_request_one() {
    let mut world = world(prod().build());
    world.set(Fault::NoLoadBalancer, true);
    balancing(&mut world).only_on_request = true;
    until_planned(&mut world, |action| {
        matches!(action, Action::Apply(service)
            if service.body["metadata"]["annotations"]["kube-vip.io/allow-reconcile-without-endpoints"] == "true")
    });
    run(&mut world);
    assert_condition(
        &world.status(),
        "Ready",
        "EndpointPending",
        "endpoint.annotations",
    );
}

#[test]
fn the_drain_taint_empties_a_host() {
    let mut world = settled(prod().workers("more", 3).build());
    let (host, machines) = (host_of(&world, MEMBER), world.running());
    world.taint_host(&host, true);
    run(&mut world);
    assert!(
        machines.iter().all(|name| host_of(&world, name) != host),
        "{}",
        world.log()
    );
    assert!(world.is_ready());
}

#[rstest]
#[case::own_key(&["example.com/drain"], Some("example.com/drain"), false, true)]
#[case::replaced_key(&[DRAIN_TAINT], Some("example.com/drain"), false, false)]
#[case::tolerated(&[DRAIN_TAINT], None, true, false)]
#[case::returning_host(&[DRAIN_TAINT, "node.kubernetes.io/unreachable"], None, false, false)]
fn only_kubevirts_key_drains(
    #[case] taints: &[&str],
    #[case] key: Option<&str>,
    #[case] tolerates: bool,
    #[case] moves: bool,
) {
    let world = settled(prod().build());
    let mut observed = world.observe();
    observed.infra.evictions.drain_taint = key.map(str::to_owned);
    let taints = taints.iter().map(|key| Taint {
        key: (*key).to_owned(),
        effect: "NoSchedule".to_owned(),
        ..Taint::default()
    });
    observed.infra.hosts[0].taints.extend(taints);
    for vmi in observed.vmis.values_mut().filter(|_| tolerates) {
        vmi.tolerations.push(Toleration {
            exists: true,
            ..Toleration::default()
        });
    }
    let blockers = world.dry_run_with(&observed).0.blockers;
    assert_eq!(
        blockers
            .iter()
            .any(|blocker| blocker.reason == Reason::Evicted),
        moves
    );
}

#[rstest]
#[case::bridged(false, None)]
#[case::migrates(true, None)]
#[case::migration_fails(true, Some(Fault::MigrationsFail))]
#[case::migration_hangs(true, Some(Fault::MigrationsHang))]
fn rebalancing_restarts_no_machine(
    #[case] is_migratable: bool,
    #[case] fault: Option<Fault>,
    #[values(MEMBER, "prod-general-1")] machine: &str,
) {
    let mut world = settled(
        if is_migratable {
            prod().migratable()
        } else {
            prod()
        }
        .build(),
    );
    let (before, host) = (vmis(&world), host_of(&world, machine));
    if let Some(fault) = fault {
        world.set(fault, true);
    }
    // Its launcher is outdated, but this KubeVirt evicts nothing for that.
    world.evict_launcher(machine, true);
    (0..3).for_each(|_| run(&mut world));
    let moves = is_migratable && fault.is_none();
    assert_eq!(
        (vmis(&world), host_of(&world, machine) != host),
        (before, moves)
    );
    assert_condition(
        &world.status(),
        "Reconciling",
        if moves { "Settled" } else { "EvictionDeclined" },
        "",
    );
    assert!(world.is_ready() && world.observe().serving.len() == 3);
}

#[test]
fn an_update_of_kubevirt_restarts_machines_in_the_window() {
    let mut world = settled(prod().build());
    let before = vmis(&world);
    world.infra_mut().evictions.updates_by_eviction = true;
    world.step(Step::CloseWindow(true));
    for machine in world.running() {
        world.evict_launcher(&machine, true);
    }
    run(&mut world);
    assert_eq!(vmis(&world), before);
    assert_condition(&world.status(), "Reconciling", "EvictionDeclined", "frozen");
    world.step(Step::CloseWindow(false));
    assert_condition(
        &world.dry_run().1,
        "Reconciling",
        "Evicted",
        "(KubeVirt update)",
    );
    run(&mut world);
    assert!(vmis(&world).iter().all(|uid| !before.contains(uid)) && world.is_ready());
}

#[rstest]
#[case(json!({ "domain": { "resources": { "requests": { "cpu": "4000m", "memory": "9Gi" } } } }), "Settled", "")]
#[case(json!({ "domain": { "resources": { "requests": { "memory": "1Gi" } } } }), "MachineAltered", "memory 1Gi instead of")]
#[case(json!({ "domain": { "cpu": {} } }), "MachineAltered", "no dedicated CPUs")]
#[case(json!({ "evictionStrategy": "LiveMigrate" }), "MachineAltered", "quorum")]
fn a_weakened_vm_is_reported_and_left_alone(
    #[case] spec: serde_json::Value,
    #[case] reason: &str,
    #[case] text: &str,
) {
    let world = settled(prod().build());
    let mut observed = world.observe();
    observed.vmis.get_mut(MEMBER).unwrap().guarantees = Guarantees::of(&from_value(spec).unwrap());
    let (plan, status) = world.dry_run_with(&observed);
    assert_eq!(plan.actions, []);
    assert_condition(&status, "Accepted", reason, text);
    assert_condition(&status, "Ready", "Available", "");
}

#[test]
fn a_closing_window_ends_the_wait_for_another_worker() {
    let mut world = settled(two_workers().build());
    world.infra_mut().evictions.updates_by_eviction = true;
    for machine in ["g-w-1", "g-w-2"] {
        world.evict_launcher(machine, true);
    }
    let is_held = |world: &World| {
        world.status().workers[0]
            .machines
            .iter()
            .any(|m| m.eviction_held_since.is_some())
    };
    until(&mut world, is_held);
    world.step(Step::CloseWindow(true));
    run(&mut world);
    assert!(!is_held(&world));
}

#[test]
fn an_endpoint_cannot_ask_for_the_address_of_a_host() {
    let endpoint =
        json!({ "annotations": { "kube-vip.io/loadbalancerIPs": "192.0.2.9, 192.0.2.1" } });
    let mut world = world(
        prod()
            .with(|spec| spec.control_plane.endpoint = from_value(endpoint).unwrap())
            .build(),
    );
    balancing(&mut world)
        .host_addresses
        .insert("192.0.2.1".to_owned());
    run(&mut world);
    assert!(world.observe().services.is_empty());
    assert_condition(&world.status(), "Stalled", "HostPortConflict", "192.0.2.1");
}
