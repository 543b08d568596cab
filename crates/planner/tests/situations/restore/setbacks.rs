//! Restores that cannot finish, lose their status, or meet a survivor that does not answer.

#![cfg(test)]

use guestcluster_api::restore::SnapshotTask;
use guestcluster_planner::features::backup;
use guestcluster_planner::features::restore::server;
use guestcluster_planner::model::desired::{Desired, Settings};
use rstest::rstest;
use serde_json::{from_value, json};

use super::*;
use crate::situations::spec::{assert_has, condition};

#[rstest]
#[case::full("persistentvolumeclaims", ["4", "4"], Some("persistentvolumeclaims by 4"))]
#[case::no_temporary_pvc("persistentvolumeclaims", ["4", "7"], Some("persistentvolumeclaims by 1"))]
#[case::enough("persistentvolumeclaims", ["4", "8"], None)]
#[case::vms("count/virtualmachines.kubevirt.io", ["4", "5"], Some("kubevirt.io by 2"))]
#[case::pods_are_released("pods", ["4", "4"], None)]
fn quota_is_checked_before_the_stop(
    #[case] key: &str,
    #[case] quota: [&str; 2],
    #[case] refusal: Option<&str>,
) {
    let (mut world, [used, hard]) = (backed_up(), quota);
    let quota = json!({ "spec": { "hard": { key: hard } }, "status": { "used": { key: used } } });
    world.infra_mut().quotas = [("tenant".to_owned(), from_value(quota).unwrap())].into();
    world.request_restore(None);
    let Some(refusal) = refusal else {
        return finish(&mut world, Completed, &NEW);
    };
    assert!(!world.run_until(20, |world, _| !world.is_ready()));
    assert_reports(&mut world, refusal);
    finish(&mut world, Failed, &OLD);
}

#[test]
fn edit_of_a_refused_restore_is_not_rolled_out() {
    let mut world = backed_up();
    world.request_restore(None);
    edit_request(&mut world, |request| {
        request.revert_patch = Some("{}".to_owned());
    });
    world.edit(|cluster| {
        cluster.spec.control_plane.machine.cpu = 512;
        cluster.spec.workers.clear();
    });
    assert_reports(&mut world, "no host could run a new control-plane machine");
    assert_eq!(world.restore_phase(), Some(Failed));
    assert_eq!(world.running(), OLD);
    assert_has(
        &condition(&world.status(), "UpToDate"),
        "--cancel` to revert",
    );
}

#[test]
fn failed_first_machine_brings_back_the_old_ones() {
    let mut world = restoring(Restoring);
    until(&mut world, |world| {
        world.running().contains(&NEW[0].to_owned())
    });
    let mut observed = world.observe();
    let console = [
        "guestcluster: | no tool",
        "guestcluster: bootstrap failed: etcd restore",
    ];
    observed.consoles = [(NEW[0].to_owned(), console.map(str::to_owned).into())].into();
    let status = world.dry_run_with(&observed).1;
    world.edit(|cluster| cluster.status = Some(status.clone()));
    finish(&mut world, Failed, &OLD);
    assert_reports(
        &mut world,
        "the old control plane was started again: «no tool»",
    );
}

#[test]
fn machine_that_cannot_be_created_stalls_the_restore() {
    let world = restoring(Restoring);
    let mut world = world.single_step();
    world.reconcile(ReconcileFault::None);
    let mut observed = world.observe();
    observed.rejections = [("a".to_owned(), "denied by policy".to_owned())].into();
    let stalled = condition(&world.dry_run_with(&observed).1, "Stalled");
    assert_has(&stalled, "denied by policy");
    assert_has(&stalled, "--cancel`");
}

#[rstest]
fn take_back_continues_a_restore(
    #[values(Stopping, Restoring, Joining, CleaningUp)] phase: RestorePhase,
    #[values(false, true)] cancel: bool,
) {
    let mut world = restoring(phase);
    world.reconcile(ReconcileFault::None);
    world.orphan_and_take_back();
    assert_eq!(world.restore_phase(), Some(phase));
    if cancel && phase.is_cancellable() {
        world.cancel_restore();
        finish(&mut world, Cancelled, &OLD);
    } else {
        finish(&mut world, Completed, &NEW);
    }
}

#[test]
fn history_passes_only_with_data() {
    let history = |world: &World| backup::history_uid(&world.cluster().unwrap().clone().into());
    let mut world = backed_up();
    let original = history(&world);
    world.orphan_and_take_back();
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(history(&world), original, "a take-back with machines");

    let mut restored = world.rebuilt_from_backup().unwrap();
    restored.edit(|cluster| cluster.metadata.uid = Some(original.clone()));
    restored.orphan_and_take_back();
    let mut empty = restored.clone();
    restored.request_restore(None);
    edit_request(&mut restored, |request| request.last_ordinal = 3);
    reach(&mut restored, Completed);
    assert_eq!(history(&restored), original, "a completed restore");

    empty.set(Fault::BackupUnreadable, true);
    empty.request_restore(None);
    reach(&mut empty, Failed);
    empty.edit(|cluster| cluster.spec.restore = None);
    until(&mut empty, World::is_ready);
    let own = history(&empty);
    assert_ne!(own, original);
    empty.orphan_and_take_back();
    until(&mut empty, World::is_ready);
    assert_eq!(history(&empty), own, "a take-back of the empty guest");
}

