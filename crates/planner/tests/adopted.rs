//! The lifecycle of a guest adopted from Cluster API.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels;
use guestcluster_api::spec::EndpointType;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::Probe;
use guestcluster_simulator::build::{ClusterBuilder, cluster};
use guestcluster_simulator::world::{ReconcileFault, Step, World};

const MAX_TICKS: u32 = 2400;

fn settle(world: &mut World) {
    let settled = world.run_until_settled(MAX_TICKS);
    let (status, violations) = (world.status(), world.violations());
    assert!(
        settled && violations.is_empty(),
        "{status:#?}\n{violations:#?}\n{}",
        world.log()
    );
}

/// Deletes a VM as a user would, and waits for it to stop.
fn delete_and_wait(world: &mut World, machine: &str) {
    world.delete_vm(machine);
    let is_off = |world: &World| !world.running().contains(&machine.to_owned());
    assert!(world.run_until(MAX_TICKS, |world, _| is_off(world)));
}

/// Returns a newly adopted guest with an external endpoint.
fn adopted(cluster: ClusterBuilder) -> World {
    let cluster = cluster.endpoint(EndpointType::External).without_cni();
    let mut world = World::new(11, cluster.build());
    settle(&mut world);
    world.adopted()
}

fn prod() -> ClusterBuilder {
    cluster("prod").control_plane(3).workers("general", 1)
}

const MACHINES: [&str; 4] = ["prod-cp-x1", "prod-cp-x2", "prod-cp-x3", "prod-general-x1"];

#[test]
fn adoption_restarts_no_machine() {
    let mut world = adopted(prod());
    let before = world.observe().vmis;
    for _ in 0..100 {
        let plan = world.reconcile(ReconcileFault::None);
        let changes =
            |action: &Action| action.disruptive() || matches!(action, Action::UpgradeAddons { .. });
        assert!(!plan.actions.iter().any(changes), "{:?}", plan.actions);
        world.advance(1);
    }
    settle(&mut world);
    let after = world.observe().vmis;
    let uids = |all: &std::collections::BTreeMap<String, _>| -> Vec<String> {
        let uid = |i: &guestcluster_planner::model::observed::Vmi| i.meta.uid.clone();
        all.values().map(uid).collect()
    };
    assert_eq!(uids(&before), uids(&after));
    assert_eq!(world.running(), MACHINES);
    assert_eq!(world.status().control_plane.ready, 3);
}

/// Adoption waits for this status before it deletes any Cluster API object.
#[test]
fn paused_guest_reports_adopted_machines_and_etcd() {
    let mut world = adopted(prod());
    world.edit(|cluster| cluster.spec.paused = true);
    assert_eq!(world.reconcile(ReconcileFault::None).actions, []);
    let status = world.status();
    let machines = recorded(&status).map(|machine| (&*machine.name, &*machine.phase));
    let ready: Vec<_> = MACHINES.into_iter().map(|name| (name, "Ready")).collect();
    assert_eq!(machines.collect::<Vec<_>>(), ready);
    let mut conditions = status.conditions.iter();
    assert!(conditions.any(|c| c.type_ == "EtcdHealthy" && c.status == "True"));
}

#[test]
fn upgrade_replaces_adopted_machines() {
    let mut world = adopted(prod());
    settle(&mut world);
    world.step(Step::Upgrade(4));
    settle(&mut world);
    assert_eq!(
        world.running(),
        ["prod-cp-1", "prod-cp-2", "prod-cp-3", "prod-general-1"]
    );
}

#[test]
fn scales_adopted_control_plane_up() {
    let mut world = adopted(cluster("prod").control_plane(1));
    world.step(Step::Scale(3));
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-1", "prod-cp-2", "prod-cp-x1"]);
}

#[test]
fn scale_down_removes_adopted_machines_first() {
    let mut world = adopted(prod());
    world.infra_mut().hosts = guestcluster_simulator::build::guest_infra(6).hosts;
    world.step(Step::Scale(5));
    settle(&mut world);
    world.step(Step::Scale(3));
    settle(&mut world);
    assert_eq!(
        world.running(),
        ["prod-cp-1", "prod-cp-2", "prod-cp-x3", "prod-general-x1"]
    );
}

