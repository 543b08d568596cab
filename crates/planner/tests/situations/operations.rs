//! Operations that meet. `pairs.rs` crosses all of them; these cases also pin down the messages.

#![cfg(test)]

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::DiskPolicy;
use guestcluster_simulator::pairs::{guest, settle};
use guestcluster_simulator::world::{Fault, RestoreKind, Step, World};
use rstest::rstest;

use super::spec::{assert_has, condition};
use super::{cluster, prod, settled, until, world};

pub(super) const MACHINES: [&str; 4] = [
    "prod-cp-1",
    "prod-elastic-1",
    "prod-elastic-2",
    "prod-general-1",
];

/// Lets the guest settle after each step.
pub(super) fn play(world: &mut World, steps: &[Step]) {
    for step in steps {
        world.step(*step);
        settle(world);
    }
    assert_eq!(world.violations().first(), None, "{}", world.log());
}

pub(super) fn after(steps: &[Step]) -> World {
    let mut world = guest(1, true);
    play(&mut world, steps);
    world
}

#[rstest]
#[case(Fault::ZoneFull, "nodes are available")]
#[case(Fault::VmiQuota, "exceeded quota")]
#[case(Fault::MountsFail, "MountVolume")]
fn machine_that_cannot_start_keeps_its_disks(
    #[case] fault: Fault,
    #[case] cause: &str,
    #[values(&[Step::Hibernate(true), Step::Hibernate(false)][..], &[Step::PowerCycle(3)][..])]
    restart: &[Step],
) {
    let mut world = after(&[Step::Inject(fault, true)]);
    play(&mut world, restart);
    settle(&mut world);
    assert_has(&condition(&world.status(), "Ready"), cause);
    play(&mut world, &[Step::Inject(fault, false)]);
    assert_eq!(world.running(), MACHINES);
    assert!(world.is_ready());
}

#[rstest]
fn refused_patch_is_not_in_force(
    #[values(&[][..], &[Step::AddClass, Step::LimitQuota(true)][..])] class: &[Step],
) {
    let mut world = after(class);
    play(
        &mut world,
        &[
            Step::Inject(Fault::BackupUnreadable, true),
            Step::Restore(RestoreKind::Shrinking),
        ],
    );
    let mut reverted = world.clone();
    play(&mut reverted, &[Step::CancelRestore]);
    assert_eq!(reverted.running(), MACHINES);
    assert!(reverted.is_ready() && reverted.is_true(ConditionType::Accepted));

    assert_has(
        &condition(&world.status(), "UpToDate"),
        "--cancel` to revert",
    );
    assert_eq!(world.status().workers_summary.unwrap(), "3/3");
    play(&mut world, &[Step::Freeze(3)]);
    assert_eq!(world.running()[3], "prod-general-2", "it is still repaired");

    world.edit(|cluster| cluster.spec.restore = None);
    settle(&mut world);
    assert_eq!(world.running().len(), 2, "the user keeps the edit");
}

#[test]
fn cancelled_patch_returns_a_tenant_to_a_size_above_its_quota() {
    let mut world = after(&[Step::AddClass, Step::LimitQuota(true)]);
    world.step(Step::Restore(RestoreKind::Shrinking));
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Joining)
    });
    play(&mut world, &[Step::CancelRestore, Step::CancelRestore]);
    assert_eq!(world.running(), MACHINES);
    assert!(world.is_true(ConditionType::Accepted));
}

#[test]
fn guest_that_got_a_class_meanwhile_returns_from_a_refused_patch() {
    let world = after(&[
        Step::Inject(Fault::BackupUnreadable, true),
        Step::Restore(RestoreKind::Shrinking),
        Step::AddClass,
        Step::LimitQuota(true),
        Step::CancelRestore,
    ]);
    assert_eq!(world.running(), MACHINES);
    assert!(world.is_ready() && world.is_true(ConditionType::Accepted));
}

#[rstest]
#[case::own_edit(true, RestorePhase::Failed)]
#[case::unrelated_edit(false, RestorePhase::Completed)]
fn restore_does_not_run_without_its_rejected_patch(
    #[case] is_patch: bool,
    #[case] expected: RestorePhase,
) {
    let mut world = after(&[Step::AddClass, Step::LimitQuota(true)]);
    world.request_restore(None);
    world.edit(|cluster| {
        let revert = serde_json::json!({ "spec": { "workers": cluster.spec.workers } });
        cluster.spec.restore.as_mut().unwrap().revert_patch = is_patch.then(|| revert.to_string());
    });
    play(&mut world, &[Step::AddWorker]);
    assert_eq!(world.restore_phase(), Some(expected));
    if is_patch {
        let restore = world.status().restore.unwrap();
        assert_has(&restore.message.unwrap(), "quota.cpu");
        play(&mut world, &[Step::CancelRestore]);
        assert_eq!(world.running(), MACHINES);
        assert!(world.is_ready() && world.is_true(ConditionType::Accepted));
    }
}

