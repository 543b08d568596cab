//! External changes that the simulator does not generate: extra etcd members, a dead endpoint and
//! unmanaged machines.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::model::action::{Action, Kind, Plan};
use guestcluster_planner::model::observed::{EtcdMember, Observed, Probe};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{ReconcileFault, Step, World};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

use super::{MAX_TICKS, prod, settled};

const ID: u64 = 0xbad;

/// Returns the observed state with an extra, unhealthy etcd member.
fn with_member(world: &World, name: &str, learner: bool) -> Observed {
    let mut observed = world.observe();
    if let Probe::Known(etcd) = &mut observed.etcd {
        etcd.members.push(EtcdMember {
            id: ID,
            name: name.to_owned(),
            peer_urls: vec!["https://192.0.2.1:2380".to_owned()],
            learner,
            ..EtcdMember::default()
        });
    }
    observed
}

fn removed(actions: &[Action]) -> Vec<u64> {
    let id = |action: &Action| match action {
        Action::RemoveEtcdMember { id, .. } => Some(*id),
        _ => None,
    };
    actions.iter().filter_map(id).collect()
}

#[rstest]
#[case::learner("", true, &[ID])]
#[case::unstarted_voter("", false, &[ID])]
#[case::orphaned_voter("prod-cp-9", false, &[ID])]
#[case::external_voter("theirs", false, &[])]
fn removes_orphaned_member(#[case] name: &str, #[case] learner: bool, #[case] expected: &[u64]) {
    let world = settled(prod().build());
    let (plan, _) = world.dry_run_with(&with_member(&world, name, learner));
    assert_eq!(removed(&plan.actions), expected);
}

#[test]
fn keeps_orphaned_voter_while_quorum_is_at_risk() {
    let world = settled(prod().build());
    let mut observed = with_member(&world, "", false);
    if let Probe::Known(etcd) = &mut observed.etcd {
        etcd.members
            .iter_mut()
            .skip(2)
            .for_each(|m| m.healthy = false);
    }
    let (plan, _) = world.dry_run_with(&observed);
    assert!(removed(&plan.actions).is_empty(), "{:?}", plan.actions);
}

fn condition<'a>(status: &'a GuestClusterStatus, type_: &str) -> &'a Condition {
    let mut conditions = status.conditions.iter();
    conditions.find(|c| c.type_ == type_).unwrap()
}

/// Returns the observed state with a worker that has been NotReady for an hour.
fn with_unhealthy_worker(world: &mut World) -> Observed {
    let hour_ago = world.now();
    world.skip(SignedDuration::from_hours(1));
    world.edit(|cluster| {
        let status = cluster.status.as_mut().unwrap();
        let worker = &mut status.workers[0].machines[0];
        "Unhealthy".clone_into(&mut worker.phase);
        worker.unhealthy_since = Some(Time(hour_ago));
    });
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        guest.nodes.get_mut("prod-general-1").unwrap().ready = false;
    }
    observed
}

fn starts_removal(actions: &[Action]) -> bool {
    let starts_removal = |action: &Action| matches!(action, Action::RecordDeparture { .. });
    actions.iter().any(starts_removal)
}

/// A replacement could not join either.
#[test]
fn dead_endpoint_stops_worker_remediation() {
    let mut world = settled(prod().build());
    let mut observed = with_unhealthy_worker(&mut world);
    observed.endpoint = Probe::Known(());
    let (plan, _) = world.dry_run_with(&observed);
    assert!(starts_removal(&plan.actions), "{:?}", plan.actions);
    observed.endpoint = Probe::Unreachable("no answer".to_owned());
    let (plan, status) = world.dry_run_with(&observed);
    assert!(!starts_removal(&plan.actions), "{:?}", plan.actions);
    let since = &status.workers[0].machines[0].unhealthy_since;
    assert_eq!(*since, None, "the timer starts when the endpoint recovers");
    let endpoint = condition(&status, "EndpointReady");
    assert_eq!(
        (&*endpoint.status, &*endpoint.reason),
        ("Unknown", "EndpointUnreachable")
    );
    let ready = condition(&status, "Ready");
    assert_eq!(
        (&*ready.status, &*ready.reason),
        ("False", "EndpointUnreachable")
    );
}

#[test]
fn stays_ready_if_only_operator_cannot_reach_endpoint() {
    let world = settled(prod().build());
    let mut observed = world.observe();
    observed.endpoint = Probe::Unreachable("no answer".to_owned());
    let (_, status) = world.dry_run_with(&observed);
    assert_eq!(condition(&status, "EndpointReady").status, "Unknown");
    assert_eq!(condition(&status, "Ready").status, "True");
}

#[test]
fn reports_unmanaged_machine() {
    let world = settled(prod().build());
    let mut observed = world.observe();
    observed.vms.get_mut("prod-cp-2").unwrap().unmanaged = true;
    let (_, status) = world.dry_run_with(&observed);
    let reported = condition(&status, "Remediating");
    assert_eq!(
        (&*reported.status, &*reported.reason),
        ("False", "HandedOver")
    );
    let hint = "kubectl annotate vm prod-cp-2 -n tenant-a guestcluster.dev/unmanaged-";
    assert!(reported.message.contains(hint), "{}", reported.message);
}

