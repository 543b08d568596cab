//! A rollout's next replacement boots while the current one joins.

#![cfg(test)]

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::Observed;
use guestcluster_simulator::build::{cluster, guest_infra};
use guestcluster_simulator::world::{ReconcileFault, Step, World};
use rstest::rstest;

use super::{MAX_TICKS, settled, until, until_planned};

fn guest(hosts: u32, edit: fn(&mut GuestClusterSpec)) -> World {
    let guest = cluster("prod").control_plane(3).workers("general", 3);
    let mut world = super::world(guest.with(edit).build());
    world.infra_mut().hosts = guest_infra(hosts).hosts;
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    world.edit(|cluster| cluster.spec.version = "v1.36.4".into());
    world
}

/// The first replacement joins, and the second waits.
fn with_standby() -> World {
    let mut world = guest(5, |_| ());
    until(&mut world, |world| {
        world.running().contains(&"prod-cp-5".to_owned())
    });
    assert!(world.observe().is_waiting("prod-cp-5"));
    world
}

fn finish(world: &mut World) {
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert!(world.violations().is_empty(), "{}", world.log());
    assert!(world.is_up_to_date(), "{}", world.log());
}

fn waiting(observed: &Observed) -> Vec<&String> {
    let names = observed.vms.keys();
    names.filter(|name| observed.is_waiting(name)).collect()
}

fn no_surge(spec: &mut GuestClusterSpec) {
    let rollout = &mut spec.workers[0].rollout;
    (rollout.max_surge, rollout.max_unavailable) = (0, 1);
}

#[rstest]
#[case::spare_hosts(5, |_: &mut _| (), "cp-5 cp-6 general-4 general-5 general-6")]
#[case::one_spare_host(4, |_: &mut _| (), "general-4 general-5 general-6")]
#[case::no_surge(5, no_surge, "cp-5 cp-6")]
fn replacements_wait_within_the_surge(
    #[case] hosts: u32,
    #[case] edit: fn(&mut GuestClusterSpec),
    #[case] expected: &str,
) {
    let (mut world, mut prepared) = (guest(hosts, edit), Vec::new());
    for _ in 0..MAX_TICKS / 2 {
        for action in world.reconcile(ReconcileFault::None).actions {
            match action {
                Action::WriteUserData(data) if data.waits() => prepared.push(data.machine),
                _ => {}
            }
        }
        world.advance(1);
        let observed = world.observe();
        for pool in ["prod-cp-", "prod-general-"] {
            let vms = observed.vms.iter();
            let vms = vms.filter(|(name, vm)| name.starts_with(pool) && !vm.meta.deleting);
            let joined = vms.filter(|(name, _)| !observed.is_waiting(name));
            assert!(joined.count() <= 4, "{}", world.log());
        }
    }
    finish(&mut world);
    prepared.sort();
    assert_eq!(prepared.join(" ").replace("prod-", ""), expected);
    // No machine was created in vain.
    let status = world.status();
    assert_eq!(status.control_plane.last_ordinal, 6);
    assert_eq!(status.workers[0].last_ordinal, 6);
}

#[test]
fn a_reverted_edit_removes_the_standby_unused() {
    let mut world = with_standby();
    let version = settled(cluster("prod").build()).status().version;
    world.edit(|cluster| cluster.spec.version = version.unwrap());
    finish(&mut world);
    assert!(!world.log().contains("prod-cp-5 reaches Joining"));
    assert_eq!(world.running().len(), 6);
}

#[test]
fn a_standby_gives_its_host_to_a_drain() {
    let mut world = with_standby();
    let host = world.observe().vmis["prod-cp-3"].host.clone().unwrap();
    world.start_maintenance(&host, CapacityPolicy::Enforce);
    until(&mut world, |world| {
        let mut vmis = world.observe().vmis.into_values();
        vmis.all(|vmi| vmi.host.as_ref() != Some(&host))
    });
    assert!(!world.has_node("prod-cp-5"));
    finish(&mut world);
}

