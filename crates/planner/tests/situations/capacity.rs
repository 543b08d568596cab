//! N+1 capacity and control-plane colocation.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels;
use guestcluster_api::spec::{CapacityPolicy, CapacityScope, CoLocation, GuestCluster};
use guestcluster_capacity::Quantity;
use guestcluster_planner::model::action::{Action, Kind, Plan};
use guestcluster_simulator::build::guest_infra;
use guestcluster_simulator::world::{ReconcileFault, World};

use super::{MAX_TICKS, assert_plan, prod, settled, until_planned, world};

fn with_policy(policy: CapacityPolicy) -> GuestCluster {
    prod().with(|spec| spec.capacity_policy = policy).build()
}

/// Returns a simulation with N+1 analysis enabled.
fn with_analysis(cluster: GuestCluster, hosts: usize) -> World {
    let mut world = world(cluster);
    world.set_n_plus_one(true);
    world.infra_mut().hosts.truncate(hosts);
    world
}

fn settled_on(cluster: GuestCluster, hosts: usize) -> World {
    let mut world = with_analysis(cluster, hosts);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    world
}

#[test]
fn n_plus_one_passes_with_spare_host() {
    assert_plan!(
        "host_loss_survived",
        settled_on(with_policy(CapacityPolicy::Warn), 4)
    );
}

#[test]
fn n_plus_one_fails_without_spare_host() {
    assert_plan!(
        "host_loss_not_survived",
        settled_on(with_policy(CapacityPolicy::Warn), 3)
    );
    assert_plan!(
        "capacity_ignored",
        settled_on(with_policy(CapacityPolicy::Ignore), 3)
    );
}

/// Alternates the hosts between two zones.
fn in_zones(cluster: GuestCluster, hosts: usize) -> World {
    let mut world = world(cluster);
    world.set_n_plus_one(true);
    world.infra_mut().hosts = guest_infra(6).hosts;
    world.infra_mut().hosts.truncate(hosts);
    for (number, host) in world.infra_mut().hosts.iter_mut().enumerate() {
        let zone = format!("zone-{}", number % 2);
        host.labels.insert(labels::ZONE.to_owned(), zone);
    }
    world
}

fn settled_in_zones(scope: CapacityScope, hosts: usize) -> World {
    let cluster = prod().with(|spec| spec.capacity_scope = scope).build();
    let mut world = in_zones(cluster, hosts);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    world
}

/// Losing one of two zones leaves two hosts, too few for three control-plane machines.
#[test]
fn zone_scope_reports_zone_loss() {
    let reason = |world: &World| {
        let mut all = world.status().conditions.into_iter();
        let reported = all.find(|condition| condition.type_ == "CapacityAvailable");
        reported.map(|condition| condition.reason)
    };
    let few = settled_in_zones(CapacityScope::Zone, 4);
    assert_eq!(reason(&few).as_deref(), Some("ZoneLossNotSurvived"));
    let capacity = few.status().capacity;
    assert_eq!(capacity.survives_host_loss, Some(true));
    assert_eq!(capacity.survives_zone_loss, Some(false));
    assert_eq!(capacity.worst_zone.as_deref(), Some("zone-0"));
    let host_scope = settled_in_zones(CapacityScope::Host, 4);
    assert_eq!(reason(&host_scope).as_deref(), Some("SurvivesHostLoss"));
    assert_eq!(host_scope.status().capacity.survives_zone_loss, None);
    let many = settled_in_zones(CapacityScope::Zone, 6);
    assert_eq!(reason(&many).as_deref(), Some("SurvivesHostLoss"));
    assert_eq!(many.status().capacity.survives_zone_loss, Some(true));
}