#[test]
fn patch_that_needs_no_admission_runs_beside_a_rejected_edit() {
    let mut world = after(&[Step::AddClass, Step::LimitQuota(true), Step::AddWorker]);
    world.request_restore(None);
    world.edit(|cluster| {
        let revert = r#"{"spec": {"deletion": {"protected": false}}}"#;
        cluster.spec.restore.as_mut().unwrap().revert_patch = Some(revert.to_owned());
        cluster.spec.deletion.protected = Some(true);
    });
    settle(&mut world);
    assert_eq!(world.restore_phase(), Some(RestorePhase::Completed));
}

/// No admission policy sees the content of `revertPatch`.
#[test]
fn revert_patch_cannot_put_another_spec_in_force() {
    let mut world = after(&[Step::Inject(Fault::BackupUnreadable, true)]);
    world.request_restore(None);
    let patch = r#"{"spec": {"controlPlane": {"replicas": 3}}}"#;
    world.edit(|cluster| {
        cluster.spec.restore.as_mut().unwrap().revert_patch = Some(patch.to_owned());
    });
    settle(&mut world);
    assert_eq!(world.running(), MACHINES);
}

#[rstest]
fn kept_size_survives_a_take_back(#[values(Step::Orphan, Step::LoseStatus)] loss: Step) {
    let mut world = after(&[Step::Autoscaling(false)]);
    world.step(Step::ReplaceCa(false));
    play(&mut world, &[loss]);
    assert_eq!(world.running(), MACHINES);
}

#[test]
fn names_stay_used_after_a_take_back() {
    let world = after(&[Step::RemoveWorker, Step::Orphan, Step::AddWorker]);
    assert_eq!(world.running()[3], "prod-general-2");
}

#[rstest]
#[case::repaired_ca(&[Step::Revoke, Step::ReplaceCa(false)])]
#[case::rejected_edit(&[Step::AddClass, Step::LimitQuota(true), Step::AddWorker, Step::Revoke])]
#[case::missing_storage_class(&[Step::BreakStorageClass(true), Step::Revoke])]
#[case::invalid_spec(&[Step::BreakSpec(true), Step::Revoke])]
#[case::restore(&[Step::Revoke, Step::Restore(RestoreKind::Plain)])]
#[case::resume(&[Step::Hibernate(true), Step::Revoke, Step::Hibernate(false)])]
fn revocation_holds(#[case] steps: &[Step]) {
    let world = after(steps);
    assert!(world.accepts_only_current_kubeconfig(), "{}", world.log());
    assert!(world.is_true(ConditionType::CredentialsUpToDate));
}

#[test]
fn recreated_guest_restores_its_retained_volumes_again() {
    let mut world = after(&[Step::Restore(RestoreKind::Volumes)]);
    world.write_volume("prod-pv-1", "later");
    world.edit(|cluster| cluster.spec.deletion.disks = DiskPolicy::Retain);
    let mut recreated = world.rebuilt_from_backup().unwrap();
    world.delete_cluster();
    until(&mut world, |world| world.cluster().is_none());
    recreated.keep_volumes_of(&world);
    recreated.edit(|cluster| {
        let request = cluster.spec.restore.as_mut().unwrap();
        (request.cluster_uid, request.last_ordinal) = (None, 2);
    });
    recreated.step(Step::LoseStatus);
    until(&mut recreated, |world| world.completed_restores() > 0);
    assert_eq!(recreated.read_volume("prod-pv-1"), Some("saved"));
}

#[rstest]
fn post_kubeadm_commands_finish_first(
    #[values(Step::Hibernate(true), Step::StartMaintenance(0, 1))] stop: Step,
) {
    let guest = cluster("prod").workers("general", 1);
    let mut world = world(
        guest
            .with(|spec| spec.node.post_kubeadm_commands = vec!["sleep 60".into()])
            .build(),
    );
    until(&mut world, World::is_ready);
    world.step(stop);
    until(&mut world, |world| {
        world
            .observe()
            .vmis
            .values()
            .all(|vmi| vmi.host.as_deref() != Some("host-1"))
    });
    assert_eq!(world.unfinished_commands(), [""; 0]);
}

#[rstest]
fn failing_machines_hibernate(
    #[values(world, settled)] start: fn(guestcluster_api::spec::GuestCluster) -> World,
) {
    let mut world = start(prod().build());
    world.step(Step::BreakBootstrap(true));
    until(&mut world, |world| {
        condition(&world.status(), "Ready").contains("BootstrapFailed")
    });
    world.step(Step::Hibernate(true));
    until(&mut world, |world| world.is_true(ConditionType::Hibernated));
    world.step(Step::BreakBootstrap(false));
    world.step(Step::Hibernate(false));
    until(&mut world, |world| {
        world.is_ready() && world.is_up_to_date()
    });
    assert_eq!(world.violations(), [""; 0]);
}

