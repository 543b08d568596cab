//! The control-plane endpoint and its Service.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_cluster_api::serve::action::Action;
use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_cluster_api::serve::plan;
use guestcluster_external_apis::capk::{Endpoint, KubevirtCluster, KubevirtClusterSpec};
use guestcluster_external_apis::core::SlimServicePort;
use serde_json::{Value, json};

use super::kinds;
use super::world::World;

/// Builds a Cluster with a user-supplied endpoint.
fn with_endpoint(host: &str, port: i32) -> World {
    let mut world = World::new(Schema::V1Beta1);
    let infra = world.observed.infra.as_mut().unwrap();
    infra.spec.control_plane_endpoint = Some(Endpoint {
        host: host.to_owned(),
        port,
    });
    world
}

fn endpoint(world: &World) -> (String, i32) {
    let infra = world.observed.infra.clone().unwrap();
    let endpoint = infra.spec.control_plane_endpoint.unwrap();
    (endpoint.host, endpoint.port)
}

const EARLY_ADDRESS: &str = "kube-vip.io/allow-reconcile-without-endpoints";

#[test]
fn only_a_new_service_of_an_ipv4_cluster_requests_ipv4() {
    for (cidrs, expected) in [
        (json!(["10.243.0.0/16", "fd00::/56"]), json!(["IPv4"])),
        (json!(["fd00::/56", "10.243.0.0/16"]), Value::Null),
        (json!([]), Value::Null),
    ] {
        let mut world = World::new(Schema::V1Beta1);
        let network = serde_json::from_value(json!({ "pods": { "cidrBlocks": cidrs } }));
        world
            .observed
            .cluster
            .as_mut()
            .unwrap()
            .spec
            .cluster_network = network.unwrap();
        world.service_type("ClusterIP");
        world.step();
        assert_eq!(world.applied["spec"]["ipFamilies"], expected);
        world.service_type("LoadBalancer");
        world.step();
        assert_eq!(world.applied["spec"]["type"], "LoadBalancer");
        assert_eq!(world.applied["spec"].get("ipFamilies"), None);
    }
}

#[test]
fn keeps_user_endpoint() {
    let mut world = with_endpoint("api.example.org", 443);
    world.step();
    world.load_balancer("10.9.9.9");
    assert_eq!(world.step(), []);
    assert_eq!(endpoint(&world), ("api.example.org".to_owned(), 443));
    assert_eq!(world.cluster_reason(), "");
}

#[test]
fn defaults_host_from_service() {
    let mut world = with_endpoint("", 16443);
    world.step();
    world.load_balancer("10.9.9.9");
    assert_eq!(kinds(&world.step()), ["SetEndpoint"]);
    assert_eq!(endpoint(&world), ("10.9.9.9".to_owned(), 16443));
}

#[test]
fn accepts_load_balancer_hostname() {
    let mut world = World::new(Schema::V1Beta1);
    world.step();
    let status = json!({ "loadBalancer": { "ingress": [{ "hostname": "lb.example.org" }] } });
    world.observed.service.as_mut().unwrap().status = serde_json::from_value(status).unwrap();
    world.step();
    assert_eq!(endpoint(&world), ("lb.example.org".to_owned(), 6443));
}

