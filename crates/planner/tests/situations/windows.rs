//! Maintenance windows and freezes. The simulation starts on Friday, 2027-01-15, at 08:00 UTC.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;

use guestcluster_api::labels;
use guestcluster_api::requests::Request;
use guestcluster_api::spec::{GuestClusterSpec, Image};
use guestcluster_planner::fleet::upkeep::rollout_progress;
use guestcluster_planner::model::observed::Disk;
use guestcluster_simulator::build::{ClusterBuilder, cluster};
use guestcluster_simulator::world::{ReconcileFault, Step, World};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use rstest::rstest;
use serde_json::{from_value, json};

use super::requests::{assert_says, stopped, vmis};
use super::spec::{assert_has, condition};
use super::{settled, until};

const SATURDAY: &str = "0 2 * * SAT";
const OPENING: &str = "2027-01-16T01:00:00Z";

fn guest(schedule: &str, zone: &str) -> ClusterBuilder {
    let windows = json!([{ "schedule": schedule, "durationMinutes": 20 }]);
    let maintenance = from_value(json!({ "windows": windows, "timeZone": zone })).unwrap();
    cluster("prod").with(|spec| spec.maintenance = maintenance)
}

fn weekly() -> ClusterBuilder {
    guest(SATURDAY, "Europe/Berlin").workers("general", 4)
}

fn outdated(cluster: ClusterBuilder) -> World {
    let mut world = settled(cluster.build());
    let now = world.now();
    world.edit(|cluster| cluster.spec.rollout_after = Some(Time(now)));
    world
}

fn skip_to(world: &mut World, time: &str) {
    world.skip(
        time.parse::<Timestamp>()
            .unwrap()
            .duration_since(world.now()),
    );
}

#[test]
fn rollout_waits_idly_and_says_until_when() {
    let mut world = outdated(weekly());
    let before = vmis(&world);
    assert_eq!(world.reconcile(ReconcileFault::None).actions, []);
    assert!(world.awaits_window() && world.is_ready() && !world.is_up_to_date());
    assert_says(&world, OPENING);
    world.skip(SignedDuration::from_hours(3));
    assert!(world.is_idle());
    skip_to(&mut world, OPENING);
    assert_eq!(stopped(&mut world, &before).len(), 5);
}

#[rstest]
#[case::summer("2027-04-01T00:00:00Z", "2027-04-01T00:30:00Z")]
#[case::skipped_hour("2027-03-28T01:25:00Z", "2027-03-28T01:30:00Z")]
#[case::repeated_hour("2027-10-31T01:25:00Z", "2027-11-01T01:30:00Z")]
#[case::ends_inside("2027-02-01T01:49:59Z", "2027-02-01T01:49:59Z")]
#[case::ends_at_close("2027-02-01T01:50:00Z", "2027-02-02T01:30:00Z")]
fn first_opening_after_a_freeze(#[case] until: Timestamp, #[case] opening: &str) {
    let cluster = guest("30 2 * * *", "Europe/Berlin");
    let world = outdated(cluster.with(|spec| spec.maintenance.frozen_until = Some(Time(until))));
    assert_says(
        &world,
        &format!("frozen, so replacements start at {opening}"),
    );
}

#[rstest]
#[case("0 5-2 * * *", "UTC", "spec.maintenance.windows")]
#[case(SATURDAY, "Europe/Atlantis", "spec.maintenance.timeZone")]
fn invalid_window_holds_only_planned_replacements(
    #[case] schedule: &str,
    #[case] zone: &str,
    #[case] text: &str,
) {
    let mut world = outdated(guest(schedule, zone).workers("general", 4));
    assert_has(&condition(&world.status(), "Accepted"), text);
    assert_repairs_only(&mut world, "prod-general-4");
    assert_has(
        &condition(&world.status(), "UpToDate"),
        "False InvalidWindow",
    );
    assert!(rollout_progress(&world.cluster().unwrap().clone().into()).is_some());
}

#[test]
fn window_without_a_date_is_reported() {
    assert_says(
        &World::new(0, guest("0 0 31 2-2 *", "UTC").build()),
        "it matches no date",
    );
}

