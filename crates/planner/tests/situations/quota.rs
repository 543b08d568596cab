//! Rollouts and live migrations under a ResourceQuota.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_simulator::world::{ReconcileFault, World};
use rstest::rstest;
use serde_json::{Value, json};

use super::spec::{assert_has, condition, merge, run};
use super::{MAX_TICKS, prod, settled};

fn set_quota(world: &mut World, key: &str, [used, hard]: [&str; 2], mut spec: Value) {
    spec["hard"] = json!({ key: hard });
    let quota = json!({ "spec": spec, "status": { "used": { key: used } } });
    world.infra_mut().quotas =
        [("tenant".to_owned(), serde_json::from_value(quota).unwrap())].into();
}

fn outdated() -> World {
    let mut world = settled(prod().build());
    world.edit(|guest| guest.spec.control_plane.machine.network_multiqueue = true);
    world
}

fn class(operator: &str) -> Value {
    let expression =
        json!({ "scopeName": "PriorityClass", "operator": operator, "values": ["gold"] });
    json!({ "scopeSelector": { "matchExpressions": [expression] } })
}

#[rstest]
#[case("limits.memory", "1Gi", json!({}), "(delete-first), because ResourceQuota tenant")]
#[case("limits.memory", "1Ti", json!({}), "(surge)")]
#[case("requests.cpu", "1", json!({}), "short of requests.cpu")]
#[case("services", "0", json!({}), "short of services by 1")]
#[case("standard.storageclass.storage.k8s.io/requests.storage", "1Gi", json!({}), "(delete-first)")]
#[case("other.storageclass.storage.k8s.io/requests.storage", "0", json!({}), "(surge)")]
#[case("pods", "0", json!({ "scopes": ["BestEffort"] }), "(surge)")]
#[case("pods", "0", class("In"), "(surge)")]
#[case("pods", "0", class("NotIn"), "(delete-first)")]
fn surges_only_within_quota(
    #[case] key: &str,
    #[case] free: &str,
    #[case] scope: Value,
    #[case] expected: &str,
) {
    let mut world = outdated();
    set_quota(&mut world, key, ["0", free], scope);
    assert_has(&condition(&world.dry_run().1, "UpToDate"), expected);
}

#[rstest]
#[case::full(4, 2)]
#[case::one_spare(5, 3)]
fn rollout_never_exceeds_quota(#[case] hard: usize, #[case] min_ready: i32) {
    let mut world = outdated();
    for _ in 0..MAX_TICKS / 2 {
        let observed = world.observe();
        let used = observed.infra.allocations.len().to_string();
        assert!(observed.infra.allocations.len() <= hard, "{}", world.log());
        set_quota(&mut world, "pods", [&used, &hard.to_string()], json!({}));
        world.reconcile(ReconcileFault::None);
        assert!(
            world.status().control_plane.ready >= min_ready,
            "{}",
            world.log()
        );
        world.advance(1);
    }
    assert!(world.is_ready() && world.is_up_to_date(), "{}", world.log());
}

#[test]
fn keeps_a_member_whose_replacement_would_exceed_quota() {
    let mut world = settled(prod().build());
    set_quota(&mut world, "limits.cpu", ["20", "21"], json!({}));
    let observed = world.observe();
    world.edit(|guest| guest.spec.control_plane.machine.cpu += 2);
    let (plan, status) = world.dry_run_with(&observed);
    let ids = plan
        .actions
        .iter()
        .map(guestcluster_planner::model::action::Action::id);
    assert_eq!(ids.collect::<Vec<_>>(), super::RECORD);
    assert_has(
        &condition(&status, "Stalled"),
        "short of limits.cpu by 1. Raise the quota",
    );
}

#[test]
fn quota_lowers_max_surge() {
    let mut world = settled(prod().build());
    world.edit(|guest| guest.spec.workers[0].replicas = 3);
    run(&mut world, "VirtualMachine");
    let pool = json!({ "name": "general", "replicas": 3, "rollout": { "maxSurge": 3 }, "machine": { "cpu": 1 } });
    world.edit(|guest| merge(guest, &json!({ "workers": [pool] })));
    set_quota(&mut world, "pods", ["6", "8"], json!({}));
    assert_eq!(world.dry_run().0.sizes["general"], 5);
}

#[test]
fn restarts_a_machine_without_quota_for_a_second_pod() {
    let mut world = settled(prod().migratable().build());
    set_quota(&mut world, "pods", ["4", "4"], json!({}));
    assert_has(
        &condition(&world.dry_run().1, "LiveMigratable"),
        "ResourceQuota tenant is short of pods",
    );
    let host = |world: &World| world.observe().vmis["prod-cp-1"].host.clone().unwrap();
    let drained = host(&world);
    world.start_maintenance(&drained, CapacityPolicy::Warn);
    assert_eq!(
        run(&mut world, "VirtualMachineInstanceMigration"),
        [] as [serde_json::Value; 0]
    );
    assert_ne!(host(&world), drained);
}
