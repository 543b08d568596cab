//! Where the guest's API is.

use std::collections::BTreeMap;

use guestcluster_bridge::capi;
use guestcluster_bridge::serve::{Action, Dialect, plan};
use guestcluster_foreign::capk::{Endpoint, KubevirtCluster, KubevirtClusterSpec};
use guestcluster_foreign::core::SlimServicePort;
use serde_json::{Value, json};

use super::kinds;
use super::world::World;

/// A Cluster whose endpoint its user wrote so.
fn with_endpoint(host: &str, port: i32) -> World {
    let mut world = World::new(Dialect::V1Beta1);
    let infra = world.seen.infra.as_mut().unwrap();
    infra.spec.control_plane_endpoint = Some(Endpoint {
        host: host.to_owned(),
        port,
    });
    world
}

fn endpoint(world: &World) -> (String, i32) {
    let infra = world.seen.infra.clone().unwrap();
    let endpoint = infra.spec.control_plane_endpoint.unwrap();
    (endpoint.host, endpoint.port)
}

#[test]
fn an_endpoint_that_a_person_wrote_stays() {
    let mut world = with_endpoint("api.example.org", 443);
    world.step();
    world.load_balancer("10.9.9.9");
    assert_eq!(world.step(), []);
    assert_eq!(endpoint(&world), ("api.example.org".to_owned(), 443));
    assert_eq!(world.cluster_reason(), "");
}

#[test]
fn a_port_alone_gets_the_host_of_the_service() {
    let mut world = with_endpoint("", 16443);
    world.step();
    world.load_balancer("10.9.9.9");
    assert_eq!(kinds(&world.step()), ["SetEndpoint"]);
    assert_eq!(endpoint(&world), ("10.9.9.9".to_owned(), 16443));
}

#[test]
fn the_name_of_a_load_balancer_is_an_endpoint() {
    let mut world = World::new(Dialect::V1Beta1);
    world.step();
    let status = json!({ "loadBalancer": { "ingress": [{ "hostname": "lb.example.org" }] } });
    world.seen.service.as_mut().unwrap().status = serde_json::from_value(status).unwrap();
    world.step();
    assert_eq!(endpoint(&world), ("lb.example.org".to_owned(), 6443));
}

#[test]
fn an_address_that_a_person_wrote_is_not_asked_of_the_service() {
    for (type_, field) in [
        ("ClusterIP", "clusterIP"),
        ("LoadBalancer", "loadBalancerIP"),
    ] {
        let mut world = with_endpoint("192.0.2.1", 6443);
        world.service_type(type_);
        world.step();
        assert_eq!(world.applied["spec"].get(field), None, "{type_}");
        world.load_balancer("10.9.9.9");
        assert_eq!(world.step(), [], "{type_}");
        assert_eq!(world.step(), [], "{type_}");
        assert_eq!(world.cluster_reason(), "", "{type_}");
    }
}

#[test]
fn an_address_that_the_service_had_is_kept_whoever_told_it() {
    let mut world = World::settled(Dialect::V1Beta1, 0, 0);
    // As another provider leaves it.
    world.seen.infra.as_mut().unwrap().metadata.annotations = None;
    assert_eq!(kinds(&world.step()), ["KeepAddress"]);
    assert_eq!(world.step(), []);
    world.seen.service = None;
    world.step();
    assert_eq!(world.applied["spec"]["loadBalancerIP"], "10.9.9.9");
}

#[test]
fn an_address_that_an_annotation_chooses_is_not_asked_for_twice() {
    let mut world = World::settled(Dialect::V1Beta1, 0, 0);
    let infra = world.seen.infra.as_mut().unwrap();
    let choice = (
        "metallb.io/loadBalancerIPs".to_owned(),
        "10.9.9.9".to_owned(),
    );
    let template = &mut infra.spec.control_plane_service_template;
    template.metadata.annotations = Some(BTreeMap::from([choice]));
    assert_eq!(kinds(&world.step()), ["ApplyService"]);
    assert_eq!(world.applied["spec"].get("loadBalancerIP"), None);
}

#[test]
fn what_the_definitions_let_a_user_leave_out_may_be_left_out() {
    let read = |spec: Value| {
        let object = json!({ "metadata": { "name": "c" }, "spec": spec });
        serde_json::from_value::<KubevirtCluster>(object)
            .unwrap()
            .spec
    };
    let nothing = KubevirtClusterSpec::default();
    assert_eq!(
        read(json!({ "controlPlaneServiceTemplate": { "metadata": null } })),
        nothing
    );
    let bare = serde_json::from_value::<KubevirtCluster>(json!({ "metadata": { "name": "c" } }));
    assert_eq!(bare.unwrap().spec, nothing);
}

#[test]
fn a_load_balancer_without_an_address_is_not_available() {
    let mut world = with_endpoint("", 6443);
    world.step();
    world.step();
    let message = world.cluster_message();
    assert!(message.contains("waits for the address"), "{message}");
}

#[test]
fn what_changes_nothing_is_not_done_again_at_once() {
    let mut world = World::settled(Dialect::V1Beta1, 0, 0);
    world.seen.service.as_mut().unwrap().metadata.labels = None;
    let plan = plan(&world.seen, world.now);
    assert_eq!(kinds(&plan.actions), ["ApplyService"]);
    assert_eq!(plan.next_look(&[], world.now), Some(world.now));
    let again = plan.next_look(&plan.actions, world.now).unwrap();
    assert!(again > world.now);
}

#[test]
fn a_port_that_somebody_added_to_the_service_stays() {
    let mut world = World::settled(Dialect::V1Beta1, 0, 0);
    let ports = &mut world.seen.service.as_mut().unwrap().spec.ports;
    let port = SlimServicePort {
        port: 8132,
        node_port: None,
    };
    ports.insert(0, port);
    assert_eq!(world.step(), []);
}

