//! Regression tests for bugs found by simulation.

mod endpoint;
mod take_back;

use guestcluster_api::labels::Role;
use guestcluster_api::restore::RestorePhase;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::Probe;
use guestcluster_simulator::build::{ClusterBuilder, cluster, guest_infra};
use guestcluster_simulator::model::RECONCILE;
use guestcluster_simulator::pairs;
use guestcluster_simulator::world::{ReconcileFault, RestoreKind, Step, Transition, World};

const MAX_TICKS: u32 = 2400;

fn prod() -> ClusterBuilder {
    cluster("prod").control_plane(3).workers("general", 1)
}

fn settled(cluster: ClusterBuilder) -> World {
    let mut world = World::new(11, cluster.build());
    settle(&mut world);
    world
}

fn settle(world: &mut World) {
    assert!(
        world.run_until_settled(MAX_TICKS),
        "{:#?}\n{}",
        world.status(),
        world.log()
    );
    assert!(
        world.violations().is_empty(),
        "{:#?}\n{}",
        world.violations(),
        world.log()
    );
}

fn run_until(world: &mut World, done: impl Fn(&World) -> bool) {
    assert!(
        world.run_until(MAX_TICKS, |world, _| done(world)),
        "{}",
        world.log()
    );
}

/// The API server responds before `kubeadm init` finishes. Until it does, no machine can join, so
/// the guest must not count as initialized.
#[test]
fn retries_init_interrupted_after_api_is_up() {
    let mut world = World::new(11, prod().build());
    run_until(&mut world, |world| world.has_node("prod-cp-1"));
    world.power_cycle("prod-cp-1");
    settle(&mut world);
    assert_eq!(
        world.running(),
        ["prod-cp-2", "prod-cp-3", "prod-cp-4", "prod-general-1"]
    );
}

fn leaving(world: &World) -> Option<String> {
    let status = world.status();
    let mut machines = status.control_plane.machines.into_iter();
    machines.find(|m| m.leaving.is_some()).map(|m| m.name)
}

#[test]
fn removal_from_etcd_outlasts_failed_probe() {
    let mut world = settled(prod());
    world.step(Step::Scale(1));
    run_until(&mut world, |world| {
        leaving(world).is_some_and(|machine| !world.is_voter(&machine))
    });
    let removed = leaving(&world).unwrap();
    let mut observed = world.observe();
    observed.etcd = Probe::Unreachable("timed out".to_owned());
    let (plan, _) = world.dry_run_with(&observed);
    assert_eq!(plan.actions, []);
    assert!(plan.removals.unwrap().contains_key(&removed));
    world.step(Step::DisconnectGuest);
    world.reconcile(ReconcileFault::None);
    world.step(Step::ReconnectGuest);
    settle(&mut world);
    assert_eq!(world.status().control_plane.machines.len(), 1);
}

#[test]
fn scale_down_to_one_remediates_failed_member() {
    let mut world = settled(prod());
    world.step(Step::Scale(1));
    run_until(&mut world, |world| leaving(world).is_some());
    assert_eq!(leaving(&world).unwrap(), "prod-cp-1");
    world.break_node("prod-cp-3");
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-2", "prod-general-1"]);
}

#[test]
fn replaces_former_member_after_status_is_lost() {
    let mut world = settled(prod());
    world.step(Step::Scale(1));
    run_until(&mut world, |world| !world.is_voter("prod-cp-1"));
    world.step(Step::Scale(3));
    world.step(Step::LoseStatus);
    world.advance(10);
    settle(&mut world);
    assert_eq!(
        world.running(),
        ["prod-cp-2", "prod-cp-3", "prod-cp-4", "prod-general-1"]
    );
}

#[test]
fn surplus_machine_does_not_boot_without_surge() {
    let mut world = settled(cluster("prod").workers("general", 0));
    world.step(Step::ReplaceWorkers(0, 1));
    world.step(Step::DisconnectGuest);
    world.run_until(60, |_, _| false);
    world.step(Step::AddWorker);
    run_until(&mut world, |world| {
        world.log().contains("prod-general-1-root")
    });
    world.step(Step::RemoveWorker);
    world.step(Step::ReconnectGuest);
    settle(&mut world);
    assert!(!world.log().contains("VirtualMachine prod-general-1"));
}