#[test]
fn does_not_request_user_supplied_ip() {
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
fn records_existing_service_ip() {
    let mut world = World::settled(Schema::V1Beta1, 0, 0);
    // As left by CAPK.
    world.observed.infra.as_mut().unwrap().metadata.annotations = None;
    assert_eq!(kinds(&world.step()), ["KeepAddress"]);
    assert_eq!(world.step(), []);
    world.observed.service = None;
    world.step();
    assert_eq!(world.applied["spec"]["loadBalancerIP"], "10.9.9.9");
}

#[test]
fn metallb_annotation_suppresses_load_balancer_ip() {
    let mut world = World::settled(Schema::V1Beta1, 0, 0);
    let infra = world.observed.infra.as_mut().unwrap();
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
fn parses_omitted_optional_fields() {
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
fn waits_for_load_balancer() {
    let mut world = with_endpoint("", 6443);
    world.step();
    world.step();
    let message = world.cluster_message();
    assert!(message.contains("load balancer address"), "{message}");
}

#[test]
fn repeated_actions_back_off() {
    let mut world = World::settled(Schema::V1Beta1, 0, 0);
    world.observed.service.as_mut().unwrap().metadata.labels = None;
    let plan = plan(&world.observed, world.now);
    assert_eq!(kinds(&plan.actions), ["ApplyService"]);
    assert_eq!(plan.next_requeue(&[], world.now), Some(world.now));
    let again = plan.next_requeue(&plan.actions, world.now).unwrap();
    assert!(again > world.now);
}

#[test]
fn keeps_extra_service_ports() {
    let mut world = World::settled(Schema::V1Beta1, 0, 0);
    let ports = &mut world.observed.service.as_mut().unwrap().spec.ports;
    let port = SlimServicePort {
        port: 8132,
        ..SlimServicePort::default()
    };
    ports.insert(0, port);
    assert_eq!(world.step(), []);
}

#[test]
fn restores_changed_or_deleted_service() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.observed.service.as_mut().unwrap().spec.selector = Some(BTreeMap::new());
    assert_eq!(kinds(&world.step()), ["ApplyService"]);
    assert_eq!(world.step(), []);
    world.observed.service = None;
    let Some(Action::ApplyService(body)) = world.step().into_iter().next() else {
        panic!("the Service was not recreated");
    };
    assert_eq!(
        body["spec"]["loadBalancerIP"], "10.9.9.9",
        "the guest uses this address"
    );
    assert_eq!(world.cluster_reason(), "LoadBalancerProvisioningFailed");
    world.load_balancer("10.9.9.10");
    assert_eq!(world.step(), []);
    let message = world.cluster_message();
    assert!(
        message.contains("10.9.9.10") && message.contains("use 10.9.9.9"),
        "{message}"
    );
    world.load_balancer("10.9.9.9");
    world.step();
    assert_eq!(world.cluster_reason(), "");
}

#[test]
fn rejects_invalid_service_settings() {
    let reported = |change: fn(&mut World)| {
        let mut world = World::new(Schema::V1Beta1);
        change(&mut world);
        let actions = world.step();
        assert!(!kinds(&actions).contains(&"ApplyService"), "{actions:?}");
        world.cluster_message()
    };
    let long = reported(|world| world.observed.name = "n".repeat(61));
    assert!(long.contains("at most 60"), "{long}");
    let node_port = reported(|world| world.service_type("NodePort"));
    assert!(
        node_port.contains("spec.controlPlaneEndpoint"),
        "{node_port}"
    );
    let external = reported(|world| world.service_type("ExternalName"));
    assert!(external.contains("LoadBalancer"), "{external}");
    let conflicting_cluster =
        reported(|world| world.observed.conflicting_cluster = Some("another/c".to_owned()));
    assert!(
        conflicting_cluster.contains("another/c"),
        "{conflicting_cluster}"
    );
}

#[test]
fn uses_endpoint_port_as_node_port() {
    let mut world = World::new(Schema::V1Beta1);
    world.service_type("NodePort");
    let endpoint = Endpoint {
        host: "hosts.example.org".to_owned(),
        port: 31443,
    };
    world
        .observed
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

/// Builds a working Cluster with a NodePort Service, as CAPK leaves it.
fn left_by_capk(host: &str, port: i32) -> World {
    let mut world = with_endpoint(host, port);
    world.service_type("NodePort");
    world.set_provisioned();
    let infra = world.observed.infra.as_mut().unwrap();
    infra.status.get_or_insert_default().ready = true;
    let service = json!({
        "metadata": { "name": "c-lb", "namespace": "ns", "labels": { labels::CAPI_CLUSTER: "c" } },
        "spec": {
            "type": "NodePort", "clusterIP": "10.96.0.9",
            "ports": [{ "port": 6443, "nodePort": 30100 }],
        },
    });
    world.observed.service = serde_json::from_value(service).unwrap();
    world
}

#[test]
fn keeps_capk_cluster_ip_endpoint() {
    let mut world = left_by_capk("10.96.0.9", 6443);
    for is_lost in [false, true] {
        if is_lost {
            world.observed.service = None;
            world.step();
            assert_eq!(world.applied["spec"]["clusterIP"], "10.96.0.9");
        }
        while !world.step().is_empty() {}
        assert_eq!(world.cluster_reason(), "", "{}", world.cluster_message());
        assert_eq!(endpoint(&world), ("10.96.0.9".to_owned(), 6443));
    }
}

#[test]
fn keeps_proxied_node_port() {
    for port in [443, 6443, 31443] {
        let mut world = left_by_capk("api.example.org", port);
        while !world.step().is_empty() {}
        assert_eq!(world.cluster_reason(), "", "{}", world.cluster_message());
        assert_eq!(world.applied["spec"]["ports"][0]["nodePort"], 30100);
        world.observed.service = None;
        world.step();
        assert_eq!(world.applied["spec"]["ports"][0]["nodePort"], 30100);
        assert_eq!(endpoint(&world), ("api.example.org".to_owned(), port));
    }
}

#[test]
fn uninitialized_guest_gets_endpoint_port() {
    let mut world = left_by_capk("hosts.example.org", 31443);
    world.observed.cluster.as_mut().unwrap().status = None;
    while !world.step().is_empty() {}
    assert_eq!(world.applied["spec"]["ports"][0]["nodePort"], 31443);
}

#[test]
fn rejects_type_change_that_breaks_endpoint() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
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
    assert!(world.observed.infra.unwrap().status.unwrap().ready);
}

#[test]
fn removes_annotation_that_left_the_template() {
    let mut world = World::settled(Schema::V1Beta1, 0, 0);
    for annotations in [Some([("a".to_owned(), "b".to_owned())].into()), None] {
        let spec = &mut world.observed.infra.as_mut().unwrap().spec;
        spec.control_plane_service_template
            .metadata
            .annotations
            .clone_from(&annotations);
        world.step();
        let mut expected = annotations.unwrap_or_default();
        expected.insert(EARLY_ADDRESS.to_owned(), "true".to_owned());
        let service = world.observed.service.as_ref().unwrap();
        assert_eq!(service.metadata.annotations, Some(expected));
    }
}

#[test]
fn repairs_backends_unless_an_older_release_wrote_the_service() {
    let edits = [("/spec/ports/0", "targetPort"), ("/spec/selector", "extra")];
    for (parent, key) in edits {
        for is_older in [false, true] {
            let mut world = World::settled(Schema::V1Beta1, 0, 0);
            let mut service = json!(world.observed.service);
            service.pointer_mut(parent).unwrap()[key] = json!("other");
            if is_older {
                let labels = service["metadata"]["labels"].as_object_mut().unwrap();
                labels.remove(guestcluster_planner::model::digest::RENDER);
            }
            world.observed.service = serde_json::from_value(service).unwrap();
            assert_eq!(world.step().is_empty(), is_older, "{key}");
        }
    }
}

#[test]
fn a_load_balancer_takes_no_port_of_the_hosts_and_needs_no_backend() {
    let mut world = World::new(Schema::V1Beta1);
    world.service_type("LoadBalancer");
    let plain = world.observed.load_balancing.clone();
    std::sync::Arc::make_mut(&mut world.observed.load_balancing)
        .on_hosts
        .insert(String::new());
    world.step();
    assert!(world.observed.service.is_none());
    assert_eq!(world.cluster_reason(), "LoadBalancerProvisioningFailed");
    world.observed.load_balancing = plain;
    world.step();
    assert_eq!(
        world.applied["metadata"]["annotations"][EARLY_ADDRESS],
        "true"
    );
}
