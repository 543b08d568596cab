//! Edits that wait, beside other operations. `schema.rs` crosses all of them.

#![cfg(test)]

mod whole;

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::requests::Request;
use guestcluster_api::restore::RestorePhase;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::Probe;
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::Step::CloseWindow;
use guestcluster_simulator::world::{Fault, Fleet, RestoreKind, Step, World};
use rstest::rstest;
use serde_json::{Value, from_value, json};

use super::operations::{MACHINES, after, play};
use super::requests::{assert_says, stopped, vmis};
use super::{cluster, settled, until, until_planned};

const WORKER: &str = "prod-general-1";

fn frozen() -> World {
    let mut world = settled(cluster("prod").workers("general", 2).build());
    world.step(CloseWindow(true));
    world
}

fn resize(world: &mut World) {
    world.edit(|guest| guest.spec.workers[0].machine.cpu = 3);
}

fn template(world: &World, machine: &str) -> Option<String> {
    world.observe().vms[machine].template_hash.clone()
}

#[rstest]
#[case::pool(resize)]
#[case::rollout_after(|world: &mut World| {
    let now = json!(world.now());
    world.edit(|guest| guest.spec.rollout_after = from_value(now).unwrap());
})]
fn cancelled_replacement_keeps_its_machine(#[case] edit: fn(&mut World)) {
    let mut world = frozen();
    let before = vmis(&world);
    edit(&mut world);
    world.request(Request::Replace, WORKER, true);
    until_planned(&mut world, |action| matches!(action, Action::Evict { .. }));
    world.request(Request::Replace, WORKER, false);
    stopped(&mut world, &before);
    assert_eq!(vmis(&world), before);
}

#[rstest]
fn requested_machine_is_built_from_the_revision(#[values((1, 0), (0, 1))] limits: (u8, u8)) {
    let mut world = frozen();
    let (before, old) = (vmis(&world), template(&world, WORKER));
    world.step(Step::ReplaceWorkers(limits.0, limits.1));
    world.request(Request::Replace, WORKER, true);
    assert_eq!(stopped(&mut world, &before), [WORKER]);
    world.step(Step::AddWorker);
    stopped(&mut world, &before);
    assert_eq!(template(&world, "prod-general-3"), old);
    assert_eq!(template(&world, "prod-general-4"), old);
    let before = vmis(&world);
    world.step(CloseWindow(false));
    assert_eq!(
        stopped(&mut world, &before),
        ["prod-general-2", "prod-general-3", "prod-general-4"]
    );
}

#[test]
fn revert_of_a_begun_rollout_needs_no_window() {
    let mut world = settled(cluster("prod").workers("general", 2).build());
    let (before, pools) = (vmis(&world), world.cluster().unwrap().spec.workers.clone());
    resize(&mut world);
    until_planned(&mut world, |action| matches!(action, Action::Evict { .. }));
    world.step(CloseWindow(true));
    world.edit(|guest| guest.spec.workers = pools);
    assert_eq!(stopped(&mut world, &before), [""; 0]);
}

#[rstest]
fn restore_leaves_a_minor_upgrade_waiting(
    #[values(RestoreKind::Plain, RestoreKind::Shrinking)] kind: RestoreKind,
) {
    let mut world = after(&[CloseWindow(true)]);
    world.edit(|guest| guest.spec.version = "v1.37.1".to_owned());
    play(&mut world, &[Step::Backup, Step::Restore(kind)]);
    assert_eq!(world.restore_phase(), Some(RestorePhase::Completed));
    assert_eq!(world.status().version.unwrap(), "v1.36.3");
    assert_says(&world, "The upgrade to v1.37.1 waits");
}

#[test]
fn failed_patch_holds_only_its_own_fields() {
    let unreadable = Step::Inject(Fault::BackupUnreadable, true);
    let world = after(&[
        unreadable,
        Step::Restore(RestoreKind::Shrinking),
        Step::Scale(3),
    ]);
    assert_eq!(world.running()[3..], MACHINES[1..]);
    assert!(world.is_ready() && !world.is_true(ConditionType::Stalled) && !world.is_up_to_date());
    assert_says(&world, "The edit that came with it is not in force");
}

#[rstest]
fn renamed_pool_waits(#[values(Step::Advance(1), Step::Orphan, Step::LoseStatus)] then: Step) {
    let mut world = after(&[CloseWindow(true), Step::RenamePool(true), then]);
    assert_eq!(world.running(), MACHINES);
    assert_says(
        &world,
        "The edit of workers[renamed], workers[general] waits",
    );
    play(&mut world, &[CloseWindow(false)]);
    assert_eq!(world.running()[3], "prod-renamed-1");
}

