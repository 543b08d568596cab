//! No removal deletes the data of a local PV.

#![cfg(test)]

use guestcluster_api::requests::Request;
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{Step, World};
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

use super::spec::{assert_has, condition};
use super::{MAX_TICKS, settled, until, until_planned};

const WORKER: &str = "prod-w-1";
const DISK: &str = "prod-w-1-root";

fn with_claim(workers: i32) -> World {
    let mut world = settled(cluster("prod").workers("w", workers).build());
    world.set_local_claim(Some(WORKER));
    world
}

fn run(world: &mut World) {
    world.run_until(MAX_TICKS, |_, _| false);
    assert_eq!(world.violations(), [""; 0]);
}

fn workers(world: &World) -> Vec<String> {
    let mut running = world.running();
    running.retain(|name| !name.contains("-cp-"));
    running
}

fn retained(world: &World) -> Vec<&String> {
    world.retained().keys().collect()
}

#[rstest]
#[case::rollout(|spec: &mut GuestClusterSpec| spec.workers[0].machine.cpu = 2)]
#[case::scale_down(|spec: &mut GuestClusterSpec| spec.workers[0].replicas = 0)]
#[case::rename(|spec: &mut GuestClusterSpec| spec.workers[0].name = "new".to_owned())]
#[case::delete_first(|spec: &mut GuestClusterSpec| {
    let pool = &mut spec.workers[0];
    (pool.machine.cpu, pool.rollout.max_surge, pool.rollout.max_unavailable) = (2, 0, 1);
})]
fn planned_removal_waits_until_the_claim_is_deleted(#[case] edit: fn(&mut GuestClusterSpec)) {
    let mut world = with_claim(2);
    world.edit(|cluster| edit(&mut cluster.spec));
    run(&mut world);
    assert!(workers(&world).contains(&WORKER.to_owned()));
    assert!(!workers(&world).contains(&"prod-w-2".to_owned()));
    assert!(!world.node_mut(WORKER).unwrap().unschedulable);
    let stalled = condition(&world.status(), "Stalled");
    assert_has(&stalled, "DrainBlocked");
    assert_has(&stalled, "the PVC db/data");
    assert_has(&condition(&world.status(), "Reconciling"), "True");

    world.set_local_claim(None);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert!(!world.has_node(WORKER));
    assert_eq!(retained(&world), [""; 0]);
}

#[test]
fn scale_down_takes_another_worker_unless_this_one_is_marked() {
    let mut world = with_claim(2);
    world.edit(|cluster| cluster.spec.workers[0].replicas = 1);
    let mut marked = world.clone();
    run(&mut world);
    assert_eq!(workers(&world), [WORKER]);

    marked.node_mut(WORKER).unwrap().delete_first = true;
    run(&mut marked);
    assert_eq!(workers(&marked), [WORKER, "prod-w-2"]);
}

#[test]
fn control_plane_rollout_waits_too() {
    let mut world = settled(cluster("prod").control_plane(3).build());
    world.set_local_claim(Some("prod-cp-1"));
    world.step(Step::Upgrade(4));
    run(&mut world);
    assert!(world.is_voter("prod-cp-1") && !world.is_voter("prod-cp-3"));
    assert_has(&condition(&world.status(), "Stalled"), "the PVC db/data");
}

#[test]
fn renewal_that_cannot_wait_retains_the_disk() {
    let mut world = settled(cluster("prod").control_plane(3).build());
    world.set_local_claim(Some("prod-cp-1"));
    world.skip(SignedDuration::from_hours(24 * 260));
    run(&mut world);
    assert!(world.is_voter("prod-cp-1"));
    world.skip(SignedDuration::from_hours(24 * 50));
    run(&mut world);
    assert!(world.is_ready() && !world.is_voter("prod-cp-1"));
    assert_eq!(retained(&world), ["prod-cp-1-root"]);
}

#[test]
fn replace_retains_the_disk_and_status_names_the_claim() {
    let mut world = with_claim(1);
    world.request(Request::Replace, WORKER, true);
    run(&mut world);
    assert_eq!(workers(&world), ["prod-w-2"]);
    assert_eq!(retained(&world), [DISK]);
    let nodes = condition(&world.status(), "NodesHealthy");
    assert_has(&nodes, "False LocalVolumeLost");
    assert_has(&nodes, "guestcluster.dev/machine=prod-w-1");
    world.set_local_claim(None);
    run(&mut world);
    assert_has(&condition(&world.status(), "NodesHealthy"), "True");
    assert_eq!(retained(&world), [DISK]);
}

#[test]
fn drain_timeout_limits_the_wait() {
    let mut world = with_claim(1);
    world.edit(|cluster| {
        let pool = &mut cluster.spec.workers[0];
        (pool.replicas, pool.drain_timeout_seconds) = (0, 600);
    });
    let start = world.now();
    until(&mut world, |world| workers(world).is_empty());
    assert!(world.now().duration_since(start).as_secs() >= 600);
    run(&mut world);
    assert_eq!(retained(&world), [DISK]);
}

#[test]
fn repair_restarts_first() {
    let mut world = with_claim(1);
    world.step(Step::Freeze(usize::MAX));
    run(&mut world);
    assert!(world.is_ready(), "{}", world.log());
    assert_eq!(workers(&world), [WORKER]);
}

#[test]
fn repair_restarts_once_and_then_retains_the_disk() {
    let mut world = with_claim(1);
    world.break_node(WORKER);
    run(&mut world);
    assert_eq!(world.log().matches("prod-w-1 powers on").count(), 2);
    assert_eq!(workers(&world), ["prod-w-2"]);
    assert_eq!(retained(&world), [DISK]);
}

#[test]
fn host_drain_does_not_wait() {
    let mut world = with_claim(1);
    let host = |world: &World| world.observe().vmis.get(WORKER)?.host.clone();
    let before = host(&world).unwrap();
    let number: usize = before.trim_start_matches("host-").parse().unwrap();
    world.step(Step::StartMaintenance(number - 1, 1));
    run(&mut world);
    assert!(host(&world).is_some_and(|host| host != before));
}

#[rstest]
#[case::cordon("prod-w-1 (cordon)")]
#[case::disk("prod-w-1-root")]
fn nothing_goes_while_the_volumes_are_unknown(#[case] step: &str) {
    let mut world = settled(cluster("prod").workers("w", 1).build());
    world.edit(|cluster| cluster.spec.workers[0].replicas = 0);
    let is_step = |action: &Action| action.subject().contains(step);
    until_planned(&mut world, is_step);
    let observed = Observed {
        local_volumes: Probe::Unreachable("timeout".to_owned()),
        ..world.observe()
    };
    let plan = world.dry_run_with(&observed).0;
    assert!(!plan.actions.iter().any(is_step));
    let mut messages = plan.blockers.iter().map(|blocker| &blocker.message);
    assert!(messages.any(|message| message.contains("PersistentVolumes")));
}