/// The replacement's kubelet would be newer than the API servers, so it would have to wait.
#[test]
fn worker_remediation_waits_for_upgrade() {
    let mut world = settled(prod().build());
    let observed = with_unhealthy_worker(&mut world);
    let (plan, _) = world.dry_run_with(&observed);
    assert!(starts_removal(&plan.actions), "{:?}", plan.actions);
    world.step(Step::Upgrade(4));
    let (plan, _) = world.dry_run_with(&observed);
    assert!(!starts_removal(&plan.actions), "{:?}", plan.actions);
    let mut reported = plan.blockers.iter().map(|blocker| &blocker.message);
    assert!(reported.any(|message| message.contains("the control plane still runs v1.36.3")));
}

/// The control-plane replacement may need the worker's capacity.
#[test]
fn removes_failed_worker_if_upgrade_lacks_capacity() {
    let mut world = settled(
        cluster("prod")
            .control_plane(1)
            .workers("general", 1)
            .build(),
    );
    let mut observed = with_unhealthy_worker(&mut world);
    world.step(Step::Upgrade(4));
    let (plan, _) = world.dry_run_with(&observed);
    assert!(!starts_removal(&plan.actions), "{:#?}", plan.blockers);
    let own = observed.vmis["prod-cp-1"].host.clone();
    for host in &mut observed.infra.hosts {
        host.unschedulable = Some(&host.name) != own.as_ref();
    }
    let (plan, _) = world.dry_run_with(&observed);
    assert!(starts_removal(&plan.actions), "{:#?}", plan.blockers);
}

#[test]
fn workers_wait_for_older_unmanaged_members() {
    let mut world = settled(prod().build());
    world.step(Step::Upgrade(4));
    let mut observed = world.observe();
    for (name, vm) in &mut observed.vms {
        vm.unmanaged = name.contains("-cp-");
    }
    let (plan, _) = world.dry_run_with(&observed);
    assert_eq!(plan.sizes.get("general"), Some(&1), "{:?}", plan.actions);
}

/// An image may contain an older kubelet than `spec.version`.
#[test]
fn older_image_does_not_block_workers() {
    let mut world = settled(prod().build());
    world.step(Step::AddWorker);
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        let nodes = guest.nodes.values_mut();
        nodes.for_each(|node| "v1.36.2".clone_into(&mut node.kubelet_version));
    }
    let (plan, _) = world.dry_run_with(&observed);
    assert_eq!(plan.sizes.get("general"), Some(&2), "{:?}", plan.actions);
}

#[test]
fn new_worker_waits_for_upgrade() {
    let mut world = settled(prod().build());
    world.step(Step::AddWorker);
    world.reconcile(ReconcileFault::None);
    world.step(Step::Upgrade(4));
    let boots = |_: &World, plan: &Plan| {
        let mut actions = plan.actions.iter();
        actions
            .any(|action| matches!(action, Action::WriteUserData(data) if data.pool == "general"))
    };
    assert!(world.run_until(MAX_TICKS, boots), "{}", world.log());
    let observed = world.observe();
    let nodes = observed.guest.known().unwrap().nodes.iter();
    let stays = |name: &str| observed.vms.get(name).is_some_and(|vm| !vm.meta.deleting);
    let mut members = nodes.filter(|(name, _)| name.contains("-cp-") && stays(name));
    assert!(members.all(|(_, node)| node.kubelet_version == "v1.36.4"));
}

fn stops_worker(actions: &[Action]) -> bool {
    let stops = |action: &Action| matches!(action, Action::Delete { object, .. } if object.kind == Kind::Vmi && object.name == "prod-general-1");
    actions.iter().any(stops)
}

/// `kubectl delete vm --cascade=orphan` leaves the VMI behind.
#[test]
fn deletes_orphaned_vmi_with_machine_or_cluster() {
    let mut world = settled(prod().build());
    let mut observed = world.observe();
    observed.vms.remove("prod-general-1");
    let (plan, _) = world.dry_run_with(&observed);
    assert!(!stops_worker(&plan.actions), "the VMI is still in use");
    world.edit(|cluster| {
        let status = cluster.status.as_mut().unwrap();
        status.workers[0].machines[0].leaving = Some("Surplus".to_owned());
    });
    let (plan, _) = world.dry_run_with(&observed);
    assert!(
        !stops_worker(&plan.actions),
        "the Node must be drained first"
    );
    let Probe::Known(guest) = &mut observed.guest else {
        panic!("expected a reachable guest")
    };
    let node = guest.nodes.get_mut("prod-general-1").unwrap();
    node.unschedulable = true;
    node.drained_since = Some(world.now());
    guest.pods.insert("prod-general-1".to_owned(), Vec::new());
    let (plan, _) = world.dry_run_with(&observed);
    assert!(stops_worker(&plan.actions), "{:?}", plan.actions);
    world.delete_cluster();
    let (plan, _) = world.dry_run_with(&observed);
    assert!(stops_worker(&plan.actions), "{:?}", plan.actions);
}