fn assert_repairs_only(world: &mut World, machine: &str) {
    let before = vmis(world);
    world.step(Step::Freeze(
        before.keys().position(|name| name == machine).unwrap(),
    ));
    until(world, |world| !world.has_node(machine));
    assert_eq!(stopped(world, &before), [machine]);
}

#[test]
fn owner_says_now() {
    let mut world = outdated(weekly());
    let before = vmis(&world);
    world.step(Step::CloseWindow(true));
    world.set_annotation(labels::OPEN_UNTIL, Some("now".to_owned()));
    assert_says(&world, "which its present value is not");
    world.set_annotation(labels::OPEN_UNTIL, Some("2027-01-15T09:00:00Z".to_owned()));
    assert_eq!(stopped(&mut world, &before).len(), 5);
}

#[rstest]
fn only_what_has_begun_finishes(#[values((1, 0), (0, 1), (2, 1))] limits: (u8, u8)) {
    let mut world = settled(weekly().build());
    let before = vmis(&world);
    world.step(Step::ReplaceWorkers(limits.0, limits.1));
    skip_to(&mut world, "2027-01-16T01:19:54Z");
    let replaced = stopped(&mut world, &before);
    assert_eq!(
        replaced.len(),
        usize::from(limits.0.max(1)),
        "{}",
        world.log()
    );
    assert!(world.awaits_window() && world.usable_workers() == 4);
}

#[rstest]
fn request_does_not_wait_and_starts_nothing_else(
    #[values("prod-cp-1", "prod-general-3")] machine: &str,
) {
    let mut world = outdated(weekly());
    let before = vmis(&world);
    world.request(Request::Replace, machine, true);
    assert_eq!(stopped(&mut world, &before), [machine]);
}

#[test]
fn drains_scaling_and_revocation_do_not_wait() {
    let mut world = outdated(weekly());
    let before = vmis(&world);
    world.edit(|cluster| cluster.spec.workers[0].replicas = 5);
    for step in [Step::StartMaintenance(0, 1), Step::Revoke] {
        world.step(step);
    }
    assert_ne!(stopped(&mut world, &before), [""; 0]);
    assert!(before.keys().all(|name| world.has_node(name)));
    assert!(world.usable_workers() == 5 && world.accepts_only_current_kubeconfig());
}

#[test]
fn removal_of_the_identity_provider_does_not_wait() {
    let oidc = json!({ "issuerURL": "https://sso.example", "clientID": "guest" });
    let mut world =
        outdated(weekly().with(|spec| spec.control_plane.oidc = from_value(oidc).unwrap()));
    let before = vmis(&world);
    world.edit(|cluster| cluster.spec.control_plane.oidc = None);
    assert_eq!(stopped(&mut world, &before), ["prod-cp-1"]);
    assert!(world.awaits_window() && !world.status().access.unwrap().provider);
}

#[test]
fn identity_provider_waits_only_with_other_flags() {
    fn flags(spec: &mut GuestClusterSpec, flags: serde_json::Value) {
        spec.control_plane.api_server.extra_args = from_value(flags).unwrap();
    }
    let oidc = json!({ "oidc-issuer-url": "https://sso.example", "oidc-client-id": "guest" });
    let mut world = outdated(weekly().with(|spec| flags(spec, oidc)));
    let before = vmis(&world);
    let template = world.in_force().unwrap().running.clone();
    let mut removed = world.clone();
    world.edit(|cluster| flags(&mut cluster.spec, json!({ "v": "4" })));
    assert_eq!(stopped(&mut world, &before), [""; 0]);
    assert_says(&world, "accept the removed identity provider");

    removed.edit(|cluster| {
        cluster.spec = (*template).clone();
        flags(&mut cluster.spec, json!({}));
    });
    assert_eq!(stopped(&mut removed, &before), ["prod-cp-1"]);
    assert!(!removed.status().access.unwrap().provider);
}

/// Sets the version, and says whether the guest and its pool name an image.
fn set_release(spec: &mut GuestClusterSpec, version: &str, named: (bool, bool)) {
    let image = |name| Image {
        registry: Some(format!("registry.example/{name}:{version}")),
        ..Image::default()
    };
    version.clone_into(&mut spec.version);
    spec.image = if named.0 {
        image("node")
    } else {
        Image::default()
    };
    spec.workers[0].image = named.1.then(|| image("gpu"));
}

