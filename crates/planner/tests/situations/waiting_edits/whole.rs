//! An edit of the machines' half waits whole.

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::spec::{GuestClusterSpec, RotationStep};
use guestcluster_planner::lifecycle::record;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::Step::CloseWindow;
use guestcluster_simulator::world::{Fault, ReconcileFault, Step, World};
use rstest::rstest;
use serde_json::{Value, from_value, json};

use crate::situations::cluster;
use crate::situations::operations::play;
use crate::situations::spec::{assert_has, condition};

const KEY: &str = "ssh-ed25519 AAAAC3Nza former@example.com";

fn edit(world: &mut World, change: impl FnOnce(&mut GuestClusterSpec)) {
    world.edit(|guest| change(&mut guest.spec));
    settle(world);
    assert_eq!(world.violations().first(), None, "{}", world.log());
}

fn patch(world: &mut World, patch: &Value) {
    edit(world, |spec| {
        let mut object = json!(spec);
        json_patch::merge(&mut object, patch);
        *spec = from_value(object).unwrap();
    });
}

fn bindings(groups: &[&str]) -> Value {
    let binding = |group| json!({ "group": group, "clusterRole": "cluster-admin" });
    json!({ "groupBindings": groups.iter().map(binding).collect::<Vec<_>>() })
}

fn frozen() -> World {
    let guest = cluster("prod").control_plane(1).workers("general", 2);
    let mut world = World::new(0, guest.build())
        .single_step()
        .with_controllers();
    let oidc =
        json!({ "issuerURL": "https://sso.example", "clientID": "guest", "groupsClaim": "groups" });
    let spec = json!({
        "controlPlane": { "oidc": oidc }, "security": bindings(&["ops", "dev"]),
        "node": { "sshAuthorizedKeys": [KEY] },
    });
    patch(&mut world, &spec);
    play(&mut world, &[CloseWindow(true)]);
    world
}

fn groups(world: &World) -> Vec<String> {
    let bound = world.bound_groups().into_iter();
    bound
        .map(|own| own.replace("cluster-admin/oidc:", ""))
        .collect()
}

#[test]
fn pool_shrinks_only_with_its_larger_machines() {
    let mut world = frozen();
    let before = world.running();
    edit(&mut world, |spec| {
        spec.workers[0].replicas = 1;
        spec.workers[0].machine.cpu *= 2;
    });
    assert_eq!(world.running(), before);
    let waiting = world.status().revision.unwrap().waiting;
    assert_eq!(
        waiting,
        ["workers[general].machine", "workers[general].replicas"]
    );
    play(&mut world, &[CloseWindow(false)]);
    assert_eq!(world.running(), ["prod-cp-1", "prod-general-3"]);
}

#[test]
fn growth_applies_at_once_and_is_not_stored() {
    let mut world = frozen();
    let stored = world.status().revision.unwrap().spec;
    edit(&mut world, |spec| spec.workers[0].machine.cpu = 2);
    edit(&mut world, |spec| spec.workers[0].replicas = 3);
    assert_eq!(world.usable_workers(), 3);
    assert_eq!(world.status().revision.unwrap().spec, stored);
    edit(&mut world, |spec| spec.workers[0].replicas = 1);
    assert_eq!(world.usable_workers(), 2);
}

#[test]
fn grown_pool_keeps_its_workers_while_its_rename_waits() {
    let mut world = frozen();
    edit(&mut world, |spec| spec.workers[0].machine.cpu = 2);
    edit(&mut world, |spec| spec.workers[0].replicas = 3);
    edit(&mut world, |spec| {
        "renamed".clone_into(&mut spec.workers[0].name);
    });
    assert_eq!(world.usable_workers(), 3, "{}", world.log());
}

#[test]
fn pool_grows_although_the_window_closed_right_after_a_promotion() {
    let mut world = frozen();
    edit(&mut world, |spec| "v1.36.4".clone_into(&mut spec.version));
    world.step(CloseWindow(false));
    world.run_until(20, |world, _| {
        world.status().revision.unwrap().waiting.is_empty()
    });
    play(&mut world, &[CloseWindow(true)]);
    assert_eq!(world.status().revision.unwrap().waiting, [""; 0]);
    edit(&mut world, |spec| spec.workers[0].replicas = 3);
    assert_eq!(world.usable_workers(), 3);
}

#[test]
fn drain_timeout_does_not_wait() {
    let mut world = frozen();
    edit(&mut world, |spec| {
        spec.workers[0].machine.cpu = 2;
        spec.workers[0].drain_timeout_seconds = 60;
    });
    let running = world.in_force().unwrap().running.workers[0].clone();
    assert_eq!(
        (running.machine.cpu, running.drain_timeout_seconds),
        (4, 60)
    );
}