#[rstest]
#[case::older_crd(false, "The edit of workers[renamed]")]
#[case::record_too(true, "revision is not stored")]
fn pruned_revision_replaces_nothing(#[case] loses_record: bool, #[case] text: &str) {
    let mut world = after(&[CloseWindow(true), Step::RenamePool(true)]);
    let mut status = json!(world.status());
    status["revision"].take();
    world.edit(|guest| guest.status = from_value(status).unwrap());
    for name in ["prod-ca", "prod-kubeconfig"] {
        world
            .secret_mut(name)
            .unwrap()
            .record
            .take_if(|_| loses_record);
    }
    settle(&mut world);
    assert_eq!(world.running()[..4], MACHINES);
    assert_says(&world, text);
}

#[test]
fn renamed_autoscaled_pool_keeps_its_size() {
    let mut world = after(&[]);
    world.edit(|guest| guest.spec.workers[1].name = "burst".to_owned());
    until(&mut world, |world| {
        assert!(world.usable_workers() >= 3, "{}", world.log());
        !world.has_node(MACHINES[1]) && !world.has_node(MACHINES[2])
    });
    assert_eq!(world.running()[..2], ["prod-burst-1", "prod-burst-2"]);
}

#[rstest]
fn class_withdraws_access_while_its_rollout_is_held(
    #[values("rollout's window", "guest's window", "DaemonSet")] hold: &str,
    #[values("security", "controlPlane")] last_removed: &str,
) {
    let oidc =
        json!({ "issuerURL": "https://sso.example", "clientID": "guest", "groupsClaim": "groups" });
    let groups = json!([{ "group": "admins", "clusterRole": "cluster-admin" }]);
    let template =
        json!({ "controlPlane": { "oidc": oidc }, "security": { "groupBindings": groups } });
    let guest = World::new(0, cluster("prod").build())
        .single_step()
        .with_controllers();
    let mut fleet = Fleet::new(vec![guest], &json!({ "template": template }), &json!({}));
    let roll_out = |fleet: &mut Fleet, revision: &str, template: &Value| {
        (fleet.class.spec.revision, fleet.rollout.spec.revision) =
            (revision.to_owned(), revision.to_owned());
        fleet.class.spec.template = from_value(template.clone()).unwrap();
        for _ in 0..2 {
            fleet.reconcile();
            settle(&mut fleet.guests[0]);
        }
        fleet.guests[0].bound_groups().len()
    };
    assert_eq!(roll_out(&mut fleet, "1", &template), 1);

    let windows = json!([{ "schedule": "0 2 * * SAT", "durationMinutes": 20 }]);
    play(
        &mut fleet.guests[0],
        &[CloseWindow(hold == "guest's window")],
    );
    match hold {
        "rollout's window" => fleet.rollout.spec.windows = from_value(windows).unwrap(),
        "DaemonSet" => fleet.rollout.spec.wait_for_daemon_sets = vec!["a/absent".to_owned()],
        _ => {}
    }
    let mut next = template.clone();
    let edit =
        json!({ "security": null, last_removed: null, "node": { "ntpServers": ["ntp.example"] } });
    json_patch::merge(&mut next, &edit);
    let mut halted = fleet.clone();
    let failed = json!([{ "name": "tenant-b/gone", "state": "Unhealthy" }]);
    let status = halted.rollout.status.as_mut().unwrap();
    (status.revision, status.guests) = (Some("2".to_owned()), from_value(failed).unwrap());
    assert_eq!(roll_out(&mut halted, "2", &next), 1);
    assert_eq!(roll_out(&mut fleet, "2", &next), 0);
    let guest = &fleet.guests[0];
    // A guest in its turn has the whole revision, whose machines' half waits.
    assert_eq!(
        guest.status().access.unwrap().provider,
        last_removed == "security" || hold == "guest's window"
    );
    assert_eq!(
        guest.is_true(ConditionType::CredentialsUpToDate),
        last_removed == "security" || hold != "guest's window"
    );
    assert_eq!(guest.in_force().unwrap().running.node.ntp_servers, [""; 0]);

    fleet.guests[0].step(CloseWindow(last_removed == "security"));
    fleet.rollout.spec.windows.clear();
    fleet.rollout.spec.wait_for_daemon_sets.clear();
    assert_eq!(roll_out(&mut fleet, "1", &template), 1);
}

#[test]
fn revert_takes_no_other_edit_along() {
    let mut world = settled(
        cluster("prod")
            .workers("general", 3)
            .workers("other", 1)
            .build(),
    );
    let mut pools = world.cluster().unwrap().spec.workers.clone();
    resize(&mut world);
    until_planned(&mut world, |action| matches!(action, Action::Evict { .. }));
    world.step(CloseWindow(true));
    pools[1].name = "renamed".to_owned();
    world.edit(|guest| guest.spec.workers = pools);
    world.run_until(200, |_, _| false);
    assert!(world.has_node("prod-other-1"));
}

