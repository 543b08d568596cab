//! The operator grants or refuses the autoscaler's requests.

#![cfg(test)]

use guestcluster_capacity::Quantity;
use guestcluster_simulator::world::{Step, World};
use rstest::rstest;
use serde_json::{Value, json};

use super::spec::{assert_has, condition, merge, run};
use super::{MAX_TICKS, prod, settled, until};

const SET: &str = "prod.general";

fn settle(world: &mut World) {
    world.run_until(4, |_, _| false);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(world.violations(), [""; 0]);
}

fn set_pool(world: &mut World, replicas: u32, autoscaling: &Value) {
    let pool = json!({ "name": "general", "replicas": replicas, "autoscaling": autoscaling });
    world.edit(|cluster| merge(cluster, &json!({ "workers": [pool] })));
    settle(world);
}

fn autoscaled(size: u32) -> World {
    let mut world = settled(prod().build());
    world.set_n_plus_one(true);
    set_pool(&mut world, 0, &json!({ "maxReplicas": 9 }));
    world.autoscale(SET, size, &[]);
    settle(&mut world);
    world
}

fn workers(world: &World) -> String {
    let running = world.running();
    running
        .iter()
        .filter_map(|name| name.strip_prefix("prod-general-"))
        .collect()
}

#[test]
fn grows_and_removes_the_marked_machine() {
    let mut world = autoscaled(3);
    assert_eq!(workers(&world), "123");
    world.autoscale(SET, 3, &["prod-general-2"]);
    assert!(world.is_idle(), "a mark alone removes nothing");
    world.autoscale(SET, 2, &[]);
    settle(&mut world);
    assert_eq!(workers(&world), "13");
    assert_has(
        &condition(&world.status(), "AutoscalerReady"),
        "general has 2 of 0 to 9",
    );
    world.autoscale(SET, 0, &[]);
    settle(&mut world);
    assert_eq!(workers(&world), "");
}

#[test]
fn waits_for_fresh_marks_before_it_shrinks() {
    let mut world = autoscaled(2);
    world.autoscale(SET, 1, &[]);
    let mut observed = world.observe();
    observed.autoscaler.has_stale_marks = true;
    assert_eq!(world.dry_run_with(&observed).0.actions, []);
}

#[test]
fn turning_it_on_or_off_or_a_take_back_removes_nothing() {
    let mut world = autoscaled(3);
    world.orphan_and_take_back();
    settle(&mut world);
    set_pool(&mut world, 0, &Value::Null);
    assert_eq!(workers(&world), "123");
    assert_has(
        &condition(&world.status(), "AutoscalerReady"),
        "keeps its 3 machines",
    );
    assert!(!world.object_names().concat().contains("autoscaler"));
    set_pool(&mut world, 2, &Value::Null);
    set_pool(&mut world, 0, &json!({ "maxReplicas": 9 }));
    assert_eq!(workers(&world).len(), 2);
}

fn shrink_hosts(world: &mut World) {
    for host in &mut world.infra_mut().hosts {
        host.allocatable.insert("cpu".into(), Quantity::units(9));
    }
}

fn fill_quota(world: &mut World) {
    let quota =
        json!({ "spec": { "hard": { "pods": "4" } }, "status": { "used": { "pods": "4" } } });
    world.infra_mut().quotas =
        [("tenant".to_owned(), serde_json::from_value(quota).unwrap())].into();
}

#[rstest]
#[case(shrink_hosts, "fails")]
#[case(fill_quota, "ResourceQuota tenant is short of pods")]
fn shows_a_refusal_as_failed_machines(#[case] limit: fn(&mut World), #[case] cause: &str) {
    let mut world = autoscaled(1);
    limit(&mut world);
    world.autoscale(SET, 9, &[]);
    settle(&mut world);
    let refused = |world: &World| world.object_names().concat().matches("refused").count();
    let granted = workers(&world).len();
    assert!(
        granted < 9 && refused(&world) == 9 - granted,
        "{:?}",
        world.object_names()
    );
    assert_has(&condition(&world.status(), "AutoscalerReady"), cause);
    // The autoscaler withdraws them one by one, and must still find the others.
    world.autoscale(SET, 8, &["prod.general.refused-1"]);
    settle(&mut world);
    assert!(!world.object_names().concat().contains("refused-1"));
    assert_eq!(
        (workers(&world).len(), refused(&world)),
        (granted, 8 - granted)
    );
}

#[test]
fn keeps_its_size_through_a_hibernation_and_is_deleted_whole() {
    let mut world = autoscaled(2);
    world.step(Step::Hibernate(true));
    until(&mut world, |world| world.running().is_empty());
    world.autoscale(SET, 0, &[]);
    world.run_until(4, |_, _| false);
    assert!(!world.observe().autoscaler.available);
    world.step(Step::Hibernate(false));
    settle(&mut world);
    assert_eq!(workers(&world), "12");
    world.delete_cluster();
    until(&mut world, |world| world.cluster().is_none());
    assert_eq!(world.object_names(), [""; 0]);
}

#[rstest]
#[case::with_its_cordon("ToBeDeletedByClusterAutoscaler=1:NoSchedule", false)]
#[case::not_a_users_cordon("DeletionCandidateOfClusterAutoscaler=1:PreferNoSchedule", true)]
fn turning_it_off_removes_its_taints(#[case] taint: &str, #[case] stays_cordoned: bool) {
    const FOREIGN: &str = "z=:NoSchedule";
    let mut world = autoscaled(1);
    let node = world.node_mut("prod-general-1").unwrap();
    node.full_taints.extend([taint, FOREIGN].map(str::to_owned));
    node.unschedulable = true;
    assert!(world.is_idle(), "a running autoscaler owns its taints");
    set_pool(&mut world, 0, &Value::Null);
    let node = world.node_mut("prod-general-1").unwrap();
    assert_eq!(Vec::from_iter(&node.full_taints), [FOREIGN]);
    assert_eq!(node.unschedulable, stays_cordoned);
}

#[test]
fn startup_taint_does_not_keep_a_pool_empty() {
    let taints = ["node.cilium.io/agent-not-ready", "gpu"]
        .map(|key| json!({ "key": key, "effect": "NoExecute" }));
    let pool = json!({ "name": "general", "replicas": 0, "autoscaling": { "maxReplicas": 9 }, "taints": taints });
    let [set, deployment] = ["MachineSet", "Deployment"].map(|kind| {
        let mut world = settled(prod().build());
        world.edit(|cluster| merge(cluster, &json!({ "workers": [pool] })));
        run(&mut world, kind).pop().unwrap()
    });
    assert_eq!(
        set["metadata"]["annotations"]["capacity.cluster-autoscaler.kubernetes.io/taints"],
        "gpu:NoExecute"
    );
    let text = deployment.to_string();
    assert_has(&text, "--startup-taint=node.cilium.io/agent-not-ready");
    assert_eq!(text.matches("--startup-taint").count(), 1);
}
