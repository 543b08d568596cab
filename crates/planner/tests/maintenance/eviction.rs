//! Eviction of machines from draining hosts.

use guestcluster_api::conditions::Reason;
use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_planner::fleet::maintenance::{EvictionStatus, eviction_status};
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::desired::{Desired, Settings, SpecErrors};
use guestcluster_planner::model::observed::{GuestPod, Probe};
use guestcluster_planner::plan::plan;
use guestcluster_planner::report;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{ReconcileFault, Step, World};
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

const MAX_TICKS: u32 = 1000;

pub fn settled(control_plane: i32, workers: i32) -> World {
    let cluster = cluster("prod").control_plane(control_plane);
    let mut world = World::new(7, cluster.workers("general", workers).build());
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    world
}

pub fn host_of(world: &World, machine: &str) -> Option<String> {
    world.observe().vmis.get(machine)?.host.clone()
}

pub fn is_empty(world: &World, host: &str) -> bool {
    let observed = world.observe();
    let mut vmis = observed.vmis.values();
    vmis.all(|vmi| vmi.host.as_deref() != Some(host))
}

fn has_vmis(world: &World, host: &str) -> bool {
    !is_empty(world, host)
}

/// Runs for five minutes.
pub fn run(world: &mut World) {
    for _ in 0..150 {
        world.reconcile(ReconcileFault::None);
        world.advance(1);
    }
    assert!(world.violations().is_empty(), "{:#?}", world.violations());
}

#[test]
fn drains_and_releases_host() {
    let mut world = settled(3, 1);
    let host = host_of(&world, "prod-cp-1").unwrap();
    world.start_maintenance(&host, CapacityPolicy::Enforce);
    assert!(
        world.run_until(MAX_TICKS, |world, _| is_empty(world, &host)),
        "{}",
        world.log()
    );
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    world.end_maintenance(&host);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert!(world.violations().is_empty(), "{:#?}", world.violations());
}

/// With one of four hosts dead, three control-plane machines have no spare host.
#[rstest]
#[case::enforced(CapacityPolicy::Enforce, false)]
#[case::warned(CapacityPolicy::Warn, true)]
#[case::ignored(CapacityPolicy::Ignore, true)]
fn eviction_without_target_follows_policy(#[case] policy: CapacityPolicy, #[case] evicted: bool) {
    let mut world = settled(3, 0);
    let free = world.observe().infra.hosts;
    let free = free.iter().position(|host| is_empty(&world, &host.name));
    world.step(Step::KillHost(free.unwrap()));
    let host = host_of(&world, "prod-cp-2").unwrap();
    world.start_maintenance(&host, policy);
    run(&mut world);
    assert_eq!(is_empty(&world, &host), evicted, "{}", world.log());
    let report = eviction_status(&world.status(), "prod-cp-2");
    assert_eq!(
        matches!(report, EvictionStatus::Blocked(_)),
        !evicted,
        "{report:?}"
    );
    // A second member must wait, whatever the policy.
    let other = host_of(&world, "prod-cp-1").unwrap();
    world.start_maintenance(&other, CapacityPolicy::Ignore);
    run(&mut world);
    assert_eq!(has_vmis(&world, &other), evicted, "{}", world.log());
    world.end_maintenance(&host);
    world.end_maintenance(&other);
    world.heal();
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(world.running(), ["prod-cp-1", "prod-cp-2", "prod-cp-3"]);
    assert!(world.violations().is_empty(), "{:#?}", world.violations());
}

/// The only member is evicted if another host is feasible, or if the policy is `Ignore`.
#[rstest]
#[case::fits_elsewhere(CapacityPolicy::Enforce, true, true)]
#[case::no_fit_enforce(CapacityPolicy::Enforce, false, false)]
#[case::no_fit_warn(CapacityPolicy::Warn, false, false)]
#[case::no_fit_ignore(CapacityPolicy::Ignore, false, true)]
fn single_member_eviction_follows_policy(
    #[case] policy: CapacityPolicy,
    #[case] has_capacity: bool,
    #[case] evicted: bool,
) {
    let mut world = settled(1, 0);
    let host = host_of(&world, "prod-cp-1").unwrap();
    for number in (0..4).filter(|_| !has_capacity) {
        if world.observe().infra.hosts[number].name != host {
            world.step(Step::KillHost(number));
        }
    }
    world.start_maintenance(&host, policy);
    run(&mut world);
    assert_eq!(is_empty(&world, &host), evicted, "{}", world.log());
}

#[test]
fn cancelled_maintenance_restores_service() {
    let mut world = settled(3, 0);
    let host = host_of(&world, "prod-cp-1").unwrap();
    world.start_maintenance(&host, CapacityPolicy::Enforce);
    let is_out = |world: &World| {
        let observed = world.observe();
        let launcher = observed.vmis["prod-cp-1"].launcher.as_ref();
        launcher.is_some_and(|pod| !pod.serving)
    };
    assert!(
        world.run_until(MAX_TICKS, |world, _| is_out(world)),
        "{}",
        world.log()
    );
    world.end_maintenance(&host);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(host_of(&world, "prod-cp-1"), Some(host));
    assert!(!is_out(&world), "{}", world.log());
}

