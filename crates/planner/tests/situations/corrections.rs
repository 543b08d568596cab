//! Mistakes that keep a machine from being created, or from joining.

#![cfg(test)]

use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::digest::RENDER;
use guestcluster_planner::model::gateway::Route;
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_planner::plan::plan;
use guestcluster_planner::report;
use guestcluster_simulator::world::World;
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;
use serde_json::{Value, json};

use super::classes::Site;
use super::spec::{assert_has, condition, guest, merge, run};
use super::{MAX_TICKS, prod, settled, until, world};

fn endpoint(fields: &Value) -> Value {
    json!({ "controlPlane": { "endpoint": fields } })
}

/// Runs a guest for which no host is ready.
fn without_machines(patch: &Value) -> World {
    let mut world = world(guest(patch));
    let hosts = std::mem::take(&mut world.infra_mut().hosts);
    assert_eq!(
        run(&mut world, "VirtualMachine"),
        [] as [serde_json::Value; 0]
    );
    assert_eq!(world.status().control_plane.machines, []);
    world.infra_mut().hosts = hosts;
    world
}

#[test]
fn first_machine_gets_the_corrected_endpoint() {
    let mut world = without_machines(&json!({}));
    let patch = endpoint(&json!({ "type": "External", "host": "a.example.com", "port": 443 }));
    world.edit(|cluster| merge(cluster, &patch));
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(world.status().endpoint.unwrap(), "a.example.com:443");
    assert_eq!(world.running(), ["prod-cp-1"]);
}

#[rstest]
#[case(json!({}), true)]
#[case(json!({ "initialised": true }), false)]
#[case(json!({ "originalUID": "a" }), false)]
#[case(json!({ "controlPlane": { "machines": [{ "name": "g-cp-1", "phase": "Wanted" }] } }), false)]
fn classed_guest_corrects_its_port_until_it_has_a_machine(
    #[case] patch: Value,
    #[case] is_accepted: bool,
) {
    let site =
        Site::new(&json!({ "allowedOverrides": [{ "path": "controlPlane.endpoint.port" }] }));
    let mut guest = site.create("g");
    let mut status = json!(guest.status);
    json_patch::merge(&mut status, &patch);
    guest.status = serde_json::from_value(status).unwrap();
    let rejection = site.edit(&mut guest, &endpoint(&json!({ "port": 443 })));
    assert_eq!(rejection.is_empty(), is_accepted, "{rejection}");
}

fn actions(world: &World, observed: &Observed, fields: &Value) -> Vec<Action> {
    let mut cluster = world.cluster().unwrap().clone();
    merge(&mut cluster, &endpoint(fields));
    let settings = Settings {
        gateways: vec!["edge/new=new.example.com".parse().unwrap()],
        ..Settings::default()
    };
    let desired = Desired::parse(&cluster, &settings).unwrap();
    plan(&desired, observed, &world.status(), world.now()).actions
}

fn deletes(actions: &[Action], kind: Kind) -> bool {
    actions
        .iter()
        .any(|action| matches!(action, Action::Delete { object, .. } if object.kind == kind))
}

#[test]
fn corrected_gateway_must_accept_its_own_hostname() {
    let namespace = guest(&json!({})).metadata.namespace.unwrap();
    let host = |gateway: &str| format!("prod.{namespace}.{gateway}.example.com");
    let world = without_machines(&endpoint(
        &json!({ "type": "External", "host": host("old") }),
    ));
    let mut observed = world.observe();
    observed.route.get_or_insert_default().is_accepted = true;
    let fields = json!({ "host": null, "gateway": "new", "port": 443 });
    let starts = |observed: &Observed| {
        let planned = actions(&world, observed, &fields);
        planned
            .iter()
            .any(|action| matches!(action, Action::RecordOrdinals(_)))
    };

    let planned = actions(&world, &observed, &fields);
    let route = planned.iter().find_map(|action| match action {
        Action::Apply(object) if object.kind == Kind::TlsRoute => Some(&object.body),
        _ => None,
    });
    let route = route.unwrap();
    assert_eq!(route["spec"]["hostnames"], json!([host("new")]));
    assert!(deletes(&planned, Kind::Secret) && !starts(&observed));

    observed.secrets.remove("prod-kubeconfig").unwrap();
    assert!(!starts(&observed), "only the old route was accepted");
    let digest = route["metadata"]["annotations"][RENDER].as_str();
    observed.route.as_mut().unwrap().manifest_digest = digest.map(str::to_owned);
    assert!(starts(&observed));
}

#[test]
fn removed_gateway_leaves_no_route() {
    let world = without_machines(&json!({}));
    let mut observed = world.observe();
    observed.route = Some(Route::default());
    assert!(deletes(
        &actions(&world, &observed, &json!({})),
        Kind::TlsRoute
    ));
}

#[test]
fn join_reports_a_missing_cluster_info() {
    let mut world = settled(prod().build());
    let stalled = |world: &World| {
        let mut observed = world.observe();
        if let Probe::Known(guest) = &mut observed.guest {
            guest.server = None;
        }
        let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
        let (status, later) = (world.status(), world.now() + SignedDuration::from_secs(150));
        let plan = plan(&desired, &observed, &status, later);
        condition(
            &report::status(&desired, &observed, &plan, &status, later),
            "Stalled",
        )
    };
    assert_has(&stalled(&world), "False");
    world.edit(|cluster| cluster.spec.workers[0].replicas += 1);
    until(&mut world, |world| {
        let vmi = world.observe().vmis.remove("prod-general-2");
        vmi.is_some_and(|vmi| vmi.phase == "Running")
    });
    assert_has(&stalled(&world), "kube-public/cluster-info");
}