#[test]
fn restore_changes_the_epoch_of_addons() {
    let mut world = backed_up();
    let addon = json!({ "name": "a", "configMap": "a" });
    world.edit(|cluster| cluster.spec.addons.manifests = vec![from_value(addon.clone()).unwrap()]);
    let epoch = |world: &World| world.dry_run().0.addons.map(|request| request.epoch);
    assert_eq!(
        epoch(&world).unwrap(),
        "",
        "an upgrade rewrites no inventory"
    );
    world.request_restore(None);
    reach(&mut world, Stopping);
    until(&mut world, |world| epoch(world).is_some());
    assert_ne!(epoch(&world).unwrap(), "");
}

#[rstest]
fn silent_survivor_sends_its_database(#[values(false, true)] cancel: bool) {
    let mut world = settled(prod().build());
    for machine in ["prod-cp-1", "prod-cp-2"] {
        world.set_strategy(machine, "Halted");
    }
    world.silence_survivor();
    assert_reports(&mut world, "QuorumLost");
    world.request_restore(Some("prod-cp-3"));
    let is_asked = |world: &World| {
        world
            .observe()
            .secrets
            .values()
            .any(|s| s.restore_id.is_some())
    };
    until(&mut world, is_asked);
    if cancel {
        world.cancel_restore();
        until(&mut world, |world| !is_asked(world));
        assert_eq!(world.restore_phase(), Some(Cancelled));
    } else {
        finish(&mut world, Completed, &NEW);
    }
}

#[rstest]
#[case("v1.34.1", true)]
#[case("v1.36.3", false)]
fn restore_has_the_etcdutl_of_its_rehearsal(#[case] version: &str, #[case] is_served: bool) {
    let settings = Settings {
        etcd_repository: "mirror/etcd".to_owned(),
        ..Settings::default()
    };
    let cluster = prod()
        .with(|spec| spec.version = version.to_owned())
        .build();
    let desired = Desired::parse(&cluster, &settings).unwrap();
    let (mut pod, _) = server::objects(&desired, &SnapshotTask::default(), "operator", "uid");
    server::add_etcdutl(
        &mut pod,
        &desired,
        &crate::situations::world(cluster).observe(),
    );
    let image = pod["spec"]["initContainers"][1]["image"].as_str();
    assert_eq!(image, is_served.then_some("mirror/etcd:3.6.8-0"));
}

#[rstest]
fn cancelled_restore_moves_no_endpoint_before_a_certificate_is_read(
    #[values(false, true)] is_requested_again: bool,
) {
    let mut world = settled(prod().build());
    world.take_backup();
    world.request_restore(None);
    reach(&mut world, Stopping);
    world.step(guestcluster_simulator::world::Step::Rename(0));
    reach(&mut world, RestorePhase::Joining);
    world.cancel_restore();
    reach(&mut world, Cancelled);
    if is_requested_again {
        world.hold_verification(true);
        world.request_restore(None);
        reach(&mut world, RestorePhase::Verifying);
        world.run_until(20, |_, _| false);
    }
    until(&mut world, |world| world.observe().guest.known().is_some());
    let mut observed = world.observe();
    // A guest that is taken back during a restore can publish the new host early.
    let kubeconfig = observed.secrets.get_mut("prod-kubeconfig").unwrap();
    kubeconfig.server = Some("api-0.example.com:6443".to_owned());
    let waits = |observed: &guestcluster_planner::model::observed::Observed| {
        let (plan, _) = world.dry_run_with(observed);
        let moves = |action: &Action| matches!(action, Action::MoveEndpoint { .. });
        assert!(!plan.actions.iter().any(moves), "{:#?}", plan.actions);
        let mut causes = plan.blockers.iter().map(|blocker| &blocker.message);
        causes.any(|cause| cause.contains("API server's certificate"))
    };
    assert!(!waits(&observed));
    observed.certificates.clear();
    assert!(waits(&observed));

    world.step(guestcluster_simulator::world::Step::AddWorker);
    let joins =
        |action: &Action| matches!(action, Action::WriteUserData(data) if data.pool == "general");
    super::super::until_planned(&mut world, joins);
    let mut observed = world.observe();
    observed.certificates.clear();
    assert!(!world.dry_run_with(&observed).0.actions.iter().any(joins));
}