/// The simulator's invariants check that no adopted machine is restarted.
#[test]
fn drain_replaces_adopted_machines() {
    for (number, host) in (0..4).zip(["host-1", "host-2", "host-3", "host-4"]) {
        let mut world = adopted(prod());
        settle(&mut world);
        world.step(Step::Drain(number));
        settle(&mut world);
        let vmis = world.observe().vmis;
        let is_on_host =
            |i: &guestcluster_planner::model::observed::Vmi| i.host.as_deref() == Some(host);
        assert!(!vmis.values().any(is_on_host), "{}", world.log());
        assert_eq!(world.running().len(), 4);
    }
}

#[test]
fn replaces_restarted_adopted_machine() {
    for (machine, pool) in [("prod-cp-x2", "cp"), ("prod-general-x1", "general")] {
        let mut world = adopted(prod());
        settle(&mut world);
        world.power_cycle(machine);
        settle(&mut world);
        let running = world.running();
        assert!(!running.contains(&machine.to_owned()), "{running:?}");
        assert!(running.contains(&format!("prod-{pool}-1")), "{running:?}");
    }
}

#[test]
fn replaces_deleted_adopted_vm() {
    for machine in MACHINES {
        let mut world = adopted(prod());
        settle(&mut world);
        delete_and_wait(&mut world, machine);
        settle(&mut world);
        assert!(!world.running().contains(&machine.to_owned()));
        assert!(!world.is_voter(machine) && !world.has_node(machine));
        assert!(
            !world
                .object_names()
                .iter()
                .any(|name| name.contains(machine))
        );
    }
}

/// Only its Node shows that the machine existed.
#[test]
fn removes_member_and_node_of_erased_adopted_machine() {
    let mut world = adopted(prod());
    settle(&mut world);
    world.delete_secret("prod-cp-x3-userdata");
    delete_and_wait(&mut world, "prod-cp-x3");
    settle(&mut world);
    assert!(!world.is_voter("prod-cp-x3") && !world.has_node("prod-cp-x3"));
    assert_eq!(
        world.running(),
        ["prod-cp-1", "prod-cp-x1", "prod-cp-x2", "prod-general-x1"]
    );
}

/// The etcd data was deleted with the machine's disk.
#[test]
fn loss_of_only_adopted_member_needs_intervention() {
    let mut world = adopted(cluster("prod").control_plane(1));
    settle(&mut world);
    world.delete_vm("prod-cp-x1");
    for _ in 0..50 {
        world.advance(1);
        world.reconcile(ReconcileFault::None);
    }
    let (plan, _) = world.dry_run();
    let reports_loss = |blocker: &guestcluster_planner::model::action::Blocker| {
        blocker.reason == Reason::Lost
            && blocker.needs_intervention
            && blocker.message.contains("prod-cp-x1")
    };
    assert!(
        plan.blockers.iter().any(reports_loss),
        "{:#?}",
        plan.blockers
    );
    assert!(world.running().is_empty(), "expected no replacement");
}

#[test]
fn replaces_one_of_two_colocated_adopted_machines() {
    let mut world = adopted(prod());
    settle(&mut world);
    let host = world.observe().vmis["prod-cp-x1"].host.clone().unwrap();
    world.bind("prod-cp-x2", &host);
    settle(&mut world);
    let stayed = |name: &str| world.running().contains(&name.to_owned());
    assert!(
        stayed("prod-cp-1") && stayed("prod-cp-x3"),
        "{}",
        world.log()
    );
    assert!(
        stayed("prod-cp-x1") != stayed("prod-cp-x2"),
        "exactly one must be replaced"
    );
}

#[test]
fn labels_adopted_nodes() {
    let mut world = adopted(prod());
    world.step(Step::AddWorker);
    settle(&mut world);
    let observed = world.observe();
    let Probe::Known(guest) = observed.guest else {
        unreachable!("a settled guest is reachable");
    };
    let is_marked = |node: &str| guest.nodes[node].labels.contains_key(labels::ADOPTED);
    assert!(MACHINES.into_iter().all(is_marked));
    assert!(!is_marked("prod-general-1"));
}
