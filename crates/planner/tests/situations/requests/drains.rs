//! Drains that cannot finish, and what a restart leaves as it was.

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::requests::Request::{Replace, Restart};
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_planner::fleet::upkeep::{Concern, concerns, draining};
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::GuestPod;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::World;
use rstest::rstest;

use super::{assert_says, settled, stopped, until, until_drained, vmis};

const ONLY: &str = "prod-general-1";
const BUDGET: &str = "the disruption budget web";

fn guest(edit: impl FnOnce(&mut GuestClusterSpec)) -> World {
    let guest = cluster("prod").control_plane(1).workers("general", 1);
    settled(guest.with(edit).build())
}

fn block(world: &mut World, is_blocked: bool) {
    world.node_mut(ONLY).unwrap().drain_blocker = is_blocked.then(|| BUDGET.to_owned());
}

fn alerts(world: &World) -> bool {
    concerns(&world.cluster().unwrap().clone().into(), None, world.now())
        .contains(&Concern::DrainBlocked)
}

fn restart(world: &mut World) {
    world.request(Restart, ONLY, true);
}

fn drain_host(world: &mut World) {
    let host = world.observe().vmis[ONLY].host.clone().unwrap();
    world.start_maintenance(&host, CapacityPolicy::Enforce);
}

fn scale_down(world: &mut World) {
    world.edit(|guest| guest.spec.workers[0].replicas = 0);
}

fn delete_first(world: &mut World) {
    let rollout = serde_json::json!({ "maxSurge": 0, "maxUnavailable": 1 });
    world.edit(|guest| guest.spec.workers[0].rollout = serde_json::from_value(rollout).unwrap());
    world.request(Replace, ONLY, true);
}

#[rstest]
fn drain_that_would_strand_pods_waits_and_alerts(
    #[values(restart, drain_host, scale_down, delete_first)] start: fn(&mut World),
) {
    let mut world = guest(|_| {});
    let (before, pods) = (vmis(&world), world.pods_mut(ONLY).clone());
    block(&mut world, true);
    assert!(world.is_idle() && !alerts(&world));
    start(&mut world);
    let drains = |action: &Action| matches!(action, Action::SetDrain { node, .. } if node == ONLY);
    assert!(!world.run_until(60, |_, plan| plan.actions.iter().any(drains)));
    assert_eq!(*world.pods_mut(ONLY), pods);
    assert!(world.is_ready() && alerts(&world));
    assert!(draining(&world.cluster().unwrap().clone().into()).eq([ONLY]));
    let mut conditions = world.status().conditions.into_iter();
    let progress = conditions.find(|c| c.type_ == ConditionType::Reconciling.as_str());
    assert!(progress.unwrap().message.contains(BUDGET));

    block(&mut world, false);
    assert!(stopped(&mut world, &before).contains(&ONLY.to_owned()));
    assert!(!alerts(&world));
    assert_eq!(
        draining(&world.cluster().unwrap().clone().into()).count(),
        0
    );
}

#[test]
fn withdrawing_a_blocked_restart_ends_the_alert() {
    let mut world = guest(|_| {});
    let before = vmis(&world);
    block(&mut world, true);
    restart(&mut world);
    until(&mut world, alerts);
    world.request(Restart, ONLY, false);
    assert_eq!(stopped(&mut world, &before), [""; 0]);
    assert!(!alerts(&world));
}

/// Its own evictions use up the budget. Undoing it would start the Pods only to evict them again.
#[rstest]
fn drain_that_has_begun_is_not_undone(
    #[values(restart, drain_host, scale_down)] start: fn(&mut World),
) {
    let mut world = guest(|_| {});
    let before = vmis(&world);
    start(&mut world);
    until_drained(&mut world, ONLY);
    block(&mut world, true);
    assert!(stopped(&mut world, &before).contains(&ONLY.to_owned()));
}

#[rstest]
#[case::can_grow(2, true)]
#[case::at_its_maximum(1, false)]
fn pending_pods_may_call_the_autoscaler(#[case] max: u32, #[case] is_drained: bool) {
    let range = serde_json::json!({ "minReplicas": 1, "maxReplicas": max });
    let mut world =
        guest(|spec| spec.workers[0].autoscaling = serde_json::from_value(range).unwrap());
    block(&mut world, true);
    restart(&mut world);
    let drains = |action: &Action| matches!(action, Action::SetDrain { .. });
    assert_eq!(
        world.run_until(30, |_, plan| plan.actions.iter().any(drains)),
        is_drained
    );
}