#[test]
fn resume_that_does_not_end_is_reported() {
    let mut world = after(&[Step::Hibernate(true)]);
    world.break_node("prod-cp-1");
    play(&mut world, &[Step::Hibernate(false)]);
    settle(&mut world);
    assert!(
        !guestcluster_planner::facts::mode::is_dormant(&world.status()),
        "alerts stay silent"
    );
}

#[test]
fn ca_from_before_a_rotation_issues_nothing() {
    let rotate = Step::Rotate(Some(guestcluster_api::spec::RotationStep::Drop));
    let world = after(&[rotate, Step::ReplaceCa(false), Step::AddWorker]);
    assert_has(
        &condition(&world.status(), "Stalled"),
        "prod-ca is from before the guest's keys were rotated",
    );
}

/// The guest's webhook may need the endpoint in order to start.
#[test]
fn guest_that_rejects_the_binding_gets_its_endpoint_back() {
    let mut world = after(&[Step::Hibernate(true), Step::Revoke]);
    let id = "BindAdmins guest ClusterRoleBinding of the administrators";
    world
        .rejections_mut()
        .insert(id.to_owned(), "denied".to_owned());
    world.step(Step::Hibernate(false));
    until(&mut world, World::endpoint_serves);
    assert_has(
        &condition(&world.status(), "CredentialsUpToDate"),
        "False Revoking",
    );
}

#[test]
fn crash_looping_vm_is_unhealthy() {
    let world = after(&[Step::Inject(Fault::MountsFail, true), Step::PowerCycle(3)]);
    assert_has(
        &condition(&world.status(), "Remediating"),
        "False WaitingToStart",
    );
    let mut observed = world.observe();
    observed.vms.get_mut(MACHINES[3]).unwrap().failed_starts = 3;
    assert!(
        world.dry_run_with(&observed).1.workers[0].machines[0]
            .unhealthy_since
            .is_some()
    );
}

#[rstest]
fn restore_outlives_its_service(
    #[values(&[Step::Pause(true), Step::Pause(false)][..], &[Step::AddClass][..], &[Step::Orphan][..])]
    steps: &[Step],
) {
    let mut world = after(&[]);
    world.step(Step::Restore(RestoreKind::Plain));
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Restoring)
    });
    world.step(Step::DeleteSnapshotService);
    play(&mut world, steps);
    assert_eq!(world.completed_restores(), 1, "{}", world.log());
}

#[test]
fn patch_holds_the_rollout_that_it_undoes() {
    let mut world = after(&[Step::BreakStorageClass(true), Step::Upgrade(4)]);
    world.step(Step::BreakStorageClass(false));
    world.run_until(1, |_, _| false);
    world.hold_verification(true);
    play(&mut world, &[Step::Restore(RestoreKind::Shrinking)]);
    assert_eq!(world.running(), MACHINES);
}

#[test]
fn rejected_revert_after_a_take_back_deletes_nothing() {
    let refused = [
        Step::Inject(Fault::BackupUnreadable, true),
        Step::Restore(RestoreKind::Shrinking),
    ];
    let mut world = after(&[Step::AddClass]);
    play(&mut world, &refused);
    play(
        &mut world,
        &[
            Step::Orphan,
            Step::LimitQuota(true),
            Step::CancelRestore,
            Step::Revoke,
        ],
    );
    assert_has(
        &condition(&world.status(), "Stalled"),
        "TenantQuotaExceeded",
    );
    assert!(world.accepts_only_current_kubeconfig());
    play(&mut world, &[Step::LimitQuota(false)]);
    assert_eq!(world.running(), MACHINES);
    assert!(world.is_ready());
}

#[test]
fn restore_ends_although_a_new_pool_needs_the_room_of_an_old_one() {
    let mut world = after(&[Step::Inject(Fault::ZoneFull, true)]);
    world.step(Step::Restore(RestoreKind::Shrinking));
    world.edit(|cluster| {
        let pool = &mut cluster.spec.workers[0];
        (pool.name, pool.replicas) = ("new".to_owned(), 1);
    });
    settle(&mut world);
    assert_eq!(world.completed_restores(), 1);
}

#[test]
fn cancelled_restore_returns_to_an_endpoint_that_the_old_machines_serve() {
    let mut world = after(&[]);
    world.step(Step::Restore(RestoreKind::Plain));
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Stopping)
    });
    world.step(Step::Rename(0));
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Joining)
    });
    play(&mut world, &[Step::CancelRestore]);
    assert_eq!(world.status().endpoint.unwrap(), "api-0.example.com:6443");
}

#[test]
fn volumes_are_switched_back_only_while_every_machine_is_off() {
    let mut world = after(&[]);
    world.step(Step::Restore(RestoreKind::Volumes));
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Restoring)
    });
    world.set_strategy(MACHINES[0], "Always");
    play(&mut world, &[Step::CancelRestore]);
    assert_eq!(world.read_volume("prod-pv-1"), Some("current"));
}
