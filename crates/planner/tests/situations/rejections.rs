//! Writes that an API server keeps rejecting.

use guestcluster_planner::model::action::Action;
use guestcluster_simulator::world::ReconcileFault;
use rstest::rstest;
use serde_json::json;

use super::spec::{assert_has, condition, merge, run};
use super::{MAX_TICKS, prod, settled, until, until_planned, world};

const ERROR: &str = "denied by policy";

#[rstest]
#[case("MintAuthority Secret prod-etcd", 0)]
#[case("Apply Service prod-api", 0)]
#[case("MintKubeconfig Secret prod-kubeconfig", 4)]
#[case("Create DataVolume prod-general-1-root", 3)]
#[case("WriteUserData user-data of prod-general-1", 3)]
#[case("Create VirtualMachine prod-cp-2", 3)]
#[case("WriteConfiguration guest ConfigMap kubeadm-config", 4)]
#[case("ApplyCni CNI manifests", 4)]
#[case("LabelNode guest Node prod-cp-1", 4)]
fn rejected_write_is_reported_and_holds_up_only_dependents(#[case] id: &str, #[case] vms: usize) {
    let mut world = world(prod().build());
    world
        .rejections_mut()
        .insert(id.to_owned(), ERROR.to_owned());
    run(&mut world, "VirtualMachine");
    assert_eq!(world.observe().vms.len(), vms, "{}", world.log());
    assert_eq!(
        condition(&world.status(), "Reconciling"),
        format!("True WriteRejected: Retrying: {ERROR}")
    );
    assert!(world.is_ready() || condition(&world.status(), "Ready").contains(ERROR));
    assert_eq!(world.status().rejected_writes, 1);
    world.rejections_mut().clear();
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert!(world.violations().is_empty(), "{:?}", world.violations());
}

#[test]
fn machines_are_replaced_while_the_endpoint_update_is_rejected() {
    let mut world = settled(prod().build());
    world
        .rejections_mut()
        .insert("Apply Service prod-api".to_owned(), ERROR.to_owned());
    let edit = json!({ "endpoint": { "annotations": { "a": "b" } }, "machine": { "cpu": 3 } });
    world.edit(|guest| merge(guest, &json!({ "controlPlane": edit })));
    until(&mut world, |world| {
        world.observe().vms.contains_key("prod-cp-6")
    });
    assert_has(&condition(&world.status(), "Reconciling"), ERROR);
}

#[test]
fn delete_first_keeps_the_member_while_kubeadm_config_is_rejected() {
    let mut world = world(prod().build());
    world.infra_mut().hosts.truncate(3);
    assert!(world.run_until_settled(MAX_TICKS));
    let id = "WriteConfiguration guest ConfigMap kubeadm-config";
    world
        .rejections_mut()
        .insert(id.to_owned(), ERROR.to_owned());
    world.edit(|guest| guest.spec.version = "v1.36.4".to_owned());
    run(&mut world, "VirtualMachine");
    assert_eq!(world.status().control_plane.ready, 3);
    assert_has(&condition(&world.status(), "Reconciling"), ERROR);
}

#[test]
fn rejected_deletion_is_reported() {
    let mut world = settled(prod().build());
    let id = "Delete VirtualMachine prod-cp-1";
    world
        .rejections_mut()
        .insert(id.to_owned(), ERROR.to_owned());
    let now = world.now();
    world.edit(|guest| guest.metadata.deletion_timestamp = Some(now.into()));
    run(&mut world, "VirtualMachine");
    assert_eq!(world.running(), ["prod-cp-1"]);
    assert_has(&condition(&world.status(), "Ready"), ERROR);
}

#[test]
fn denied_eviction_is_a_condition_reason() {
    let mut world = settled(prod().build());
    world.edit(|guest| guest.spec.workers[0].replicas = 0);
    world.reconcile(ReconcileFault::None);
    until_planned(&mut world, |action| matches!(action, Action::Evict { .. }));
    let mut observed = world.observe();
    for pod in observed.guest_pods_mut() {
        pod.refused = Some(ERROR.to_owned());
    }
    let stalled = condition(&world.dry_run_with(&observed).1, "Stalled");
    assert_has(&stalled, "False DrainBlocked");
    assert_has(&stalled, ERROR);
}
