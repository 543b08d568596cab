//! A guest stops in order, and comes back as it was.

#![cfg(test)]

use guestcluster_api::restore::RestorePhase;
use guestcluster_planner::model::action::Action;
use guestcluster_simulator::world::{Fault, ReconcileFault, Step, World};
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

use super::spec::{assert_has, condition};
use super::{MAX_TICKS, prod, settled, until};

fn state(world: &World) -> String {
    condition(&world.status(), "Hibernated")
}

fn hibernate(world: &mut World) {
    world.step(Step::Hibernate(true));
    until(world, |world| state(world).starts_with("True"));
}

fn resume(world: &mut World) {
    world.step(Step::Hibernate(false));
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(world.violations(), [""; 0]);
}

#[test]
fn resume_does_not_wait_for_the_deleted_vm_of_a_removed_pool() {
    let mut world = settled(prod().build());
    hibernate(&mut world);
    world.delete_vm("prod-general-1");
    // The new pool waits for the upgrade, and that for the resume.
    for step in [
        Step::RenamePool(true),
        Step::Upgrade(4),
        Step::Hibernate(false),
    ] {
        world.step(step);
    }
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
}

#[test]
fn resume_does_not_hold_the_edit_that_a_deleted_vm_needs() {
    let mut world = settled(prod().build());
    let classes = &mut world.infra_mut().storage_classes;
    classes.insert("missing".to_owned());
    world.step(Step::BreakStorageClass(true));
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    hibernate(&mut world);
    world.infra_mut().storage_classes.remove("missing");
    world.delete_vm("prod-general-1");
    world.step(Step::BreakStorageClass(false));
    resume(&mut world);
}

#[test]
fn keeps_every_object_but_the_vmis() {
    let mut world = settled(prod().build());
    let objects = world.object_names();
    hibernate(&mut world);
    assert_eq!(world.running(), [""; 0]);
    assert_has(&condition(&world.status(), "Ready"), "False Hibernated");
    assert_has(&condition(&world.status(), "Stalled"), "False");
    assert_has(&condition(&world.status(), "Reconciling"), "False");
    // Far longer than a remediation waits.
    world.advance(3000);
    assert!(world.is_idle());
    let days = world
        .status()
        .resume_by
        .unwrap()
        .0
        .duration_since(world.now())
        .as_hours()
        / 24;
    assert_eq!(days, 363);
    resume(&mut world);
    assert_eq!(world.object_names(), objects);
    assert_has(&state(&world), "False NotHibernated");
    assert_eq!(world.status().resume_by, None);
}

#[test]
fn tells_its_stops_from_a_users_after_a_take_back() {
    let mut world = settled(prod().build());
    world.set_strategy("prod-general-1", "Halted");
    hibernate(&mut world);
    world.orphan_and_take_back();
    world.step(Step::Hibernate(false));
    until(&mut world, |world| world.status().control_plane.ready == 3);
    assert_eq!(world.running(), ["prod-cp-1", "prod-cp-2", "prod-cp-3"]);
}

#[test]
fn waits_while_the_guest_could_not_start_again() {
    let mut world = settled(prod().build());
    world.set(Fault::GuestUnreachable, true);
    world.step(Step::Hibernate(true));
    let (plan, status) = world.dry_run();
    assert!(
        !plan
            .actions
            .iter()
            .any(|action| matches!(action, Action::SetHibernated(..)))
    );
    assert_has(
        &condition(&status, "Hibernated"),
        "waiting for the guest's API and etcd",
    );

    let mut world = settled(prod().build()).adopted();
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    world.step(Step::Hibernate(true));
    assert_has(
        &condition(&world.dry_run().1, "Hibernated"),
        "prod-cp-x1, which is adopted",
    );
}

#[test]
fn lets_a_running_rollout_finish() {
    let mut world = settled(prod().build());
    world.step(Step::Upgrade(4));
    until(&mut world, |world| world.running().len() == 5);
    hibernate(&mut world);
    assert!(world.is_up_to_date(), "{}", world.log());
    resume(&mut world);
}