#[test]
fn enforce_blocks_creation_on_zone_shortfall() {
    let enforced = prod().with(|spec| {
        spec.capacity_policy = CapacityPolicy::Enforce;
        spec.capacity_scope = CapacityScope::Zone;
    });
    let mut few = in_zones(enforced.clone().build(), 4);
    few.run_until(20, |_, _| false);
    assert_eq!(few.status().control_plane.machines, []);
    let (plan, _) = few.dry_run();
    let reported = |blocker: &guestcluster_planner::model::action::Blocker| {
        let lost = blocker.message.contains("If zone zone-0 fails");
        blocker.reason == Reason::ZoneLossNotSurvived && lost
    };
    assert!(plan.blockers.iter().any(reported), "{:#?}", plan.blockers);
    let mut many = in_zones(enforced.build(), 6);
    assert!(many.run_until_settled(MAX_TICKS), "{}", many.log());
}

#[test]
fn restart_keeps_capacity_status() {
    for hosts in [3, 4] {
        let mut world = settled_on(with_policy(CapacityPolicy::Warn), hosts);
        let before = world.status();
        world.set_n_plus_one(false);
        world.run_until(20, |_, _| false);
        assert_eq!(world.status(), before);
    }
}

#[test]
fn enforce_blocks_creation() {
    let mut refused = with_analysis(with_policy(CapacityPolicy::Enforce), 3);
    refused.run_until(20, |_, _| false);
    assert_eq!(refused.status().control_plane.machines, []);
    assert_plan!("enforce_refuses_a_guest", refused);
}

#[test]
fn enforce_blocks_scale_up() {
    let mut world = settled_on(with_policy(CapacityPolicy::Enforce), 4);
    for host in &mut world.infra_mut().hosts {
        host.allocatable.insert("cpu".into(), Quantity::units(9));
    }
    world.edit(|cluster| cluster.spec.workers[0].replicas = 4);
    assert_plan!("enforce_refuses_workers", world);
}

#[test]
fn enforce_allows_remediation() {
    let mut world = settled_on(with_policy(CapacityPolicy::Warn), 3);
    world.edit(|cluster| cluster.spec.capacity_policy = CapacityPolicy::Enforce);
    world.delete_vm("prod-cp-3");
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(world.status().control_plane.ready, 3);
}

#[test]
fn enforce_rolls_delete_first() {
    let mut world = settled_on(with_policy(CapacityPolicy::Enforce), 4);
    world.edit(|cluster| cluster.spec.control_plane.machine.cpu = 5);
    until_planned(&mut world, |action| {
        matches!(action, Action::RecordDeparture { .. })
    });
    assert_plan!("enforce_rolls_delete_first", world);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
}

#[test]
fn separates_colocated_machines() {
    let mut world = settled(prod().build());
    world.bind("prod-cp-3", "host-1");
    assert_plan!("host_shared", world);
    let stops = |plan: &Plan| {
        let is_stop = |action: &Action| matches!(action, Action::Delete { object, .. } if object.kind == Kind::Vmi);
        plan.actions.iter().any(is_stop)
    };
    assert!(
        world.run_until(MAX_TICKS, |_, plan| stops(plan)),
        "{}",
        world.log()
    );
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert!(world.violations().is_empty(), "{:?}", world.violations());
}

#[test]
fn colocation_waits_for_feasible_host() {
    let mut world = settled(prod().build());
    world.infra_mut().hosts.truncate(3);
    let own = world.observe().vmis["prod-cp-3"].host.clone();
    for host in &mut world.infra_mut().hosts {
        host.unschedulable = own.as_ref() == Some(&host.name);
    }
    world.bind("prod-cp-3", "host-1");
    assert_plan!("host_shared_without_another", world);
}

#[test]
fn report_policy_keeps_colocated_machines() {
    let mut world = settled(prod().build());
    world.edit(|cluster| cluster.spec.repair.co_location = CoLocation::Report);
    world.bind("prod-cp-3", "host-1");
    world.reconcile(ReconcileFault::None);
    assert_plan!("host_shared_reported", world);
}

#[test]
fn reports_exceeded_tenant_cap() {
    let reports = prod().with(|spec| {
        spec.max_per_host_policy = Some(guestcluster_api::spec::MaxPerHostPolicy::Report);
    });
    let mut world = settled_on(reports.build(), 4);
    world.edit(|cluster| cluster.spec.workers[0].max_per_host = Some(1));
    assert_plan!("tenant_cap_exceeded", world);
}