#[test]
fn new_machine_boots_if_a_scale_down_takes_the_cordoned_one() {
    let mut world = settled(cluster("prod").workers("general", 1));
    world.edit(|cluster| {
        let rollout = &mut cluster.spec.workers[0].rollout;
        (rollout.max_surge, rollout.max_unavailable) = (0, 1);
    });
    world.step(Step::DisconnectGuest);
    world.run_until(60, |_, _| false);
    world.step(Step::AddWorker);
    run_until(&mut world, |world| {
        world.log().contains("prod-general-2-root")
    });
    world.node_mut("prod-general-1").unwrap().unschedulable = true;
    world.step(Step::RemoveWorker);
    world.step(Step::ReconnectGuest);
    run_until(&mut world, |world| {
        world.log().contains("prod-general-1: Surplus")
    });
    let actions = world.dry_run().0.actions;
    let boots = |action: &Action| matches!(action, Action::WriteUserData(_));
    assert!(actions.iter().any(boots), "{actions:#?}");
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-1", "prod-general-2"]);
}

#[test]
fn surplus_machine_that_has_not_joined_never_runs_beside_the_new_one() {
    let mut world = settled(cluster("prod").workers("general", 0));
    world.step(Step::ReplaceWorkers(0, 1));
    world.step(Step::DisconnectGuest);
    world.run_until(60, |_, _| false);
    world.edit(|cluster| cluster.spec.workers[0].replicas = 2);
    run_until(&mut world, |world| {
        world.log().contains("prod-general-2-root")
    });
    world.step(Step::ReconnectGuest);
    // The first machine has user-data, or also a VM, when the pool shrinks.
    for done in 1..=2 {
        let mut begun = world.clone();
        begun.reconcile(ReconcileFault::Crash(done));
        begun.step(Step::RemoveWorker);
        run_until(&mut begun, |world| {
            assert!(world.running().len() <= 2, "{}", world.log());
            world.is_ready()
        });
    }
    world.step(Step::RemoveWorker);
    settle(&mut world);
    let log = world.log();
    assert!(log.contains("prod-general-1: Surplus"), "{log}");
    assert!(!log.contains("prod-general-1 powers on"), "{log}");
    assert_eq!(world.running(), ["prod-cp-1", "prod-general-2"]);
}

#[test]
fn recreated_pool_does_not_reuse_names() {
    let mut world = settled(cluster("prod").workers("general", 0));
    world.edit(|cluster| cluster.spec.workers[0].replicas = 2);
    let recorded_two = |world: &World| world.status().workers[0].last_ordinal == 2;
    run_until(&mut world, recorded_two);
    let pool = world
        .cluster()
        .map_or_default(|cluster| cluster.spec.workers.clone());
    world.edit(|cluster| cluster.spec.workers.clear());
    world.reconcile(ReconcileFault::None);
    world.edit(|cluster| cluster.spec.workers = pool);
    settle(&mut world);
    assert_eq!(
        world.running(),
        ["prod-cp-1", "prod-general-3", "prod-general-4"]
    );
}

/// An old name was reused when more machines were missing than had last been recorded.
#[test]
fn scale_up_does_not_reuse_failed_names() {
    let mut world = settled(cluster("prod").workers("general", 0));
    world.edit(|cluster| cluster.spec.workers[0].replicas = 2);
    run_until(&mut world, |world| {
        world.log().contains("prod-general-2 reaches Started")
    });
    world.power_cycle("prod-general-1");
    world.power_cycle("prod-general-2");
    world.advance(5);
    world.edit(|cluster| cluster.spec.workers[0].replicas = 4);
    settle(&mut world);
}

#[test]
fn joined_machine_survives_user_data_deletion() {
    let mut world = settled(prod());
    let before = world.object_names();
    world.delete_secret("prod-cp-3-user-data");
    for _ in 0..30 {
        world.advance(1);
        world.reconcile(ReconcileFault::None);
    }
    let lost = |name: &String| name != "Secret prod-cp-3-user-data";
    assert_eq!(
        world.object_names(),
        before.into_iter().filter(lost).collect::<Vec<_>>()
    );
    assert!(
        world.is_ready() && world.violations().is_empty(),
        "{}",
        world.log()
    );
}