#[test]
fn drain_with_a_timeout_is_not_held_back() {
    let mut world = guest(|spec| spec.workers[0].drain_timeout_seconds = 60);
    let before = vmis(&world);
    block(&mut world, true);
    restart(&mut world);
    assert_eq!(stopped(&mut world, &before), [ONLY]);
}

#[rstest]
#[case(0, 1)]
#[case::timeout(600, 2)]
fn refused_eviction_keeps_the_other_pods_of_the_last_node(
    #[case] timeout: i32,
    #[case] evicted: usize,
) {
    let mut world = guest(|spec| spec.workers[0].drain_timeout_seconds = timeout);
    restart(&mut world);
    until_drained(&mut world, ONLY);
    let pods = world.pods_mut(ONLY);
    pods[0].refused = Some("a policy".to_owned());
    for pod in pods {
        pod.goes_last = true;
    }
    let mut actions = world.dry_run().0.actions.into_iter();
    let pods = actions.find_map(|action| match action {
        Action::Evict { pods, .. } => Some(pods),
        _ => None,
    });
    let pods = pods.unwrap();
    assert_eq!((pods.len(), pods[0].refused.is_some()), (evicted, true));
    assert_eq!(pods[0].goes_last, timeout == 0);
}

#[test]
fn terminating_pod_is_named() {
    let mut world = guest(|_| {});
    restart(&mut world);
    until_drained(&mut world, ONLY);
    world.pods_mut(ONLY)[0].deleting = true;
    assert_says(&world, "default/web-prod-general-1 is terminating");
}

#[rstest]
#[case(restart, false)]
#[case(drain_host, true)]
#[case(scale_down, true)]
fn pod_without_a_controller_stays_in_a_restart(
    #[case] start: fn(&mut World),
    #[case] is_evicted: bool,
) {
    let mut world = guest(|_| {});
    world.pods_mut(ONLY).push(GuestPod {
        name: "debug".to_owned(),
        standalone: true,
        due: true,
        ..GuestPod::default()
    });
    let before = vmis(&world);
    start(&mut world);
    until_drained(&mut world, ONLY);
    let evicts = |action: &Action| matches!(action, Action::Evict { pods, .. } if pods.iter().any(|pod| pod.standalone));
    assert_eq!(world.dry_run().0.actions.iter().any(evicts), is_evicted);
    assert!(stopped(&mut world, &before).contains(&ONLY.to_owned()));
}

#[test]
fn restart_of_a_cordoned_node_ends() {
    let mut world = guest(|_| {});
    let before = vmis(&world);
    world.node_mut(ONLY).unwrap().unschedulable = true;
    restart(&mut world);
    assert_eq!(stopped(&mut world, &before), [ONLY]);
    let node = world.node_mut(ONLY).unwrap();
    assert_eq!((node.unschedulable, node.drained_since), (true, None));
}

#[rstest]
#[case::tainted(serde_json::json!([{ "key": "gpu", "effect": "NoSchedule" }]), false)]
#[case::open(serde_json::json!([]), true)]
fn another_autoscaled_pool_helps_only_if_pods_may_run_there(
    #[case] taints: serde_json::Value,
    #[case] is_drained: bool,
) {
    let pool = serde_json::json!({ "name": "gpu", "replicas": 0, "autoscaling": { "maxReplicas": 2 }, "taints": taints });
    let mut world = guest(|spec| spec.workers.push(serde_json::from_value(pool).unwrap()));
    block(&mut world, true);
    restart(&mut world);
    let drains = |action: &Action| matches!(action, Action::SetDrain { .. });
    assert_eq!(
        world.run_until(30, |_, plan| plan.actions.iter().any(drains)),
        is_drained
    );
}

#[rstest]
fn a_machine_does_not_stop_while_a_quota_is_below_its_use(
    #[values(|world: &mut World| world.request(Restart, "prod-cp-1", true), restart, drain_host)]
    start: fn(&mut World),
) {
    let set_limit = |world: &mut World, hard: &str| {
        let quota = serde_json::json!({ "spec": { "hard": { "pods": hard } }, "status": { "used": { "pods": "2" } } });
        world.infra_mut().quotas =
            [("tenant".to_owned(), serde_json::from_value(quota).unwrap())].into();
    };
    let mut world = guest(|_| {});
    let before = vmis(&world);
    set_limit(&mut world, "1");
    start(&mut world);
    assert!(!world.run_until(60, |world, _| vmis(world) != before));
    assert!(
        format!("{:?}", world.status().conditions)
            .contains("ResourceQuota tenant is short of pods by 1")
    );
    set_limit(&mut world, "2");
    until(&mut world, |world| vmis(world) != before);
}