fn awaiting(cluster: ClusterBuilder, version: &str, named: (bool, bool)) -> World {
    let mut world = settled(
        cluster
            .with(|spec| set_release(spec, "v1.36.3", named))
            .build(),
    );
    world.edit(|cluster| set_release(&mut cluster.spec, version, named));
    until(&mut world, World::awaits_window);
    world
}

fn templates(world: &World) -> BTreeSet<String> {
    world
        .observe()
        .vms
        .into_values()
        .filter_map(|vm| vm.template_hash)
        .collect()
}

#[rstest]
#[case::baked_image((false, false), 1, "prod-general-4")]
#[case::named_image((true, false), 1, "prod-general-4")]
#[case::image_of_a_pool((false, true), 1, "prod-general-4")]
#[case::control_plane((true, true), 3, "prod-cp-2")]
fn repair_starts_no_upgrade(
    #[case] named: (bool, bool),
    #[case] members: i32,
    #[case] machine: &str,
) {
    let mut world = awaiting(weekly().control_plane(members), "v1.36.4", named);
    let old = templates(&world);
    world.step(Step::LoseStatus);
    until(&mut world, World::awaits_window);
    assert_repairs_only(&mut world, machine);
    assert_eq!(templates(&world), old);
    skip_to(&mut world, OPENING);
    until(&mut world, World::is_up_to_date);
    assert_eq!(world.status().version.unwrap(), "v1.36.4");
    assert!(templates(&world).is_disjoint(&old));
}

#[test]
fn images_edited_ahead_of_their_version_are_not_pinned() {
    let cluster = weekly().with(|spec| set_release(spec, "v1.36.3", (true, true)));
    let mut world = settled(cluster.build());
    let old = templates(&world);
    for version in ["v1.36.3", "v1.37.1"] {
        world.edit(|cluster| {
            set_release(&mut cluster.spec, "v1.37.1", (true, true));
            version.clone_into(&mut cluster.spec.version);
        });
        world.run_until(20, |_, _| false);
    }
    assert_repairs_only(&mut world, "prod-general-4");
    assert_eq!(templates(&world), old);
    skip_to(&mut world, OPENING);
    until(&mut world, World::is_up_to_date);
    assert_eq!(world.status().version.unwrap(), "v1.37.1");
}

#[test]
fn upgrade_waits_for_a_freeze_of_the_same_edit() {
    let mut world = settled(cluster("prod").workers("general", 1).build());
    let before = vmis(&world);
    for step in [
        Step::CloseWindow(true),
        Step::Upgrade(4),
        Step::Freeze(usize::MAX),
    ] {
        world.step(step);
    }
    until(&mut world, |world| !world.has_node("prod-general-1"));
    assert_eq!(stopped(&mut world, &before), ["prod-general-1"]);
}

#[test]
fn revision_without_an_image_says_how_to_promote() {
    let mut world = awaiting(weekly(), "v1.36.4", (true, false));
    world.edit(|cluster| cluster.spec.workers[0].replicas = 5);
    until(&mut world, |world| {
        world.status().workers[0].last_ordinal == 5
    });
    let mut observed = world.observe();
    for image in observed
        .disks
        .values_mut()
        .filter(|disk| disk.meta.machine.is_none())
    {
        *image = Disk {
            is_failing: true,
            first_failure: Some(Timestamp::UNIX_EPOCH),
            ..Disk::default()
        };
    }
    assert_has(
        &condition(&world.dry_run_with(&observed).1, "Stalled"),
        labels::OPEN_UNTIL,
    );
}

#[test]
fn waiting_upgrade_imports_no_image_that_is_not_shared() {
    let mut world = awaiting(weekly(), "v1.36.4", (true, false));
    world.infra_mut().image_namespace_shared = false;
    let image = json!({ "pvc": { "namespace": "other", "name": "disk" } });
    world.edit(|cluster| cluster.spec.image = from_value(image).unwrap());
    assert_eq!(world.dry_run().0.actions, []);
    assert_says(&world, "does not share its images");
}

