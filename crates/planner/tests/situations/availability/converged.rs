//! In a Converged guest with pools, both roles run the applications.

use guestcluster_api::labels::{BACKEND, Role};
use guestcluster_api::spec::Topology;
use guestcluster_planner::fleet::maintenance::{EvictionStatus, eviction_status};
use guestcluster_planner::model::action::Action;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{Fault, ReconcileFault, Step, World};
use rstest::rstest;

use super::on_first_host;
use crate::situations::spec::{assert_has, condition};
use crate::situations::{settled, until};

const MEMBER: &str = "prod-cp-1";
const WORKER: &str = "prod-general-1";

fn guest(topology: Topology, members: i32) -> World {
    let guest = cluster("prod").control_plane(members).workers("general", 1);
    let world = settled(guest.with(|spec| spec.topology = topology).build());
    assert_eq!(on_first_host(&world), 2);
    world
}

/// Runs for five minutes. Returns how many of the two were cordoned at once, and in all.
fn cordons(world: &mut World) -> (usize, usize) {
    let (mut at_once, mut all) = (0, std::collections::BTreeSet::new());
    for _ in 0..150 {
        world.advance(1);
        world.reconcile(ReconcileFault::None);
        let mut names = vec![MEMBER, WORKER];
        names.retain(|name| world.node_mut(name).unwrap().unschedulable);
        at_once = at_once.max(names.len());
        all.extend(names);
    }
    assert_eq!(world.violations(), [""; 0], "{}", world.log());
    (at_once, all.len())
}

#[rstest]
#[case::drain(&[Step::Drain(0)])]
#[case::maintenance(&[Step::StartMaintenance(0, 0)])]
#[case::requests(&[Step::Restart(Role::ControlPlane, true), Step::Restart(Role::Worker, true)])]
fn roles_restart_in_turn(#[case] steps: &[Step], #[values(1, 3)] members: i32) {
    let mut world = guest(Topology::Converged, members);
    for step in steps {
        world.step(*step);
    }
    assert_eq!(cordons(&mut world), (1, 2), "{}", world.log());
    assert!(world.is_ready());
}

#[test]
fn dedicated_roles_are_drained_together() {
    let mut world = guest(Topology::Dedicated, 3);
    world.step(Step::Drain(0));
    assert_eq!(cordons(&mut world), (2, 2), "{}", world.log());
}

#[test]
fn member_waits_ten_minutes_for_a_worker_that_keeps_restarting() {
    let mut world = guest(Topology::Converged, 3);
    world.infra_mut().hosts[0].unschedulable = true;
    world.power_cycle(WORKER);
    world.break_node(WORKER);
    world.step(Step::Drain(0));
    world.run_until(10, |_, _| false);
    let status = eviction_status(&world.status(), MEMBER);
    assert!(
        matches!(&status, EvictionStatus::Waiting(cause) if cause.contains(WORKER)),
        "{status:?}"
    );
    let start = world.now();
    while on_first_host(&world) > 0 {
        assert!(world.now().duration_since(start).as_mins() < 12);
        world.power_cycle(WORKER);
        world.run_until(10, |_, _| false);
    }
    assert!(
        world.now().duration_since(start).as_mins() >= 9,
        "{}",
        world.log()
    );
}

#[test]
fn worker_does_not_wait_for_a_member_without_a_host() {
    let mut world = guest(Topology::Converged, 3);
    world.infra_mut().hosts.truncate(3);
    world.step(Step::Drain(0));
    let has_left = |world: &World| {
        let vmi = world.observe().vmis.remove(WORKER);
        vmi.is_some_and(|vmi| vmi.host.is_some_and(|host| host != "host-1"))
    };
    assert!(
        world.run_until(60, |world, _| has_left(world)),
        "{}",
        world.log()
    );
}

#[test]
fn status_counts_both_roles() {
    let mut world = guest(Topology::Converged, 3);
    let workers = |world: &World| condition(&world.status(), "WorkersAvailable");
    assert_has(&workers(&world), "True Available: 4 of 4");
    world.set(Fault::ZoneFull, true);
    world.step(Step::AddWorker);
    world.run_until(20, |_, _| false);
    assert_has(&workers(&world), "False Degraded: 4 of 5");
    assert_eq!(world.status().workers_summary.unwrap(), "1/2");
    world.set(Fault::ZoneFull, false);
    world.edit(|guest| guest.spec.workers.clear());
    until(&mut world, |world| world.observe().vms.len() == 3);
    assert_has(&workers(&world), "True Available: 3 of 3");
    assert_eq!(world.status().workers_summary, None);
}

#[rstest]
fn removal_takes_turns_with_the_other_role(
    #[values(Step::Restart(Role::ControlPlane, true), Step::Scale(1))] step: Step,
) {
    for (topology, drains) in [(Topology::Converged, 1), (Topology::Dedicated, 2)] {
        let mut world = guest(topology, 3);
        world.step(step);
        world.step(Step::RemoveWorker);
        // No Pod terminates, because no time passes.
        for _ in 0..2 {
            world.reconcile(ReconcileFault::None);
        }
        assert_eq!(
            super::draining(&world.observe()).len(),
            drains,
            "{}",
            world.log()
        );
        until(&mut world, |world| {
            !world.observe().vms.contains_key(WORKER)
        });
    }
}

#[rstest]
fn backend_is_drained_once_the_member_forwards_traffic(#[values(false, true)] forwards: bool) {
    let mut world = guest(Topology::Converged, 1);
    world.step(Step::Restart(Role::Worker, true));
    let mut observed = world.observe();
    let pod = observed
        .vmis
        .get_mut(WORKER)
        .unwrap()
        .launcher
        .as_mut()
        .unwrap();
    pod.backend_labels.insert(BACKEND.to_owned());
    observed
        .warming_up
        .extend((!forwards).then(|| MEMBER.to_owned()));
    let (plan, _) = world.dry_run_with(&observed);
    let cordons = |action: &Action| matches!(action, Action::SetDrain { .. });
    assert_eq!(plan.actions.iter().any(cordons), forwards, "{plan:#?}");
}

#[test]
fn worker_waits_five_minutes_for_the_controller_manager() {
    let mut world = guest(Topology::Converged, 1);
    let taints = &mut world.node_mut(MEMBER).unwrap().taints;
    taints.insert("node.kubernetes.io/unschedulable".to_owned());
    world.step(Step::Restart(Role::Worker, true));
    world.reconcile(ReconcileFault::None);
    assert_has(
        &condition(&world.status(), "Reconciling"),
        "kube-controller-manager",
    );
    assert!(!world.node_mut(WORKER).unwrap().unschedulable);
    assert_eq!(cordons(&mut world), (1, 1), "{}", world.log());
}