/// `age` is the number of seconds since the eviction was requested.
#[rstest]
#[case::just_requested(60, Reason::Evicted)]
#[case::stuck(660, Reason::EvictionStuck)]
fn eviction_waits_for_quorum_with_cancel_hint(#[case] age: i64, #[case] reason: Reason) {
    let world = settled(3, 0);
    let (mut observed, name) = (world.observe(), "prod-cp-1");
    guestcluster_simulator::build::evict(&mut observed, name);
    let vmi = observed.vmis.get_mut(name).unwrap();
    vmi.evicted_since = Some(world.now() - SignedDuration::from_secs(age));
    let Probe::Known(etcd) = &mut observed.etcd else {
        panic!("{:?}", observed.etcd);
    };
    let other = etcd.members.iter_mut().find(|m| m.name == "prod-cp-2");
    other.unwrap().healthy = false;
    let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
    let plan = plan(&desired, &observed, &world.status(), world.now());
    assert!(!plan.actions.iter().any(Action::disruptive), "{plan:#?}");
    let mut blockers = plan.blockers.iter();
    let blocker = blockers.find(|blocker| blocker.reason == reason).unwrap();
    let has_hint = blocker
        .message
        .contains("kubectl guestcluster undrain host-1");
    assert_eq!(has_hint, reason == Reason::EvictionStuck, "{blocker:?}");
    let (_, mut status) = world.dry_run_with(&observed);
    for condition in &mut status.conditions {
        condition.message.clear();
    }
    let progress = eviction_status(&status, name);
    let EvictionStatus::Waiting(detail) = &progress else {
        panic!("{progress:?}");
    };
    assert!(detail.starts_with("waiting for etcd member"), "{detail}");
    assert_eq!(
        eviction_status(&status, "prod-cp-3"),
        EvictionStatus::NotStarted
    );
}

/// KubeVirt keeps the eviction mark after an uncordon. Once a user cancels the eviction, the
/// machine returns to service on the same host.
#[test]
fn cancelled_eviction_restores_service() {
    let mut world = settled(3, 0);
    let host = host_of(&world, "prod-cp-1").unwrap();
    let vmi = world.observe().vmis["prod-cp-1"].meta.uid.clone();
    let at = world
        .observe()
        .infra
        .hosts
        .iter()
        .position(|h| h.name == host);
    world.step(Step::Drain(at.unwrap()));
    let is_out = |world: &World| {
        let observed = world.observe();
        let launcher = observed.vmis["prod-cp-1"].launcher.as_ref();
        launcher.is_some_and(|pod| !pod.serving)
    };
    let ran = world.run_until(MAX_TICKS, |world, _| is_out(world));
    assert!(ran, "{}", world.log());
    world.step(Step::Uncordon(at.unwrap()));
    let marked = &world.observe().vmis["prod-cp-1"].evicted_from;
    assert!(marked.is_some(), "uncordoning leaves the mark");
    world.cancel_eviction("prod-cp-1");
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert!(!is_out(&world), "{}", world.log());
    assert_eq!(world.observe().vmis["prod-cp-1"].meta.uid, vmi);
}

/// A PDB blocks the worker's drain, which started `age` seconds ago.
#[rstest]
#[case::just_started(60, Reason::Evicted)]
#[case::stuck(660, Reason::EvictionStuck)]
fn stuck_eviction_reports_cancel_hint(#[case] age: i64, #[case] reason: Reason) {
    let world = settled(1, 1);
    let (mut observed, name) = (world.observe(), "prod-general-1");
    guestcluster_simulator::build::evict(&mut observed, name);
    let Probe::Known(guest) = &mut observed.guest else {
        panic!("{:?}", observed.guest);
    };
    let node = guest.nodes.get_mut(name).unwrap();
    node.unschedulable = true;
    node.drained_since = Some(world.now() - SignedDuration::from_secs(age));
    let pod = GuestPod {
        name: "web".to_owned(),
        refused: Some("the disruption budget web".to_owned()),
        ..GuestPod::default()
    };
    guest.pods.insert(name.to_owned(), vec![pod]);
    let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
    let plan = plan(&desired, &observed, &world.status(), world.now());
    let mut blockers = plan.blockers.iter();
    let blocker = blockers.find(|blocker| blocker.reason == reason).unwrap();
    assert!(
        blocker.message.contains("disruption budget web"),
        "{blocker:?}"
    );
    let has_hint = blocker.message.contains("kubectl guestcluster undrain");
    assert_eq!(has_hint, reason == Reason::EvictionStuck, "{blocker:?}");
    let (_, mut status) = world.dry_run_with(&observed);
    for condition in &mut status.conditions {
        condition.message.clear();
    }
    let progress = eviction_status(&status, name);
    let EvictionStatus::Waiting(detail) = &progress else {
        panic!("{progress:?}");
    };
    assert!(detail.starts_with("waiting for its drain"), "{detail}");
    assert_eq!(
        eviction_status(&status, "prod-cp-1"),
        EvictionStatus::NotStarted
    );
}