#[rstest]
fn skipped_minor_holds_no_repair(#[values((false, false), (true, false))] named: (bool, bool)) {
    let mut world = awaiting(weekly(), "v1.37.1", named);
    let old = templates(&world);
    world.edit(|cluster| set_release(&mut cluster.spec, "v1.39.0", named));
    skip_to(&mut world, OPENING);
    world.step(Step::Freeze(usize::MAX));
    until(&mut world, |world| world.has_node("prod-general-5"));
    assert_eq!(templates(&world), old);
    assert_has(
        &condition(&world.status(), "Stalled"),
        if named.0 {
            "upgrade to v1.37 first"
        } else {
            "upgrade to v1.38 first"
        },
    );
    world.edit(|cluster| set_release(&mut cluster.spec, "v1.37.1", named));
    until(&mut world, |world| {
        world.status().version.unwrap() == "v1.37.1"
    });
}

#[test]
fn kubelet_that_is_newer_than_a_restored_control_plane_does_not_wait() {
    let mut world = outdated(weekly());
    let before = vmis(&world);
    world.node_mut("prod-general-2").unwrap().kubelet_version = "v1.37.2".to_owned();
    assert_eq!(stopped(&mut world, &before), ["prod-general-2"]);
}

#[test]
fn backup_before_an_upgrade_is_taken_in_the_window() {
    let mut world = settled(weekly().build());
    let policy = json!({ "destination": { "pvc": { "claimName": "b" } }, "keySecret": "k", "beforeUpgrade": true });
    world.edit(|cluster| cluster.spec.backup = from_value(policy).unwrap());
    world.step(Step::Upgrade(4));
    assert!(
        world
            .dry_run()
            .1
            .conditions
            .iter()
            .all(|c| c.reason != "AwaitingBackup")
    );
    skip_to(&mut world, OPENING);
    world.reconcile(ReconcileFault::None);
    assert_says(&world, "waiting for a backup");
}

#[rstest]
#[case(61, true)]
#[case(59, false)]
fn renewal_waits_until_it_is_urgent(#[case] days: i64, #[case] waits: bool) {
    let world = outdated(weekly());
    let mut observed = world.observe();
    for certificate in observed.certificates.values_mut() {
        certificate.not_after = world.now() + SignedDuration::from_hours(24 * days);
    }
    assert_eq!(world.dry_run_with(&observed).0.actions.is_empty(), waits);
}

#[test]
fn edit_with_a_missing_file_is_reported_and_not_promoted() {
    let mut world = settled(weekly().build());
    world.step(Step::ReplaceWorkers(1, 0));
    for type_ in ["UpToDate", "Stalled"] {
        let mut observed = world.observe();
        observed.next_user_data_error = Some("pool general: no such Secret".to_owned());
        let status = world.dry_run_with(&observed).1;
        assert_has(&condition(&status, type_), "no such Secret");
        assert_eq!(
            status.revision.unwrap().waiting,
            ["workers[general].machine"]
        );
        skip_to(&mut world, OPENING);
    }
}

#[test]
fn an_invalid_edit_does_not_outlast_a_take_back() {
    let mut world = outdated(weekly().with(|spec| spec.deletion.protected = Some(true)));
    let before = vmis(&world);
    world.delete_cluster();
    // A new pool does not wait, but its correction would.
    world.edit(|cluster| {
        let mut pool = cluster.spec.workers[0].clone();
        (pool.name, pool.replicas) = ("extra".to_owned(), 0);
        pool.node = from_value(json!({ "trustedCAs": ["corrupt"] })).unwrap();
        cluster.spec.workers.push(pool);
    });
    world.run_until(5, |_, _| false);
    world.edit(|cluster| cluster.spec.deletion.protected = Some(false));
    world.step(Step::Orphan);
    until(&mut world, |world| world.log().contains("created again"));
    world.edit(|cluster| cluster.spec.workers[1].node = from_value(json!({})).unwrap());
    assert_eq!(stopped(&mut world, &before), [""; 0]);
    assert!(world.awaits_window() && world.is_ready(), "{}", world.log());
    assert_eq!(world.status().revision.unwrap().waiting, [""; 0]);
}