/// A guest without a control plane cannot be probed, so its VMs are recreated without a probe.
#[test]
fn recreates_all_deleted_vms_on_their_disks() {
    let mut world = settled(prod());
    let machines = world.running();
    world.step(Step::DisconnectGuest);
    for _ in 0..5 {
        world.reconcile(ReconcileFault::None);
    }
    for machine in &machines {
        world.delete_vm(machine);
    }
    for _ in 0..60 {
        world.advance(1);
        world.reconcile(ReconcileFault::None);
    }
    assert_eq!(world.running(), machines, "{}", world.log());
    world.step(Step::ReconnectGuest);
    settle(&mut world);
}

#[test]
fn removes_failed_learner_before_next_join() {
    let mut world = World::new(11, prod().build());
    run_until(&mut world, |world| world.learner() == Some("prod-cp-2"));
    world.power_cycle("prod-cp-2");
    settle(&mut world);
    assert_eq!(world.learner(), None);
    assert!(!world.running().contains(&"prod-cp-2".to_owned()));
}

/// An orphaned learner would never start, and would block every later join.
#[test]
fn removes_orphaned_learner() {
    let mut world = World::new(11, prod().build());
    run_until(&mut world, |world| world.learner() == Some("prod-cp-2"));
    world.erase("prod-cp-2");
    settle(&mut world);
    assert_eq!(
        world.running(),
        ["prod-cp-1", "prod-cp-3", "prod-cp-4", "prod-general-1"]
    );
}

/// Its kubelet may still register, and a replacement would then be surplus.
#[test]
fn interrupted_voter_recovers_without_replacement() {
    let mut world = World::new(11, prod().build());
    let voter = |world: &World| world.is_voter("prod-cp-2") && !world.has_node("prod-cp-2");
    run_until(&mut world, voter);
    world.power_cycle("prod-cp-2");
    settle(&mut world);
    assert_eq!(
        world.running(),
        ["prod-cp-1", "prod-cp-2", "prod-cp-3", "prod-general-1"]
    );
}

#[test]
fn settles_with_too_few_hosts() {
    let mut world = World::new(11, cluster("prod").control_plane(5).build());
    for _ in 0..300 {
        world.advance(1);
        world.reconcile(ReconcileFault::None);
    }
    let ready = recorded(&world.status())
        .filter(|machine| machine.phase == "Ready")
        .count();
    assert_eq!(ready, 3, "{}", world.log());
    assert!(world.is_idle());
    let (plan, _) = world.dry_run();
    assert!(
        matches!(plan.requeue, guestcluster_planner::model::action::Requeue::At(at, _)
        if at.duration_since(world.now()).as_secs() >= 60)
    );
}

#[test]
fn brief_host_outage_replaces_no_machine() {
    let mut world = settled(prod());
    let before = world.object_names();
    for host in 0..4 {
        world.step(Step::KillHost(host));
    }
    for _ in 0..50 {
        world.reconcile(ReconcileFault::None);
        world.advance(1);
    }
    let is_not_vmi = |name: &String| !name.starts_with("VirtualMachineInstance");
    let kept = |names: Vec<String>| names.into_iter().filter(is_not_vmi).collect::<Vec<_>>();
    assert_eq!(kept(world.object_names()), kept(before));
    world.heal_hosts();
    settle(&mut world);
}

/// Returns a settled control plane without a CNI, in single-step mode.
fn single_stepped(machines: i32, hosts: u32) -> World {
    let cluster = cluster("prod").control_plane(machines).without_cni();
    let mut world = World::new(11, cluster.build());
    world.infra_mut().hosts = guest_infra(hosts).hosts;
    settle(&mut world);
    world.single_step()
}

fn reconcile(world: &mut World, times: usize) {
    for _ in 0..times {
        world.transition(&RECONCILE);
    }
}

/// After a crash between writing user-data and creating the VM, the next machine started to join
/// too and waited with its kubelet running.
#[test]
fn machine_with_user_data_joins_first() {
    let mut world = single_stepped(1, 4);
    world.step(Step::Scale(3));
    reconcile(&mut world, 2);
    world.transition(&Transition::Reconcile(ReconcileFault::Crash(1)));
    reconcile(&mut world, 2);
    let observed = world.observe();
    let waits = ["prod-cp-2", "prod-cp-3"].map(|name| observed.is_waiting(name));
    assert_eq!(waits, [false, true], "{}", world.log());
    assert!(observed.vms.contains_key("prod-cp-2"));
    settle(&mut world);
}