#[test]
fn reports_a_resume_that_does_not_fit() {
    let mut world = settled(prod().build());
    hibernate(&mut world);
    let hosts = std::mem::take(&mut world.infra_mut().hosts);
    world.step(Step::Hibernate(false));
    until(&mut world, |world| state(world).contains("ResumeBlocked"));
    assert_has(
        &condition(&world.status(), "Stalled"),
        "no longer fits (0/0 nodes",
    );
    assert!(!world.running().contains(&"prod-general-1".to_owned()));
    world.infra_mut().hosts = hosts;
    resume(&mut world);
}

#[test]
fn refuses_a_restore_obeys_a_pause_and_can_be_deleted() {
    let mut world = settled(prod().build());
    world.take_backup();
    hibernate(&mut world);
    world.request_restore(None);
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Failed)
    });
    assert_has(
        &world.status().restore.unwrap().message.unwrap(),
        "is hibernated",
    );

    world.edit(|cluster| (cluster.spec.paused, cluster.spec.hibernated) = (true, false));
    assert_eq!(world.reconcile(ReconcileFault::None).actions, []);
    assert_has(&state(&world), "True Hibernated");

    world.edit(|cluster| cluster.spec.paused = false);
    world.delete_cluster();
    until(&mut world, |world| world.cluster().is_none());
    assert_eq!(world.object_names(), [""; 0]);
}

#[rstest]
fn starts_in_time_to_renew_certificates(#[values(false, true)] is_frozen: bool) {
    let mut world = settled(prod().build());
    world.step(Step::CloseWindow(is_frozen));
    hibernate(&mut world);
    let day = SignedDuration::from_hours(24);
    // The control plane's certificates are due first, and then the kubelet's of the worker.
    for _ in 0..3 {
        let deadline = world.status().resume_by.unwrap().0;
        world.skip(deadline.duration_since(world.now()) - day * 9);
        assert!(!world.run_until(10, |world, _| !world.running().is_empty()));
        world.skip(day);
        until(&mut world, |world| world.running().len() == 4);
        let started = world.now();
        until(&mut world, |world| state(world).starts_with("True"));
        assert!(world.now().duration_since(started).as_mins() >= 9);
        assert!(world.status().resume_by.unwrap().0 > world.now() + day * 30);
    }
    world.step(Step::CloseWindow(false));
    resume(&mut world);
    assert_eq!(world.running()[0], "prod-cp-4");
    assert_eq!(world.running()[3], "prod-general-1");
}

#[test]
fn paused_guest_is_not_started() {
    let mut world = settled(prod().build());
    hibernate(&mut world);
    world.step(Step::Pause(true));
    world.skip(SignedDuration::from_hours(24 * 360));
    assert_eq!(world.reconcile(ReconcileFault::None).actions, []);
}

#[rstest]
#[case::member("prod-cp-2", Step::Advance(1))]
#[case::worker("prod-general-1", Step::RenamePool(true))]
fn a_machine_that_leaves_a_dead_host_stalls_it(#[case] machine: &str, #[case] step: Step) {
    let mut world = settled(prod().build());
    for (name, host) in [
        ("prod-cp-1", "host-1"),
        ("prod-cp-2", "host-2"),
        ("prod-cp-3", "host-3"),
        ("prod-general-1", "host-1"),
        (machine, "host-4"),
    ] {
        world.bind(name, host);
    }
    world.set(Fault::NoFencer, true);
    world.step(Step::KillHost(3));
    world.step(step);
    until(&mut world, |world| {
        world.observe().vms[machine].meta.deleting
    });
    world.step(Step::Hibernate(true));
    world.run_until(MAX_TICKS, |_, _| false);
    let stalled = condition(&world.status(), "Stalled");
    assert_has(&stalled, "True HibernationPending");
    assert_has(&stalled, "until host host-4 is recovered or fenced");
    assert!(world.endpoint_serves());

    world.step(Step::ReviveHost(3));
    hibernate(&mut world);
    resume(&mut world);
}