#[rstest]
#[case::alone(Step::Advance(1), json!(null))]
#[case::with_an_upgrade(Step::Upgrade(4), json!(["controlPlane.endpoint.host", "version"]))]
fn new_host_of_a_dead_endpoint_waits_only_with_other_edits(
    #[case] other: Step,
    #[case] waiting: Value,
) {
    let world = after(&[CloseWindow(true), Step::Rename(1), other]);
    let mut observed = world.observe();
    observed.endpoint = Probe::Unreachable("no route".to_owned());
    if let Probe::Known(guest) = &mut observed.guest {
        guest.nodes.values_mut().for_each(|node| node.ready = false);
    }
    assert_eq!(
        json!(world.dry_run_with(&observed).1)["revision"]["waiting"],
        waiting
    );
}

#[test]
fn broken_edit_holds_up_neither_a_restore_nor_a_revocation() {
    let mut world = after(&[]);
    let oidc = json!({ "issuerURL": "https://sso.example", "clientID": "guest" });
    world.edit(|guest| guest.spec.control_plane.oidc = from_value(oidc).unwrap());
    play(
        &mut world,
        &[
            Step::Advance(1),
            Step::BreakStorageClass(true),
            Step::Restore(RestoreKind::Plain),
        ],
    );
    assert_eq!(world.restore_phase(), Some(RestorePhase::Completed));
    world.edit(|guest| guest.spec.control_plane.oidc = None);
    settle(&mut world);
    assert_eq!(world.bound_groups().len(), 0);
    assert_says(&world, "accept the removed identity provider");
    play(&mut world, &[Step::BreakStorageClass(false)]);
    assert!(!world.status().access.unwrap().provider);
}

#[test]
fn restore_keeps_its_version_when_the_request_is_removed() {
    let mut world = after(&[]);
    world.edit(|guest| guest.spec.version = "v1.37.1".to_owned());
    settle(&mut world);
    world.request_restore(None);
    world.edit(|guest| {
        guest.spec.restore.as_mut().unwrap().revert_patch =
            Some(r#"{"spec": {"version": "v1.37.1"}}"#.to_owned());
        guest.spec.version = "v1.36.3".to_owned();
    });
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Restoring)
    });
    world.edit(|guest| guest.spec.restore = None);
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Completed)
    });
    assert_eq!(world.status().version.unwrap(), "v1.36.3");
}

#[test]
fn smaller_machines_free_no_quota_while_they_wait() {
    let mut world = after(&[Step::AddClass, CloseWindow(true), Step::LimitQuota(true)]);
    world.edit(|guest| guest.spec.workers[0].machine.cpu = 1);
    play(&mut world, &[Step::AddWorker]);
    assert_eq!(world.running(), MACHINES);
    assert_says(&world, "quota.cpu");
}

#[test]
fn edit_with_a_new_image_cures_a_revision_that_fails_its_checks() {
    let mut world = after(&[]);
    world
        .infra_mut()
        .storage_classes
        .insert("missing".to_owned());
    play(
        &mut world,
        &[Step::BreakStorageClass(true), CloseWindow(true)],
    );
    world.infra_mut().storage_classes.remove("missing");
    world.edit(|guest| guest.spec.image.registry = Some("example.com/other:1".to_owned()));
    play(&mut world, &[Step::BreakStorageClass(false)]);
    assert_says(&world, "is not in force. The guest is frozen");
    play(&mut world, &[CloseWindow(false)]);
    assert!(world.is_ready() && world.is_up_to_date());
}

#[rstest]
#[case::dropped(&["192.0.2.0/24"], 1)]
#[case::replaced(&["192.0.2.0/24", "198.51.100.0/25"], 2)]
fn class_withdraws_a_source_range_from_an_unhealthy_guest(
    #[case] ranges: &[&str],
    #[case] left: usize,
) {
    let template =
        |ranges: &[&str]| json!({ "controlPlane": { "endpoint": { "sourceRanges": ranges } } });
    let first = json!({ "template": template(&["192.0.2.0/24", "198.51.100.0/24"]) });
    let guest = World::new(0, cluster("prod").build()).single_step();
    let mut fleet = Fleet::new(vec![guest.with_controllers()], &first, &json!({}));
    let run = |fleet: &mut Fleet| {
        fleet.reconcile();
        settle(&mut fleet.guests[0]);
    };
    run(&mut fleet);
    play(&mut fleet.guests[0], &[Step::DisconnectGuest]);
    (fleet.class.spec.revision, fleet.rollout.spec.revision) = ("2".to_owned(), "2".to_owned());
    fleet.class.spec.template = from_value(template(ranges)).unwrap();
    fleet.rollout.status = None;
    run(&mut fleet);
    run(&mut fleet);
    let guest = fleet.guests[0].in_force().unwrap();
    assert_ne!(guest.class().unwrap().revision.as_deref(), Some("2"));
    let in_force = guest.running.control_plane.endpoint.source_ranges.as_ref();
    assert_eq!(in_force.unwrap().len(), left);
}
