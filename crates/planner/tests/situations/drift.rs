//! Managed objects that others delete or alter.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::labels;
use guestcluster_api::spec::EndpointType;
use guestcluster_planner::facts::drift::{managed, manifest};
use guestcluster_planner::features::drift::compare;
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::drift::{Finding, Managed, State};
use guestcluster_planner::model::observed::Observed;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::World;
use rstest::rstest;
use serde_json::json;

use super::settled;
use super::spec::{assert_has, condition, guest, objects};

fn migratable() -> World {
    settled(cluster("prod").workers("w", 1).migratable().build())
}

fn desired(world: &World) -> Desired {
    Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap()
}

fn with_finding(world: &World, object: &Managed, state: State) -> Observed {
    let mut observed = world.observe();
    let checked = managed(&desired(world), &observed);
    assert!(checked.iter().any(|(checked, _)| checked == object));
    let finding = Finding {
        state,
        due: true,
        deferred: false,
    };
    observed.drift.insert(object.clone(), finding);
    observed
}

#[rstest]
#[case(Managed::Endpoint, "Service prod-api")]
#[case(Managed::MigrationPolicy, "MigrationPolicy")]
#[case(Managed::Kubeconfig, "Secret prod-kubeconfig")]
#[case(Managed::KubeconfigRole, "Secret prod-kubeconfig")]
#[case(Managed::Address("prod-cp-1".into()), "Service prod-cp-1")]
#[case(Managed::AddressSlice("prod-w-1".into()), "EndpointSlice prod-w-1")]
#[case(Managed::Flannel("ConfigMap".into()), "CNI")]
#[case(Managed::Flannel("ClusterRoleBinding".into()), "CNI")]
#[case(Managed::KubeadmConfig, "kubeadm-config")]
fn repairs_only_objects_that_have_matched(#[case] object: Managed, #[case] written: &str) {
    let mut world = migratable();
    let mut drifted = with_finding(&world, &object, State::Missing);
    let (plan, status) = world.dry_run_with(&drifted);
    assert_eq!(plan.actions, []);
    assert_has(&condition(&status, "InSync"), labels::REPAIR_DRIFT);
    assert_has(&condition(&status, "Ready"), "True");

    let mut annotated = world.clone();
    let annotation = [(labels::REPAIR_DRIFT.to_owned(), "true".to_owned())];
    annotated.edit(|cluster| cluster.metadata.annotations = Some(annotation.into()));
    let (_, status) = world.dry_run_with(&with_finding(&world, &object, State::Matches));
    world.edit(|cluster| cluster.status = Some(status));
    for world in [&world, &annotated] {
        let actions = world.dry_run_with(&drifted).0.actions;
        assert_eq!(actions.len(), 1);
        assert_has(&actions[0].subject(), written);
    }
    let repair = world.dry_run_with(&drifted).0.actions[0].id();
    drifted.drift.get_mut(&object).unwrap().due = false;
    assert_eq!(world.dry_run_with(&drifted).0.actions, []);

    drifted.rejections.insert(repair, "denied".to_owned());
    let (_, status) = world.dry_run_with(&drifted);
    assert_has(&condition(&status, "Reconciling"), "denied");
}

#[rstest]
#[case(Managed::CoreDns, State::Missing, "coredns Deployment is missing")]
#[case(Managed::KubeProxy, State::Missing, "kube-proxy DaemonSet is missing")]
#[case(Managed::KubeconfigRole, State::Altered(".rules".into()), "differs at .rules: revert")]
#[case(Managed::Endpoint, State::Unknown, "Unknown")]
fn reports_what_it_cannot_repair(
    #[case] object: Managed,
    #[case] state: State,
    #[case] message: &str,
) {
    let world = migratable();
    let (_, status) = world.dry_run_with(&with_finding(&world, &object, state));
    assert_has(&condition(&status, "InSync"), message);
}

#[test]
fn keeps_in_sync_until_a_restarted_operator_has_read_every_object() {
    let mut world = migratable();
    let deferred = Finding {
        deferred: true,
        ..Finding::default()
    };
    let mut restarted = world.observe();
    restarted.drift.insert(Managed::Endpoint, deferred.clone());
    let (_, status) = world.dry_run_with(&restarted);
    assert_has(&condition(&status, "InSync"), "No drift found");

    let mut drifted = with_finding(&world, &Managed::CoreDns, State::Missing);
    drifted.drift.insert(Managed::Endpoint, deferred);
    let (_, status) = world.dry_run_with(&drifted);
    assert_has(&condition(&status, "InSync"), "coredns");

    world.edit(|cluster| cluster.status = Some(status));
    let (_, status) = world.dry_run_with(&restarted);
    assert_has(&condition(&status, "InSync"), "coredns");
}

#[test]
fn detects_resized_vm() {
    let world = migratable();
    let (desired, object) = (desired(&world), Managed::Vm("prod-cp-1".into()));
    let manifest = manifest(&object, &desired, &world.observe()).unwrap();
    let mut vm = manifests::virtual_machine(&desired, &desired.pools[0], "prod-cp-1", None).body;
    assert_eq!(compare(&manifest, Some(&vm)), State::Matches);
    vm["spec"]["template"]["spec"]["domain"]["memory"]["guest"] = json!("2Gi");
    assert!(compare(&manifest, Some(&vm)).has_drifted());
}

#[rstest]
fn reports_deleted_object_of_running_machine(
    #[values("prod-w-1-root", "prod-w-1-user-data")] name: &str,
) {
    let world = migratable();
    let mut observed = world.observe();
    observed.disks.remove(name);
    observed.secrets.remove(name);
    let (_, status) = world.dry_run_with(&observed);
    assert_has(
        &condition(&status, "InSync"),
        &format!("{name} was deleted"),
    );
}

#[rstest]
#[case("gpu", "lacks its pool's taint gpu=:NoExecute")]
#[case("node.cilium.io/agent-not-ready", "True")]
fn removed_taint_is_not_added_back(#[case] key: &str, #[case] message: &str) {
    let pool =
        json!({ "name": "w", "replicas": 1, "taints": [{ "key": key, "effect": "NoExecute" }] });
    let mut world = settled(guest(&json!({ "workers": [pool] })));
    world.node_mut("prod-w-1").unwrap().full_taints.clear();
    let (plan, status) = world.dry_run();
    assert_eq!(plan.actions, []);
    assert_has(&condition(&status, "InSync"), message);
}

#[rstest]
#[case(EndpointType::NodePort, "True")]
#[case(EndpointType::ClusterIp, "endpoint.host has no effect")]
fn recreated_endpoint_keeps_its_address(#[case] type_: EndpointType, #[case] in_sync: &str) {
    let mut guest = cluster("prod").endpoint(type_).build();
    guest.spec.control_plane.endpoint.host = Some("api.example.com".to_owned());
    let world = settled(guest);
    assert_has(&condition(&world.status(), "InSync"), in_sync);
    let mut observed = world.observe();
    let old = observed.services.remove("prod-api").unwrap();
    let new = objects(world.dry_run_with(&observed).0).next().unwrap();
    if type_ == EndpointType::NodePort {
        assert_eq!(new["spec"]["ports"][0]["nodePort"], old.node_port.unwrap());
    } else {
        assert_eq!(new["spec"]["clusterIP"], old.cluster_ip.unwrap());
    }
}