/// Upgrades a single machine until its replacement is a voter without a Node, because the token
/// expired while the operator was down.
fn with_interrupted_voter() -> World {
    let mut world = single_stepped(1, 2);
    world.step(Step::Upgrade(4));
    reconcile(&mut world, 3);
    let joining = "prod-cp-2".to_owned();
    world.transition(&Transition::StartVmi(joining.clone()));
    world.transition(&Transition::Boot(joining.clone()));
    world.transition(&Transition::BootTimeout);
    reconcile(&mut world, 1);
    world.transition(&Transition::Boot(joining));
    assert!(world.is_voter("prod-cp-2") && !world.has_node("prod-cp-2"));
    world
}

/// The planner waited for the voter to recover, which it could not do without a VM. etcd lost
/// quorum and status asked for intervention, although the disk was intact.
#[test]
fn recreates_failed_voter_to_restore_quorum() {
    let mut world = with_interrupted_voter();
    reconcile(&mut world, 1);
    world.delete_vm("prod-cp-2");
    world.transition(&Transition::StopVmi("prod-cp-2".to_owned()));
    settle(&mut world);
    assert_eq!(world.running().len(), 1, "{}", world.log());
}

/// A host is briefly free during a delete-first replacement. The planner surged a fourth machine
/// for it, which became unschedulable and blocked the rollout.
#[test]
fn vacated_host_is_not_used_for_surge() {
    let mut world = single_stepped(3, 3);
    world.step(Step::Upgrade(4));
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-4", "prod-cp-5", "prod-cp-6"]);
}

/// The drain and the replacement used to wait for each other.
#[test]
fn replaces_lost_machine_during_drain() {
    let mut world = single_stepped(3, 4);
    world.step(Step::Drain(0));
    world.delete_vm("prod-cp-2");
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-1", "prod-cp-3", "prod-cp-4"]);
}

/// A machine already removed from etcd and a lost machine used to wait for each other.
#[test]
fn finishes_removal_once_member_is_removed() {
    let mut world = single_stepped(5, 6);
    world.step(Step::Scale(3));
    run_until(&mut world, |world| !world.is_voter("prod-cp-1"));
    world.delete_vm("prod-cp-2");
    world.transition(&Transition::StopVmi("prod-cp-2".to_owned()));
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-3", "prod-cp-4", "prod-cp-5"]);
}

/// With two members, neither could be removed if the replacement counted as unhealthy.
#[test]
fn replaces_stuck_voter_in_two_member_cluster() {
    let mut world = with_interrupted_voter();
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-3"]);
}

/// Before it joins, only its VM distinguishes the init machine from the others.
#[test]
fn scale_down_keeps_init_machine() {
    let mut world = World::new(11, cluster("prod").control_plane(3).build());
    run_until(&mut world, |world| !world.observe().vmis.is_empty());
    world.step(Step::Scale(1));
    for _ in 0..40 {
        let (plan, _) = world.dry_run();
        let is_removed = |left: &std::collections::BTreeMap<_, _>| left.contains_key("prod-cp-1");
        assert!(!plan.removals.iter().any(is_removed), "{}", world.log());
        world.advance(1);
        world.reconcile(ReconcileFault::None);
    }
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-1"]);
}

#[test]
fn reverted_edit_boots_no_machine_from_its_disk() {
    let mut world = settled(prod().control_plane(1));
    world.step(Step::BreakBootstrap(true));
    run_until(&mut world, |world| world.log().contains("prod-cp-2-root"));
    world.step(Step::BreakBootstrap(false));
    settle(&mut world);
    let log = world.log();
    assert!(!log.contains("prod-cp-2 powers on"), "{log}");
}

#[test]
fn name_of_an_outdated_disk_is_not_reused_after_a_take_back() {
    let mut world = settled(prod());
    world.step(Step::AddWorker);
    run_until(&mut world, |world| world.log().contains("general-2-root"));
    world.step(Step::Upgrade(4));
    run_until(&mut world, |world| {
        world
            .log()
            .contains("Delete DataVolume prod-general-2-root")
    });
    world.step(Step::LoseStatus);
    world.advance(30);
    settle(&mut world);
}

