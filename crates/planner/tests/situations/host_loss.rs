//! A worker's host dies, and nobody acts.

#![cfg(test)]

use guestcluster_api::labels::Role;
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_planner::model::action::{Action, LoadBalancerAction, Plan};
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::pairs::{self, Operation, settle};
use guestcluster_simulator::world::{Fault, ReconcileFault, Step, World};
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;
use serde_json::{from_value, json};

use super::spec::{assert_has, condition};
use super::{settled, until};

const FIRST: &str = "prod-general-1";
const STAND_IN: &str = "prod-general-3";

/// The member is on the first host, and each worker on one of the next.
fn guest(edit: impl FnOnce(&mut GuestClusterSpec)) -> World {
    let mut world = settled(
        cluster("prod")
            .control_plane(1)
            .workers("general", 2)
            .with(edit)
            .build(),
    );
    for (machine, host) in [
        ("prod-cp-1", "host-1"),
        (FIRST, "host-2"),
        ("prod-general-2", "host-3"),
    ] {
        world.bind(machine, host);
    }
    world.set(Fault::NoFencer, true);
    world
}

fn machines(world: &World) -> Vec<String> {
    world.observe().vms.into_keys().collect()
}

#[rstest]
fn a_stand_in_serves_until_the_worker_is_back(
    #[values(Step::Advance(1), Step::LoseStatus)] step: Step,
) {
    let mut world = guest(|_| {});
    let (before, start) = (machines(&world), world.now());
    world.step(Step::KillHost(1));
    until(&mut world, |world| world.has_node(STAND_IN));
    assert!(world.now().duration_since(start) < SignedDuration::from_mins(4));
    world.run_until(600, |_, _| false);
    assert_eq!((machines(&world).len(), world.usable_workers()), (4, 2));
    assert_has(
        &condition(&world.status(), "Ready"),
        "prod-general-1 is unhealthy",
    );
    world.step(Step::ReviveHost(1));
    world.step(step);
    settle(&mut world);
    assert_eq!(machines(&world), before, "{}", world.log());
}

fn guest_with_a_paused_rollout() -> World {
    let mut world = guest(|_| {});
    world.edit(|guest| {
        let pool = &mut guest.spec.workers[0];
        (pool.rollout.paused, pool.machine.cpu) = (true, 1);
    });
    settle(&mut world);
    world
}

#[rstest]
fn a_stand_in_does_not_start_the_rollout_of_a_paused_pool(#[values(2, 3)] replicas: i32) {
    let mut world = guest_with_a_paused_rollout();
    let before = machines(&world);
    let has_lost_one = |world: &World, _: &Plan| {
        let now = machines(world);
        before.iter().any(|name| !now.contains(name))
    };
    world.step(Step::KillHost(1));
    until(&mut world, |world| world.has_node(STAND_IN));
    world.edit(|guest| guest.spec.workers[0].replicas = replicas);
    assert!(!world.run_until(200, has_lost_one), "{}", world.log());
    world.step(Step::ReviveHost(1));
    assert!(!world.run_until(200, has_lost_one), "{}", world.log());
    assert!(!world.has_node(STAND_IN), "{}", world.log());
}

#[test]
fn nor_does_a_half_created_stand_in() {
    let mut world = guest_with_a_paused_rollout();
    let before = machines(&world);
    world.step(Step::KillHost(1));
    let has_stand_in = (0..600).any(|_| {
        world.step(Step::Advance(1));
        for done in 1..=world.dry_run().0.actions.len() {
            let mut revived = world.clone();
            revived.step(Step::Reconcile(ReconcileFault::Crash(done)));
            revived.step(Step::ReviveHost(1));
            revived.step(Step::Advance(60));
            revived.run_until(200, |_, _| false);
            assert_eq!(machines(&revived), before, "{}", revived.log());
        }
        world.step(Step::Reconcile(ReconcileFault::None));
        world.observe().vms.len() > before.len()
    });
    assert!(has_stand_in, "{}", world.log());
}

#[test]
fn the_pair_operation_gets_a_stand_in() {
    let mut world = pairs::guest(1, false);
    for step in Operation::HostLoss.start() {
        world.step(*step);
    }
    until(&mut world, |world| world.has_node("prod-general-2"));
}

#[test]
fn the_stand_in_stays_if_the_worker_is_deleted() {
    let mut world = guest(|_| {});
    world.step(Step::KillHost(1));
    until(&mut world, |world| world.has_node(STAND_IN));
    world.delete_vm(FIRST);
    world.step(Step::ReviveHost(1));
    settle(&mut world);
    assert_eq!(machines(&world), ["prod-cp-1", "prod-general-2", STAND_IN]);
}

