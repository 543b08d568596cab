//! Limits on what a guest's LoadBalancer Services take from the infrastructure.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_planner::facts::drift::manifest;
use guestcluster_planner::manifests;
use guestcluster_planner::manifests::mirrors::{mirrors, published_ports};
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::digest::RENDER;
use guestcluster_planner::model::drift::Managed;
use guestcluster_planner::model::observed::Probe;
use guestcluster_simulator::world::World;
use rstest::rstest;
use serde_json::{Value, json};

use super::load_balancers::{
    addresses, backends, condition, planned_mirror, run, service, status, two_workers, with_service,
};

fn ports(numbers: std::ops::Range<u16>) -> Value {
    let ports = numbers.map(|n| {
        json!({ "name": format!("p{n}"), "port": 1000 + n, "nodePort": 30000 + n, "protocol": "TCP" })
    });
    json!({ "spec": { "ports": ports.collect::<Vec<_>>() } })
}

fn source_ranges(count: u16) -> Value {
    let ranges = (0..count).map(|n| format!("192.0.2.{n}/32"));
    json!({ "spec": { "loadBalancerSourceRanges": ranges.collect::<Vec<_>>() } })
}

fn annotation(bytes: usize) -> Value {
    json!({ "metadata": { "annotations": { "exact": "x".repeat(bytes - "exact".len()) } } })
}

fn edit(world: &mut World, patch: &Value) {
    world.services_mut()[0] = service("web", patch).unwrap();
    run(world);
}

#[rstest]
#[case(ports(0..50), ports(0..120), "120 ports")]
#[case(source_ranges(200), source_ranges(201), "201 source ranges")]
#[case(annotation(16384), annotation(16385), "16385 bytes")]
fn service_over_a_limit_changes_no_mirror(
    #[case] at_limit: Value,
    #[case] over: Value,
    #[case] cause: &str,
) {
    let mut world = with_service(two_workers(), &over);
    run(&mut world);
    assert_eq!(mirrors(&world.observe()).count(), 0);
    assert!(status(&mut world, 0).message.contains(cause));
    assert_eq!(condition(&world), "False LoadBalancerRefused");

    edit(&mut world, &at_limit);
    assert_eq!(condition(&world), "True Available");
    let (services, address) = (world.observe().services, addresses(&world));

    edit(&mut world, &over);
    assert_eq!(world.observe().services, services);
    assert_eq!(backends(&world).len(), 2);
    let status = status(&mut world, 0);
    assert_eq!(status.addresses, address);
    assert!(status.message.contains(cause) && status.message.contains("previous settings"));
    assert_eq!(condition(&world), "False LoadBalancerRefused");
    assert!(world.is_idle());
}

fn annotated(key: &str, value: &str) -> Value {
    json!({ "metadata": { "annotations": { key: value } } })
}

#[rstest]
#[case(annotated("metallb.io/address-pool", "internal"), false)]
#[case(annotated("metallb.universe.tf/loadBalancerIPs", "10.0.0.1"), false)]
#[case(annotated("networking.gke.io/load-balancer-type", "Internal"), false)]
#[case(annotated("a.example/azure-load-balancer-internal", "true"), false)]
#[case(annotated("a.example/aws-load-balancer-scheme", "internal"), false)]
#[case(json!({ "spec": { "loadBalancerIP": "10.0.0.1" } }), false)]
#[case(annotated("a.example/azure-load-balancer-internal", "false"), true)]
#[case(annotated("a.example/internal-hostname", "db.internal"), true)]
#[case(annotated("lb.example.com/address-pool", "allowed"), true)]
fn internal_service_gets_no_default_address(#[case] patch: Value, #[case] is_mirrored: bool) {
    let mut world = with_service(two_workers(), &patch);
    run(&mut world);
    assert_eq!(mirrors(&world.observe()).count() == 1, is_mirrored);
    let status = status(&mut world, 0);
    assert_eq!(status.addresses.is_empty(), !is_mirrored);
    assert_eq!(status.reason == "LoadBalancerRefused", !is_mirrored);
}

#[test]
fn pool_that_is_asked_for_later_is_refused_and_changes_no_mirror() {
    let mut world = with_service(two_workers(), &json!({}));
    run(&mut world);
    let services = world.observe().services;
    edit(&mut world, &annotated("metallb.io/address-pool", "a"));
    assert_eq!(world.observe().services, services);
    assert_eq!(condition(&world), "False LoadBalancerRefused");
    assert!(status(&mut world, 0).message.contains("allowedAnnotations"));
    assert!(world.is_idle());
}

#[test]
fn services_of_a_guest_share_the_ports() {
    let mut world = with_service(two_workers(), &ports(0..30));
    for (name, numbers) in [("large", 30..51), ("small", 60..80)] {
        world.services_mut().extend(service(name, &ports(numbers)));
    }
    run(&mut world);
    assert_eq!(published_ports(&world.observe()).len(), 50);
    let message = status(&mut world, 1).message;
    assert!(message.contains("maxPortsPerGuest"), "{message}");
    edit(&mut world, &ports(0..9));
    assert_eq!(condition(&world), "True Available");
}

