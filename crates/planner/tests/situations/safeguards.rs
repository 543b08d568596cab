//! Safeguards that stop or delay remediation, and resilience to tenant-written data.

use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::observed::{GuestNode, GuestPod, Observed, Probe};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{ReconcileFault, Step, World};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::{prod, settled, until, until_planned, world};

/// Reconciles every ten seconds for the given time.
fn run_minutes(world: &mut World, run_minutes: usize) {
    for _ in 0..run_minutes * 6 {
        world.reconcile(ReconcileFault::None);
        world.advance(5);
    }
}

fn deletes_vm(action: &Action) -> bool {
    matches!(action, Action::Delete { object, .. } if object.kind == Kind::VirtualMachine)
}

#[test]
fn mass_worker_failure_stops_remediation() {
    let mut world = settled(
        cluster("prod")
            .control_plane(3)
            .workers("general", 3)
            .build(),
    );
    let before = world.running();
    // The control plane's machines are the first three.
    for worker in 3..6 {
        world.step(Step::Freeze(worker));
    }
    run_minutes(&mut world, 90);
    assert_eq!(world.running(), before, "{}", world.log());
    let (plan, _) = world.dry_run();
    let reported = plan.blockers.iter().map(|blocker| &blocker.message);
    let reported = reported.filter(|message| message.contains("3 of 3 machines in pool general"));
    assert_eq!(reported.count(), 1, "{:#?}", plan.blockers);
}

#[test]
fn extreme_guest_timestamps_do_not_panic() {
    let mut world = settled(prod().build());
    world.edit(|cluster| {
        cluster.spec.workers[0].drain_timeout_seconds = 1;
        cluster.spec.workers[0].replicas = 0;
    });
    until_planned(&mut world, |action| {
        matches!(action, Action::SetDrain { .. })
    });
    for time in [Timestamp::MIN, Timestamp::MAX] {
        let mut observed = world.observe();
        let Probe::Known(guest) = &mut observed.guest else {
            panic!("expected a reachable guest")
        };
        for (name, node) in &mut guest.nodes {
            (node.unschedulable, node.drained_since) = (true, Some(time));
            guest.pods.insert(name.clone(), vec![GuestPod::default()]);
        }
        for expiry in guest.tokens.values_mut() {
            *expiry = Some(time);
        }
        let _ = world.dry_run_with(&observed);
    }
}

/// Returns a guest whose second control-plane machine failed to bootstrap.
fn with_a_failed_join() -> World {
    let mut world = world(prod().build());
    until(&mut world, |world| world.learner() == Some("prod-cp-2"));
    world.power_cycle("prod-cp-2");
    until_planned(&mut world, deletes_vm);
    world
}

#[test]
fn keeps_failed_unmanaged_machine() {
    let world = with_a_failed_join();
    let mut observed = world.observe();
    observed.vms.get_mut("prod-cp-2").unwrap().unmanaged = true;
    let (plan, _) = world.dry_run_with(&observed);
    assert!(!plan.actions.iter().any(deletes_vm), "{:#?}", plan.actions);
}

/// Whether a failed bootstrap is retried, `minutes` after the last of `attempts` remediations.
fn is_retried(attempts: u32, minutes: i64) -> bool {
    let mut world = with_a_failed_join();
    let last = world.now() - SignedDuration::from_mins(minutes);
    world.edit(|cluster| {
        let pool = &mut cluster.status.get_or_insert_default().control_plane;
        (pool.repairs, pool.last_repair) = (attempts, Some(Time(last)));
    });
    world.dry_run().0.actions.iter().any(deletes_vm)
}

#[test]
fn bootstrap_retries_back_off() {
    for (attempts, due) in [(1, 2), (2, 4), (4, 16), (5, 60)] {
        assert!(!is_retried(attempts, due - 1), "{attempts} remediations");
        assert!(is_retried(attempts, due), "{attempts} remediations");
    }
}

#[test]
fn surplus_learner_without_vm_is_not_recreated() {
    let mut world = guestcluster_simulator::world::World::new(1, prod().build());
    super::until(&mut world, |world| world.learner() == Some("prod-cp-2"));
    world.edit(|cluster| cluster.spec.control_plane.replicas = 1);
    let removes = |action: &Action| matches!(action, Action::RemoveEtcdMember { .. });
    world.delete_vm("prod-cp-2");
    world.advance(5);
    until_planned(&mut world, removes);
    let actions = world.dry_run().0.actions;
    assert!(
        !actions
            .iter()
            .any(|action| matches!(action, Action::Create(_))),
        "{actions:#?}"
    );
}

#[test]
fn member_leaves_endpoint_that_lists_no_backends_yet() {
    let mut world = settled(prod().build());
    world.step(Step::Scale(1));
    let withdraws = |action: &Action| matches!(action, Action::SetServing { .. });
    until_planned(&mut world, withdraws);
    let mut observed = world.observe();
    observed.serving.clear();
    let (plan, _) = world.dry_run_with(&observed);
    assert!(plan.actions.iter().any(withdraws), "{:#?}", plan.actions);
}

#[test]
fn keeps_last_serving_api_server() {
    let mut world = settled(prod().build());
    // The kubelet is unresponsive, but the API server still serves.
    world.step(Step::Freeze(0));
    until_planned(&mut world, |action| {
        matches!(action, Action::RemoveEtcdMember { .. })
    });
    let alone = |observed: &mut Observed| {
        let vmi = observed.vmis.get_mut("prod-cp-1").unwrap();
        vmi.launcher.as_mut().unwrap().serving = true;
        observed.serving = vmi.address.clone().into_iter().collect();
    };
    let mut observed = world.observe();
    alone(&mut observed);
    let (plan, _) = world.dry_run_with(&observed);
    let removes = |action: &Action| matches!(action, Action::RemoveEtcdMember { .. });
    assert!(!plan.actions.iter().any(removes), "{:#?}", plan.actions);
}

/// Returns the highest ordinal that the actions record for a pool.
fn recorded(actions: &[Action], pool: &str) -> Option<u32> {
    actions.iter().find_map(|action| match action {
        Action::RecordOrdinals(ordinals) => ordinals.get(pool).copied(),
        _ => None,
    })
}

#[test]
fn skips_names_of_retained_disks() {
    let mut world = world(prod().build());
    let records = |action: &Action| matches!(action, Action::RecordOrdinals(_));
    until_planned(&mut world, records);
    let mut observed = world.observe();
    observed.retained = ["prod-cp-2".to_owned()].into();
    let (plan, _) = world.dry_run_with(&observed);
    let last = recorded(&plan.actions, "cp");
    assert_eq!(last, Some(5), "prod-cp-3 to prod-cp-5");
}

#[test]
fn foreign_node_does_not_consume_ordinals() {
    let mut world = settled(prod().build());
    world.edit(|cluster| cluster.spec.workers[0].replicas = 2);
    let mut observed = world.observe();
    let Probe::Known(guest) = &mut observed.guest else {
        panic!("expected a reachable guest")
    };
    let highest = format!("prod-general-{}", u32::MAX);
    guest.nodes.insert(highest, GuestNode::default());
    let (plan, _) = world.dry_run_with(&observed);
    assert_eq!(recorded(&plan.actions, "general"), Some(2));
}