#[test]
fn revert_brings_back_a_deleted_worker() {
    let mut world = frozen();
    edit(&mut world, |spec| {
        spec.workers[0].replicas = 1;
        spec.workers[0].rollout =
            from_value(json!({ "maxSurge": 0, "maxUnavailable": 1 })).unwrap();
    });
    play(&mut world, &[CloseWindow(false)]);
    let good = world.cluster().unwrap().spec.workers.clone();
    world.set(Fault::ClonesHang, true);
    edit(&mut world, |spec| spec.workers[0].machine.cpu = 2);
    assert_eq!(world.usable_workers(), 0);
    play(&mut world, &[CloseWindow(true)]);
    let bad = world.cluster().unwrap().spec.workers.clone();
    edit(&mut world, |spec| spec.workers = good);
    assert_eq!(world.status().revision.unwrap().waiting, [""; 0]);
    world.set(Fault::ClonesHang, false);
    settle(&mut world);
    assert!(world.is_ready() && world.is_up_to_date());

    edit(&mut world, |spec| spec.workers = bad);
    assert_eq!(
        world.status().revision.unwrap().waiting,
        ["workers[general].machine"]
    );
}

#[rstest]
#[case::issuer(json!({ "issuerURL": "https://other.example" }), &["platform"], "group dev")]
#[case::claim(json!({ "groupsClaim": "roles" }), &["ops", "admin"], "group dev")]
fn new_group_waits_for_its_sign_in_settings(
    #[case] oidc: Value,
    #[case] wanted: &[&str],
    #[case] named: &str,
) {
    let mut world = frozen();
    let spec = json!({ "controlPlane": { "oidc": oidc }, "security": bindings(wanted) });
    patch(&mut world, &spec);
    assert_eq!(groups(&world), ["dev", "ops"]);
    let credentials = condition(&world.status(), "CredentialsUpToDate");
    assert_has(&credentials, "False Revoking");
    assert_has(&credentials, named);
    play(&mut world, &[CloseWindow(false)]);
    let mut wanted = wanted.to_vec();
    wanted.sort_unstable();
    assert_eq!(groups(&world), wanted);
    assert!(world.is_true(ConditionType::CredentialsUpToDate));
}

#[test]
fn removed_group_does_not_wait_for_sign_in_settings() {
    let mut world = frozen();
    let oidc = json!({ "groupsClaim": "roles" });
    patch(
        &mut world,
        &json!({ "controlPlane": { "oidc": oidc }, "security": bindings(&["ops"]) }),
    );
    assert_eq!(groups(&world), ["ops"]);
}

#[test]
fn provider_that_goes_with_other_edits_loses_its_groups() {
    let mut world = frozen();
    let before = world.running();
    let spec = json!({
        "controlPlane": { "oidc": null }, "security": null, "node": { "ntpServers": ["ntp.example"] },
    });
    patch(&mut world, &spec);
    assert_eq!((groups(&world), world.running()), (Vec::new(), before));
    assert_has(
        &condition(&world.status(), "CredentialsUpToDate"),
        "False Revoking",
    );
}

#[rstest]
fn removed_ssh_key_is_named(
    #[values(Step::Advance(1), Step::Rotate(Some(RotationStep::Drop)))] then: Step,
) {
    let mut world = frozen();
    edit(&mut world, |spec| spec.node.ssh_authorized_keys.clear());
    play(&mut world, &[then]);
    let credentials = condition(&world.status(), "CredentialsUpToDate");
    assert_has(&credentials, "False Revoking");
    assert_has(&credentials, "former@example.com");
    play(&mut world, &[CloseWindow(false)]);
    assert!(world.is_true(ConditionType::CredentialsUpToDate));
}

#[test]
fn old_pool_outlasts_the_removal_of_its_successor() {
    let mut world = frozen();
    let before = world.running();
    edit(&mut world, |spec| {
        "renamed".clone_into(&mut spec.workers[0].name);
    });
    edit(&mut world, |spec| spec.workers.clear());
    assert_eq!(world.running(), before);
    play(&mut world, &[CloseWindow(false)]);
    assert_eq!(world.running(), ["prod-cp-1"]);
}

fn credentials(world: &World) -> (String, String) {
    let mut all = world.status().conditions.into_iter();
    let own = all.find(|own| own.type_ == "CredentialsUpToDate").unwrap();
    (own.status, own.message)
}

/// Opens the window for as long as the promotion takes.
fn promote(world: &mut World) {
    world.step(CloseWindow(false));
    world.reconcile(ReconcileFault::None);
    world.step(CloseWindow(true));
}