#[test]
fn deletion_reports_nothing_as_not_yet_created() {
    let mut world = settled(prod());
    world.delete_cluster();
    world.delete_secret("prod-kubeconfig");
    run_until(&mut world, |world| {
        let status = world.cluster().and_then(|cluster| cluster.status.as_ref());
        for condition in status.iter().flat_map(|status| &status.conditions) {
            assert!(!condition.message.contains("created yet"), "{condition:?}");
        }
        world.cluster().is_none()
    });
}

#[rstest::rstest]
#[case::at_once(|_: &mut World| {})]
#[case::while_another_is_down(|world: &mut World| world.power_cycle("prod-cp-2"))]
#[case::after_a_failed_probe(|world: &mut World| {
    let mut observed = world.observe();
    observed.etcd = Probe::Unreachable("timed out".to_owned());
    let (plan, _) = world.dry_run_with(&observed);
    assert!(plan.removals.unwrap().contains_key("prod-cp-4"));
})]
fn finishes_the_removal_of_a_member_that_has_no_node_yet(#[case] disturb: fn(&mut World)) {
    let mut had_no_node = false;
    for seed in 0..16 {
        let mut world = World::new(seed, cluster("prod").control_plane(3).build());
        settle(&mut world);
        world.step(Step::Replace(Role::ControlPlane, true));
        run_until(&mut world, |world| {
            world.log().contains("prod-cp-4 reaches Voter")
        });
        world.step(Step::Replace(Role::ControlPlane, false));
        let is_removed = (0..MAX_TICKS).any(|round| {
            world.advance(u32::from(round % 4 == 3));
            world.reconcile(ReconcileFault::None);
            world.log().contains("RemoveEtcdMember")
        });
        assert!(is_removed, "{}", world.log());
        had_no_node |= !world.has_node("prod-cp-4");
        disturb(&mut world);
        world.step(Step::Replace(Role::ControlPlane, true));
        reconcile(&mut world, 2);
        let log = world.log();
        assert!(log.contains("Delete VirtualMachine prod-cp-4"), "{log}");
        settle(&mut world);
    }
    assert!(had_no_node);
}

#[test]
fn does_not_migrate_a_machine_that_has_just_restarted() {
    let mut world = settled(prod().migratable());
    world.step(Step::Rebalance(0));
    let migrated = |plan: &guestcluster_planner::model::action::Plan| {
        let mut actions = plan.actions.iter();
        actions.find_map(|action| action.needs_same_vmi().map(str::to_owned))
    };
    let machine = (0..MAX_TICKS).find_map(|_| {
        world.advance(1);
        migrated(&world.reconcile(ReconcileFault::Crash(0))).or_else(|| {
            world.reconcile(ReconcileFault::None);
            None
        })
    });
    world.power_cycle(machine.as_ref().unwrap());
    let stale = world.reconcile(ReconcileFault::StaleCache);
    assert_eq!(migrated(&stale), machine);
    assert!(world.observe().migrations.is_empty(), "{}", world.log());
    settle(&mut world);
}

/// The machine was released only by a probe of etcd. Without that in status, a failed probe made it
/// a member to provision again, under a name that was used.
#[test]
fn deletes_no_leftovers_before_status_says_that_the_member_is_leaving() {
    let mut world = settled(prod().control_plane(1));
    world.step(Step::Scale(3));
    run_until(&mut world, |world| {
        world.observe().services.contains_key("prod-cp-3")
    });
    world.step(Step::Scale(1));
    world.edit(|cluster| {
        let machines = &mut cluster.status.as_mut().unwrap().control_plane.machines;
        machines[2].leaving = Some("Surplus".to_owned());
    });
    let has_service = |world: &World| world.observe().services.contains_key("prod-cp-3");
    world.reconcile(ReconcileFault::StatusLost);
    assert!(has_service(&world), "{}", world.log());
    world.reconcile(ReconcileFault::None);
    world.reconcile(ReconcileFault::None);
    assert!(!has_service(&world), "{}", world.log());
    settle(&mut world);
}
