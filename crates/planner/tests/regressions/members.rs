//! Control-plane machines that join and leave etcd.

use super::*;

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