#[rstest]
fn removed_key_is_named_until_its_last_machine_is_gone(
    #[values(None, Some(Step::Orphan), Some(Step::LoseStatus))] step: Option<Step>,
) {
    let mut world = frozen();
    edit(&mut world, |spec| spec.node.ssh_authorized_keys.clear());
    promote(&mut world);
    settle(&mut world);
    play(&mut world, step.as_slice());
    assert_eq!(world.status().revision.unwrap().waiting, [""; 0]);
    assert!(!world.is_up_to_date());
    let (status, message) = credentials(&world);
    assert_eq!(status, "False");
    assert_has(&message, "former@example.com");
    play(&mut world, &[CloseWindow(false)]);
    assert_eq!(credentials(&world).0, "True");
}

#[test]
fn new_group_is_bound_only_once_no_api_server_has_the_old_claim() {
    let mut world = frozen();
    let spec = json!({ "controlPlane": { "oidc": { "groupsClaim": "roles" } }, "security": bindings(&["ops", "admin"]) });
    patch(&mut world, &spec);
    promote(&mut world);
    for _ in 0..500 {
        let has_old_server = world.observe().vms.contains_key("prod-cp-1");
        assert!(!(has_old_server && groups(&world).contains(&"admin".to_owned())));
        world.reconcile(ReconcileFault::None);
        world.advance(1);
    }
    assert!(
        !world.observe().vms.contains_key("prod-cp-1"),
        "the closed window held the control plane"
    );
    assert_eq!(groups(&world), ["admin", "ops"]);
}

#[test]
fn history_keeps_the_last_ten_edits_of_the_machines() {
    let mut world = frozen().with_history();
    settle(&mut world);
    edit(&mut world, |spec| {
        spec.workers[0].drain_timeout_seconds = 60;
    });
    edit(&mut world, |spec| spec.workers[0].machine.cpu = 2);
    assert_eq!(
        world.history().len(),
        1,
        "a live or waiting edit is no revision"
    );
    play(&mut world, &[CloseWindow(false)]);
    for value in 0..12 {
        edit(&mut world, |spec| {
            spec.workers[0].labels = [("a".to_owned(), value.to_string())].into();
        });
    }
    let history = world.history();
    assert!(history.iter().map(|(number, _)| *number).eq(5..=14));
    let newest = &history[9].1.spec;
    assert_eq!(
        (
            newest.workers[0].machine.cpu,
            &*newest.workers[0].labels["a"]
        ),
        (2, "11")
    );
    assert_eq!(newest.security.group_bindings, []);
}

#[rstest]
fn edit_waits_at_any_size(
    #[values(200_000, 500_000)] bytes: usize,
    #[values(None, Some(Step::Orphan), Some(Step::LoseStatus))] step: Option<Step>,
) {
    let mut world = frozen().with_history();
    let file = json!({ "path": "/etc/large", "content": "x".repeat(bytes) });
    let idle = json!({ "name": "idle", "replicas": 0, "node": { "files": [file] } });
    edit(&mut world, |spec| {
        spec.workers.push(from_value(idle).unwrap());
    });
    edit(&mut world, |spec| spec.workers[0].machine.cpu = 2);
    play(&mut world, step.as_slice());
    let cpu = |world: &World| world.in_force().unwrap().running.workers[0].machine.cpu;
    let revision = world.status().revision.unwrap();
    assert_eq!((cpu(&world), revision.lost), (4, false));
    assert_eq!(revision.waiting, ["workers[general].machine"]);
    let saved = ResolvedGuest::new(world.in_force().unwrap().to_backup());
    assert_eq!(saved.waiting(), revision.waiting);
    play(&mut world, &[CloseWindow(false)]);
    assert!(cpu(&world) == 2 && world.is_up_to_date());
}

#[rstest]
#[case::key(json!({ "node": null }), "node")]
#[case::upgrade(json!({ "version": "v1.36.4" }), "version")]
fn recreation_brings_back_the_revision_and_the_waiting_edit(
    #[case] change: Value,
    #[case] field: &str,
) {
    let mut old = frozen();
    let before = old.in_force().unwrap().running;
    patch(&mut old, &change);
    play(&mut old, &[Step::Backup]);
    let mut world = old.recreated().unwrap();
    world.secret_mut("prod-ca").unwrap().record =
        Some(record::for_recreation(&old.in_force().unwrap(), true));
    settle(&mut world);
    let guest = world.in_force().unwrap();
    assert!(world.is_ready(), "{:?}", world.status().conditions);
    assert_eq!(
        (&guest.running.node, &guest.running.version),
        (&before.node, &before.version)
    );
    assert_eq!(guest.waiting(), [field]);
    play(&mut world, &[CloseWindow(false)]);
    assert!(world.is_up_to_date() && world.in_force().unwrap().waiting().is_empty());
}
