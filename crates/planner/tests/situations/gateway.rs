//! A guest's route claims only its own hostname.

#![cfg(test)]

use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::plan::plan;
use guestcluster_planner::report;
use serde_json::json;

use super::spec::{assert_has, condition, merge, objects};
use super::{prod, settled};

/// The kubeconfig has another host, as after a take-back of a guest whose tenant chose one.
#[test]
fn route_has_only_the_guests_own_hostname() {
    let world = settled(prod().build());
    let mut cluster = world.cluster().unwrap().clone();
    let endpoint = json!({ "type": "External", "gateway": "shared" });
    merge(
        &mut cluster,
        &json!({ "controlPlane": { "endpoint": endpoint } }),
    );
    let decide = |gateway: &str| {
        let settings = Settings {
            gateways: vec![gateway.parse().unwrap()],
            ..Settings::default()
        };
        let desired = Desired::parse(&cluster, &settings).unwrap();
        let (observed, status, now) = (world.observe(), world.status(), world.now());
        let plan = plan(&desired, &observed, &status, now);
        let ready = condition(
            &report::status(&desired, &observed, &plan, &status, now),
            "EndpointReady",
        );
        (
            objects(plan).find(|object| object["kind"] == "TLSRoute"),
            ready,
        )
    };
    let (route, ready) = decide("edge/shared=k8s.example.com");
    let hostname = format!(
        "prod.{}.k8s.example.com",
        cluster.metadata.namespace.as_ref().unwrap()
    );
    assert_eq!(route.unwrap()["spec"]["hostnames"], json!([hostname]));
    assert_has(&ready, "Waiting for Gateway shared");
    let (route, ready) = decide("edge/other=k8s.example.com");
    assert_eq!(route, None);
    assert_has(&ready, "not offered");
}