#[test]
fn mirror_from_before_the_limit_still_follows_its_service() {
    let mut world = with_service(two_workers(), &json!({}));
    run(&mut world);
    let mut observed = world.observe();
    let name = mirrors(&observed).next().unwrap().0.clone();
    let live = (30000..30120).map(|port| ("TCP".to_owned(), port));
    observed.services.get_mut(&name).unwrap().mirrored_ports = Some(live.collect());
    let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
    let policy = manifests::network_policy::network_policy(&desired, &observed).unwrap();
    let digest = policy.body["metadata"]["annotations"][RENDER].as_str();
    let live = observed.network_policies.get_mut(&policy.name).unwrap();
    live.manifest_digest = digest.map(str::to_owned);
    for (numbers, is_applied) in [(1..121, true), (0..121, false)] {
        let services = Vec::from_iter(service("web", &ports(numbers)));
        observed.guest_services = Probe::Known(services);
        let actions = world.dry_run_with(&observed).0.actions;
        let writes = actions
            .iter()
            .filter(|a| !matches!(a, Action::LoadBalancer(_)));
        let writes: Vec<_> = writes.map(|a| matches!(a, Action::Apply(_))).collect();
        assert_eq!(writes, Vec::from_iter(is_applied.then_some(true)));
    }
}

#[test]
fn refused_change_of_traffic_policy_keeps_the_backends() {
    let mut world = with_service(two_workers(), &json!({}));
    run(&mut world);
    let mut local = ports(0..51);
    local["spec"]["externalTrafficPolicy"] = json!("Local");
    edit(&mut world, &local);
    assert_eq!(backends(&world).len(), 2);
}

#[test]
fn forced_cluster_policy_still_selects_only_local_backends() {
    let local = json!({ "spec": { "externalTrafficPolicy": "Local" } });
    let world = with_service(two_workers(), &local);
    let mirror = planned_mirror(&world);
    assert_eq!(mirror.body["spec"]["externalTrafficPolicy"], "Local");
    let mut settings = Settings::default();
    settings.load_balancers.force_cluster_traffic_policy = true;
    let desired = Desired::parse(world.cluster().unwrap(), &settings).unwrap();
    let forced = manifest(&Managed::Mirror(mirror.name), &desired, &world.observe());
    let forced = &forced.unwrap()["spec"];
    assert_eq!(forced["externalTrafficPolicy"], "Cluster");
    assert_eq!(forced["selector"], mirror.body["spec"]["selector"]);
}

#[test]
fn update_of_a_mirror_names_no_ip_family() {
    let mut world = with_service(two_workers(), &json!({}));
    run(&mut world);
    world.services_mut()[0] = service("web", &ports(0..2)).unwrap();
    assert_eq!(planned_mirror(&world).body["spec"].get("ipFamilies"), None);
}

#[test]
fn refused_address_does_not_hold_up_other_settings() {
    let mut world = with_service(two_workers(), &ports(0..1));
    world.edit(|cluster| cluster.spec.load_balancers.fixed_addresses = true);
    run(&mut world);
    let (before, mut patch) = (addresses(&world), ports(0..2));
    patch["spec"]["loadBalancerIP"] = json!("192.0.2.77");
    edit(&mut world, &patch);
    assert_eq!(condition(&world), "False LoadBalancerRefused");
    assert_eq!(status(&mut world, 0).addresses, before);
    assert_eq!(published_ports(&world.observe()).len(), 2);
}

#[test]
fn only_a_fixed_address_is_marked_for_pools_and_kube_vip() {
    let mut world = with_service(two_workers(), &ports(0..1));
    world.edit(|cluster| cluster.spec.load_balancers.fixed_addresses = true);
    world.infra_mut().load_balancer_addresses = Some("198.51.100.0/24".to_owned());
    run(&mut world);
    // After a refusal, the mirror keeps its address and so its pool.
    for (count, address, is_marked) in [
        (2, Some("192.0.2.77"), false),
        (3, Some("198.51.100.1"), true),
        (4, Some("198.51.100.2"), true),
        (5, Some("192.0.2.77"), true),
        (6, None, false),
    ] {
        let mut patch = ports(0..count);
        patch["spec"]["loadBalancerIP"] = json!(address);
        world.services_mut()[0] = service("web", &patch).unwrap();
        // The simulator's load balancer assigns only host names.
        let (name, mut observed) = (planned_mirror(&world).name, world.observe());
        observed.services.get_mut(&name).unwrap().load_balancer = vec!["198.51.100.9".to_owned()];
        let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
        let mirror = manifest(&Managed::Mirror(name), &desired, &observed).unwrap();
        let metadata = &mirror["metadata"];
        assert_eq!(
            metadata["labels"]["guestcluster.dev/fixed-address"] == "true",
            is_marked
        );
        assert_eq!(
            metadata["annotations"].get("kube-vip.io/loadbalancerIPs"),
            is_marked.then(|| &mirror["spec"]["loadBalancerIP"])
        );
        run(&mut world);
    }
}