#[test]
fn a_service_that_was_changed_or_lost_is_made_as_it_was() {
    let mut world = World::settled(Dialect::V1Beta1, 1, 0);
    world.seen.service.as_mut().unwrap().spec.selector = Some(BTreeMap::new());
    assert_eq!(kinds(&world.step()), ["ApplyService"]);
    assert_eq!(world.step(), []);
    world.seen.service = None;
    let Some(Action::ApplyService(body)) = world.step().into_iter().next() else {
        panic!("it is not made again");
    };
    assert_eq!(
        body["spec"]["loadBalancerIP"], "10.9.9.9",
        "its guest knows that address"
    );
    assert_eq!(world.cluster_reason(), "LoadBalancerProvisioningFailed");
    world.load_balancer("10.9.9.10");
    assert_eq!(world.step(), []);
    let message = world.cluster_message();
    assert!(
        message.contains("10.9.9.10") && message.contains("know 10.9.9.9"),
        "{message}"
    );
    world.load_balancer("10.9.9.9");
    world.step();
    assert_eq!(world.cluster_reason(), "");
}

#[test]
fn what_cannot_work_is_refused_with_what_to_write_instead() {
    let told = |change: fn(&mut World)| {
        let mut world = World::new(Dialect::V1Beta1);
        change(&mut world);
        let actions = world.step();
        assert!(!kinds(&actions).contains(&"ApplyService"), "{actions:?}");
        world.cluster_message()
    };
    let long = told(|world| world.seen.name = "n".repeat(61));
    assert!(long.contains("at most 60"), "{long}");
    let node_port = told(|world| world.service_type("NodePort"));
    assert!(
        node_port.contains("spec.controlPlaneEndpoint"),
        "{node_port}"
    );
    let external = told(|world| world.service_type("ExternalName"));
    assert!(external.contains("LoadBalancer"), "{external}");
    let namesake = told(|world| world.seen.namesake = Some("another/c".to_owned()));
    assert!(namesake.contains("another/c"), "{namesake}");
}

#[test]
fn a_node_port_is_the_port_of_the_endpoint() {
    let mut world = World::new(Dialect::V1Beta1);
    world.service_type("NodePort");
    let endpoint = Endpoint {
        host: "hosts.example.org".to_owned(),
        port: 31443,
    };
    world
        .seen
        .infra
        .as_mut()
        .unwrap()
        .spec
        .control_plane_endpoint = Some(endpoint);
    world.step();
    assert_eq!(world.applied["spec"]["ports"][0]["nodePort"], 31443);
    world.step();
    assert_eq!(world.cluster_reason(), "");
}

/// A Cluster that works behind a Service of type NodePort, as CAPK leaves it.
fn left_by_capk(host: &str, port: i32) -> World {
    let mut world = with_endpoint(host, port);
    world.service_type("NodePort");
    world.infrastructure_is_provisioned();
    let infra = world.seen.infra.as_mut().unwrap();
    infra.status.get_or_insert_default().ready = true;
    let service = json!({
        "metadata": { "name": "c-lb", "namespace": "ns", "labels": { capi::CLUSTER_NAME: "c" } },
        "spec": {
            "type": "NodePort", "clusterIP": "10.96.0.9",
            "ports": [{ "port": 6443, "nodePort": 30100 }],
        },
    });
    world.seen.service = serde_json::from_value(service).unwrap();
    world
}

#[test]
fn an_endpoint_that_capk_wrote_before_a_node_port_stays_and_is_made_again() {
    let mut world = left_by_capk("10.96.0.9", 6443);
    for is_lost in [false, true] {
        if is_lost {
            world.seen.service = None;
            world.step();
            assert_eq!(world.applied["spec"]["clusterIP"], "10.96.0.9");
        }
        while !world.step().is_empty() {}
        assert_eq!(world.cluster_reason(), "", "{}", world.cluster_message());
        assert_eq!(endpoint(&world), ("10.96.0.9".to_owned(), 6443));
    }
}

#[test]
fn a_port_on_hosts_to_which_somebody_leads_clients_stays_and_is_made_again() {
    for port in [443, 6443, 31443] {
        let mut world = left_by_capk("api.example.org", port);
        while !world.step().is_empty() {}
        assert_eq!(world.cluster_reason(), "", "{}", world.cluster_message());
        assert_eq!(world.applied["spec"]["ports"][0]["nodePort"], 30100);
        world.seen.service = None;
        world.step();
        assert_eq!(world.applied["spec"]["ports"][0]["nodePort"], 30100);
        assert_eq!(endpoint(&world), ("api.example.org".to_owned(), port));
    }
}

#[test]
fn a_guest_that_never_answered_gets_the_port_of_its_endpoint() {
    let mut world = left_by_capk("hosts.example.org", 31443);
    world.seen.cluster.as_mut().unwrap().status = None;
    while !world.step().is_empty() {}
    assert_eq!(world.applied["spec"]["ports"][0]["nodePort"], 31443);
}

#[test]
fn a_service_keeps_its_type_where_the_endpoint_would_lead_nowhere_with_another() {
    let mut world = World::settled(Dialect::V1Beta1, 1, 0);
    world.service_type("NodePort");
    assert_eq!(world.step(), []);
    let message = world.cluster_message();
    assert!(message.contains("spec.controlPlaneEndpoint"), "{message}");
}

#[test]
fn a_user_supplied_endpoint_does_not_wait_for_the_load_balancer() {
    let mut world = with_endpoint("api.example.org", 6443);
    world.step();
    assert_ne!(world.cluster_reason(), "", "the Service comes first");
    assert_eq!(world.step(), []);
    assert!(world.seen.infra.unwrap().status.unwrap().ready);
}
