//! Machines are kept while no replacement could join.

use guestcluster_api::names::endpoint_service;
use guestcluster_api::spec::Topology;
use guestcluster_planner::model::action::{Action, Blocker, Kind};
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_simulator::build::{cluster, guest_infra};
use guestcluster_simulator::model::RECONCILE;
use guestcluster_simulator::world::{Step, Transition, World};
use rstest::rstest;

use super::{MAX_TICKS, prod, settled, world};

/// Returns a settled guest on three hosts, which forces delete-first rollouts.
fn on_three_hosts() -> World {
    let mut world = world(prod().build());
    world.infra_mut().hosts.truncate(3);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    world
}

fn mark_workers_not_ready(observed: &mut Observed) {
    if let Probe::Known(guest) = &mut observed.guest {
        let workers = guest.nodes.iter_mut();
        let workers = workers.filter(|(name, _)| name.starts_with("prod-general"));
        workers.for_each(|(_, node)| node.ready = false);
    }
}

type InjectFault = fn(&mut Observed);

#[test]
fn keeps_member_until_replacement_can_join() {
    let mut world = on_three_hosts();
    world.edit(|cluster| cluster.spec.control_plane.machine.cpu = 5);
    let removes = |observed: &Observed| {
        let (plan, _) = world.dry_run_with(observed);
        let mut actions = plan.actions.iter();
        actions.any(|action| matches!(action, Action::RecordDeparture { .. }))
    };
    assert!(removes(&world.observe()), "nothing blocks the rollout");
    let faults: [(&str, InjectFault); 5] = [
        ("the endpoint is down", |observed| {
            observed.endpoint = Probe::Unreachable("no answer".to_owned());
            mark_workers_not_ready(observed);
        }),
        ("a CA is missing", |observed| {
            observed.secrets.remove("prod-sa");
        }),
        ("a CA is damaged", |observed| {
            let error = "the key does not belong to the certificate";
            let damaged = ("prod-proxy".to_owned(), error.to_owned());
            observed.damaged_secrets.extend([damaged]);
        }),
        ("the endpoint has no address", |observed| {
            let services = observed.services.values_mut();
            services.for_each(|service| service.load_balancer.clear());
        }),
        ("the image is not imported", |observed| {
            observed.disks.retain(|_, disk| disk.meta.machine.is_some());
        }),
    ];
    for (fault, inject) in faults {
        let mut observed = world.observe();
        inject(&mut observed);
        assert!(!removes(&observed), "{fault}");
    }
}

#[rstest]
fn guest_without_workers_keeps_members_while_endpoint_is_down(
    #[values(Topology::Converged, Topology::Dedicated)] topology: Topology,
) {
    let mut cluster = cluster("prod")
        .control_plane(3)
        .with(|spec| spec.topology = topology);
    if topology == Topology::Dedicated {
        cluster = cluster.workers("general", 0);
    }
    let mut world = world(cluster.build());
    world.infra_mut().hosts.truncate(3);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    world.edit(|cluster| cluster.spec.control_plane.machine.cpu = 5);
    // Checks every step up to the removal of the member.
    let removed = world.run_until(MAX_TICKS, |world, _| {
        if world
            .observe()
            .etcd
            .known()
            .is_some_and(|etcd| etcd.members.len() < 3)
        {
            return true;
        }
        let mut observed = world.observe();
        observed.endpoint = Probe::Unreachable("no answer".to_owned());
        let (plan, _) = world.dry_run_with(&observed);
        assert!(!plan.actions.iter().any(Action::disruptive), "{plan:#?}");
        false
    });
    assert!(removed, "the rollout proceeds while the endpoint is up");
}

#[test]
fn keeps_listed_load_balancer_address() {
    let world = settled(prod().build());
    let mut observed = world.observe();
    let service = observed
        .services
        .get_mut(&endpoint_service("prod"))
        .unwrap();
    service.load_balancer.insert(0, "10.79.0.9".to_owned());
    let (plan, status) = world.dry_run_with(&observed);
    assert!(plan.actions.is_empty(), "{:#?}", plan.actions);
    assert_eq!(status.endpoint.as_deref(), Some("10.79.0.1:6443"));
}

/// Once removed, the member could not restore quorum if another one failed.
#[rstest]
#[case::idle(None)]
#[case::during_upgrade(Some(Step::Upgrade(4)))]
fn keeps_member_on_dead_host_without_spare_host(#[case] change: Option<Step>) {
    let mut world = on_three_hosts().single_step();
    let host = world.observe().vmis["prod-cp-3"].host.clone();
    let host = host.unwrap();
    world.transition(&Transition::HostFails(host.clone()));
    world.transition(&RECONCILE);
    if let Some(change) = change {
        world.step(change);
    }
    world.transition(&Transition::UnhealthyTimeout);
    for _ in 0..10 {
        world.transition(&RECONCILE);
        world.transition(&Transition::GracePeriod);
    }
    assert!(world.is_voter("prod-cp-3"), "{}", world.log());
    let (plan, _) = world.dry_run();
    let reports = |blocker: &Blocker| blocker.message.contains("No other host fits prod-cp-3");
    assert!(plan.blockers.iter().any(reports), "{:#?}", plan.blockers);
    world.transition(&Transition::HostRecovers(host));
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert!(world.violations().is_empty(), "{:#?}", world.violations());
}