#[rstest]
#[case::by_a_maintenance(Step::StartMaintenance(0, 2))]
#[case::by_a_drain(Step::Drain(0))]
fn eviction_waits_for_unreachable_guest(#[case] begin: Step) {
    let mut world = settled(3, 0);
    let host = world.observe().infra.hosts[0].name.clone();
    if is_empty(&world, &host) {
        world.migrate("prod-cp-1");
    }
    assert!(has_vmis(&world, &host), "{}", world.log());
    world.step(Step::DisconnectGuest);
    run(&mut world);
    world.step(begin);
    run(&mut world);
    assert!(has_vmis(&world, &host), "{}", world.log());
    world.step(Step::ReconnectGuest);
    assert!(
        world.run_until(MAX_TICKS, |world, _| is_empty(world, &host)),
        "{}",
        world.log()
    );
    assert!(world.violations().is_empty(), "{:#?}", world.violations());
}

#[test]
fn pending_evicted_member_is_not_replaced() {
    let mut world = settled(3, 0);
    let vm = |world: &World| world.observe().vms["prod-cp-1"].meta.uid.clone();
    let before = vm(&world);
    let source = host_of(&world, "prod-cp-1");
    let hosts = world.observe().infra.hosts;
    let names = hosts.iter().map(|host| &host.name).enumerate();
    let drained: Vec<usize> = names
        .filter(|(_, host)| Some(*host) == source.as_ref() || is_empty(&world, host))
        .map(|(number, _)| number)
        .collect();
    assert_eq!(drained.len(), 2, "one spare host and its own");
    for number in &drained {
        world.step(Step::Drain(*number));
    }
    for _ in 0..12 {
        run(&mut world);
    }
    assert_eq!(host_of(&world, "prod-cp-1"), None, "{}", world.log());
    for number in &drained {
        world.step(Step::Uncordon(*number));
    }
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(vm(&world), before, "{}", world.log());
}

/// The member is pending until the drain ends, so the drain must not wait for it.
#[test]
fn pending_member_does_not_block_worker_eviction() {
    let cluster = cluster("prod").control_plane(3).workers("general", 1);
    let mut world = World::new(7, cluster.build());
    world.infra_mut().hosts.truncate(3);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    let host = host_of(&world, "prod-cp-1").unwrap();
    let hosts = world.observe().infra.hosts;
    let at = hosts.iter().position(|h| h.name == host);
    world.step(Step::Drain(at.unwrap()));
    let member_waits = |world: &World| {
        let worker = world.observe().vmis.remove("prod-general-1");
        let runs = worker.is_some_and(|vmi| vmi.phase == "Running");
        host_of(world, "prod-cp-1").is_none() && runs
    };
    let waits = world.run_until(MAX_TICKS, |world, _| member_waits(world));
    assert!(waits, "{}", world.log());
    world.bind("prod-general-1", &host);
    let drained = world.run_until(MAX_TICKS, |world, _| is_empty(world, &host));
    assert!(drained, "{}", world.log());
    assert!(world.violations().is_empty(), "{:#?}", world.violations());
}

#[test]
fn machines_that_will_not_move_are_stuck() {
    let mut world = settled(1, 1);
    let mut observed = world.observe();
    observed.vms.get_mut("prod-general-1").unwrap().unmanaged = true;
    let (_, unmanaged) = world.dry_run_with(&observed);
    assert_eq!(
        eviction_status(&unmanaged, "prod-cp-1"),
        EvictionStatus::NotStarted
    );
    let errors = SpecErrors(vec!["invalid".to_owned()]);
    let invalid = report::invalid(
        &world.cluster().unwrap().clone().into(),
        &errors,
        &world.status(),
        world.now(),
    );
    world.edit(|cluster| cluster.spec.deletion.protected = Some(true));
    world.delete_cluster();
    let (_, protected) = world.dry_run();
    for (status, cause) in [
        (unmanaged, "unmanaged"),
        (invalid, "invalid"),
        (protected, "protected"),
    ] {
        let status = eviction_status(&status, "prod-general-1");
        assert!(
            matches!(&status, EvictionStatus::Blocked(why) if why.contains(cause)),
            "{status:?}"
        );
    }
}

#[test]
fn every_machine_without_another_host_is_stuck() {
    let mut world = World::new(7, cluster("prod").workers("general", 2).build());
    world.infra_mut().hosts.truncate(1);
    run(&mut world);
    world.start_maintenance("host-1", CapacityPolicy::Enforce);
    run(&mut world);
    for machine in ["prod-cp-1", "prod-general-1", "prod-general-2"] {
        let status = eviction_status(&world.status(), machine);
        assert!(
            matches!(status, EvictionStatus::Blocked(_)),
            "{machine}: {status:?}"
        );
    }
}