#[test]
fn a_standby_gives_way_to_a_machine_without_room() {
    let world = with_standby();
    let removed = |observed: &Observed| {
        let mut actions = world.dry_run_with(observed).0.actions.into_iter();
        actions
            .any(|a| matches!(a, Action::RecordDeparture { machine, .. } if machine == "prod-cp-5"))
    };
    let mut observed = world.observe();
    assert!(!removed(&observed));
    let worker = observed.vmis.get_mut("prod-general-1").unwrap();
    (worker.host, worker.unschedulable) = (None, Some("Insufficient memory".to_owned()));
    assert!(removed(&observed));
}

#[test]
fn a_standby_is_not_unschedulable_while_a_removed_vm_shuts_down() {
    let mut world = with_standby();
    until_planned(
        &mut world,
        |a| matches!(a, Action::Delete { object, .. } if object.name == "prod-cp-1"),
    );
    let reason = |observed: &Observed| {
        let mut conditions = world.dry_run_with(observed).1.conditions.into_iter();
        let placement = conditions.find(|c| c.type_ == "PlacementHealthy");
        placement.unwrap().reason
    };
    let mut observed = world.observe();
    let standby = observed.vmis.get_mut("prod-cp-5").unwrap();
    (standby.host, standby.unschedulable) = (None, Some("anti-affinity".to_owned()));
    assert_eq!(reason(&observed), "Unschedulable");
    observed.vms.get_mut("prod-cp-1").unwrap().meta.deleting = true;
    assert_eq!(reason(&observed), "Spread");
    observed.vmis.remove("prod-cp-1");
    assert_eq!(reason(&observed), "Unschedulable");
}

#[rstest]
#[case::pause(|world: &mut World| {
    world.edit(|cluster| cluster.spec.paused = true);
    world.run_until(1200, |_, _| false);
    world.edit(|cluster| cluster.spec.paused = false);
})]
#[case::hibernation(|world: &mut World| {
    world.step(Step::Hibernate(true));
    until(world, |world| world.running().is_empty());
    world.step(Step::Hibernate(false));
})]
#[case::restart(|world: &mut World| world.power_cycle("prod-cp-5"))]
#[case::deleted_vm(|world: &mut World| world.delete_vm("prod-cp-5"))]
#[case::orphaning(World::orphan_and_take_back)]
#[case::restore(|world: &mut World| {
    world.take_backup();
    world.request_restore(None);
})]
fn the_rollout_ends_after(#[case] event: fn(&mut World)) {
    let mut world = with_standby();
    event(&mut world);
    finish(&mut world);
    assert_eq!(world.running().len(), 6);
    assert_eq!(waiting(&world.observe()), [""; 0]);
}

fn new_guest() -> World {
    super::world(cluster("prod").control_plane(3).build())
}

/// Returns whether further machines are prepared while this one's disk is in that phase.
fn prepares_more(world: &World, machine: &str, phase: &str) -> bool {
    let mut observed = world.observe();
    observed.vmis.remove(machine);
    observed
        .disks
        .get_mut(&format!("{machine}-root"))
        .unwrap()
        .phase = Some(phase.to_owned());
    let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
    let plan = guestcluster_planner::plan::plan(&desired, &observed, &world.status(), world.now());
    plan.actions.iter().any(|action| {
        matches!(action, Action::RecordOrdinals(_)) || action.id().starts_with("Create DataVolume")
    })
}

#[rstest]
#[case::creation(new_guest(), "prod-cp-1")]
#[case::rollout(guest(5, |_| ()), "prod-cp-4")]
fn disks_fill_together_once_the_first_has_begun(#[case] mut world: World, #[case] first: &str) {
    until(&mut world, |world| world.observe().vms.contains_key(first));
    assert!(!prepares_more(&world, first, "CloneScheduled"));
    assert!(prepares_more(&world, first, "CloneInProgress"));
}