/// Three of five members remain, which is a quorum.
#[test]
fn evicts_one_of_five_despite_dead_host() {
    let mut world = world(cluster("prod").control_plane(5).build());
    world.infra_mut().hosts = guest_infra(5).hosts;
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    let mut world = world.single_step();
    let host = |world: &World, machine| world.observe().vmis[machine].host.clone().unwrap();
    let dead = host(&world, "prod-cp-5");
    world.transition(&Transition::HostFails(dead));
    world.transition(&RECONCILE);
    world.transition(&Transition::UnhealthyTimeout);
    world.transition(&RECONCILE);
    let mut observed = world.observe();
    let vmi = observed.vmis.get_mut("prod-cp-1").unwrap();
    vmi.evicted_since = Some(world.now());
    guestcluster_simulator::build::evict(&mut observed, "prod-cp-1");
    let (plan, _) = world.dry_run_with(&observed);
    let removes = |blocker: &&Blocker| blocker.message.starts_with("Evicting prod-cp-1");
    let reported = plan.blockers.iter().find(removes).unwrap();
    assert!(
        !reported.message.contains("waiting for"),
        "{}",
        reported.message
    );
}

/// Restarting on the existing disks takes under a minute.
#[test]
fn recreates_deleted_vm_if_replacement_is_blocked() {
    let world = settled(prod().build());
    let mut observed = world.observe();
    observed.vms.remove("prod-general-1");
    observed.vmis.remove("prod-general-1");
    let decides = |observed: &Observed| {
        let (plan, _) = world.dry_run_with(observed);
        let mut actions = plan.actions.into_iter();
        actions.find_map(|action| match action {
            Action::RecordDeparture { .. } => Some("leaves"),
            Action::Create(object) if object.kind == Kind::VirtualMachine => Some("returns"),
            _ => None,
        })
    };
    assert_eq!(decides(&observed), Some("leaves"));
    observed.disks.retain(|_, disk| disk.meta.machine.is_some());
    assert_eq!(decides(&observed), Some("returns"));
}

/// Unready workers serve nothing, and would permanently block the rollout that fixes them.
#[test]
fn removes_unready_workers_once_new_one_is_ready() {
    let mut world = settled(
        cluster("prod")
            .control_plane(3)
            .workers("general", 3)
            .build(),
    );
    world.edit(|cluster| cluster.spec.workers[0].machine.cpu = 3);
    let joined = |world: &World| world.has_node("prod-general-4") && world.is_ready();
    assert!(
        world.run_until(MAX_TICKS, |world, _| joined(world)),
        "{}",
        world.log()
    );
    let removes = |observed: &Observed| {
        let (plan, _) = world.dry_run_with(observed);
        let mut leaving = plan.removals.into_iter().flatten();
        leaving.next().map(|(machine, _)| machine)
    };
    let mut observed = world.observe();
    mark_workers_not_ready(&mut observed);
    assert_eq!(
        removes(&observed),
        None,
        "the new worker is not ready either"
    );
    if let Probe::Known(guest) = &mut observed.guest {
        guest.nodes.get_mut("prod-general-4").unwrap().ready = true;
    }
    assert_eq!(removes(&observed).as_deref(), Some("prod-general-1"));
}

#[test]
fn etcd_leadership_moves_to_an_up_to_date_member() {
    let mut world = settled(prod().build());
    world.edit(|cluster| cluster.spec.control_plane.machine.cpu = 5);
    let new_leader = |world: &World| {
        let mut observed = world.observe();
        let Probe::Known(etcd) = &mut observed.etcd else {
            return None;
        };
        let members = etcd.members.clone();
        etcd.leader = Some(members.iter().find(|m| m.name == "prod-cp-1")?.id);
        let (plan, _) = world.dry_run_with(&observed);
        plan.actions.iter().find_map(|action| match action {
            Action::MoveLeader { to, .. } => members.iter().find(|m| m.id == *to).cloned(),
            _ => None,
        })
    };
    let is_moving = world.run_until(MAX_TICKS, |world, _| new_leader(world).is_some());
    assert!(is_moving, "{}", world.log());
    assert_eq!(new_leader(&world).unwrap().name, "prod-cp-4");
}