#[rstest]
#[case::no_surge(|world: &mut World| world.edit(|guest| {
    guest.spec.workers[0].rollout = from_value(json!({ "maxSurge": 0, "maxUnavailable": 1 })).unwrap();
}))]
#[case::quota(|world: &mut World| {
    let quota = json!({ "spec": { "hard": { "pods": "3" } }, "status": { "used": { "pods": "3" } } });
    world.infra_mut().quotas = [("tenant".to_owned(), from_value(quota).unwrap())].into();
})]
#[case::other_guests_need_the_room(|world: &mut World| {
    let all = guestcluster_capacity::Requests::new().with("cpu", "1000".parse().unwrap());
    world.infra_mut().usage.allocate("host-2", &all);
})]
fn there_is_no_stand_in(#[case] prepare: fn(&mut World)) {
    let mut world = guest(|_| {});
    prepare(&mut world);
    world.step(Step::KillHost(1));
    assert!(!world.run_until(200, |world, _| machines(world).len() > 3));
}

/// Returns the machines that lose their backend labels, and the Nodes whose Pods are marked.
fn withdrawn(silent: &[(&str, bool)]) -> [Vec<String>; 2] {
    let mut world = guest(|_| {});
    world.expose(true);
    settle(&mut world);
    let mut observed = world.observe();
    observed.silent = silent
        .iter()
        .map(|(name, is_marked)| ((*name).to_owned(), *is_marked))
        .collect();
    let mut found = [Vec::new(), Vec::new()];
    for action in world.dry_run_with(&observed).0.actions {
        match action {
            Action::LoadBalancer(LoadBalancerAction::SetBackend { machine, labels })
                if labels.is_empty() =>
            {
                found[0].push(machine);
            }
            Action::LoadBalancer(LoadBalancerAction::MarkPodsUnready(node)) => found[1].push(node),
            other => panic!("{other:?}"),
        }
    }
    found
}

#[test]
fn traffic_avoids_a_silent_worker_unless_all_are_silent() {
    assert_eq!(withdrawn(&[(FIRST, false)]), [[FIRST], [FIRST]]);
    assert_eq!(withdrawn(&[(FIRST, true)]), [vec![FIRST], vec![]]);
    assert_eq!(
        withdrawn(&[(FIRST, false), ("prod-general-2", false)]),
        [[""; 0]; 2]
    );
}

#[rstest]
#[case::stranded(|_: &mut Observed, _| {}, true)]
#[case::just_fenced(|o: &mut Observed, now| o.vmis.get_mut(FIRST).unwrap().meta.created = Some(now), false)]
#[case::may_still_run(|o: &mut Observed, _| o.vmis.get_mut(FIRST).unwrap().host = Some("host-2".to_owned()), false)]
#[case::drained(|o: &mut Observed, now| node(o).drained_since = Some(now), false)]
fn a_machine_that_cannot_restart_releases_its_pods(
    #[case] change: fn(&mut Observed, k8s_openapi::jiff::Timestamp),
    #[case] is_released: bool,
) {
    let mut world = guest(|_| {});
    world.skip(SignedDuration::from_mins(5));
    let mut observed = world.observe();
    let vmi = observed.vmis.get_mut(FIRST).unwrap();
    (vmi.host, vmi.phase) = (None, "Scheduling".to_owned());
    vmi.unschedulable = Some("0/4 nodes are available".to_owned());
    node(&mut observed).ready = false;
    change(&mut observed, world.now());
    let taints = |observed: &Observed| {
        let mut actions = world.dry_run_with(observed).0.actions.into_iter();
        actions.find_map(|action| match action {
            Action::UpdateNode(update) => {
                Some((update.set_taints.len(), update.remove_taints.len()))
            }
            _ => None,
        })
    };
    assert_eq!(taints(&observed), is_released.then_some((1, 0)));
    let mut restarted = world.observe();
    let taint = "node.kubernetes.io/out-of-service=guestcluster-operator:NoExecute";
    node(&mut restarted).full_taints.insert(taint.to_owned());
    assert_eq!(taints(&restarted), Some((0, 1)));
}

#[rstest]
#[case::restart(|world: &mut World| world.step(Step::Restart(Role::Worker, true)), 1)]
#[case::hibernation(|world: &mut World| world.edit(|guest| guest.spec.hibernated = true), 2)]
fn standalone_pods_are_kept_before_a_planned_stop(
    #[case] stop: fn(&mut World),
    #[case] machines: usize,
) {
    let mut world = guest(|_| {});
    stop(&mut world);
    let is_stop = |action: &Action| ["SetDrain", "SetHibernated"].contains(&action.kind());
    let stops = |_: &World, plan: &Plan| {
        let before = plan.actions.iter().take_while(|action| !is_stop(action));
        let kept = before.filter(|action| action.kind() == "KeepPods").count();
        plan.actions.iter().any(is_stop) && kept == machines
    };
    assert!(world.run_until(20, stops), "{}", world.log());
}

fn node(observed: &mut Observed) -> &mut guestcluster_planner::model::observed::GuestNode {
    let Probe::Known(guest) = &mut observed.guest else {
        panic!("the guest is unreachable");
    };
    guest.nodes.get_mut(FIRST).unwrap()
}
