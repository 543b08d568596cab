//! Guests without `spec.image`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod neighbours;
mod refresh;
mod repair;
mod unreadable;

use guestcluster_api::spec::{GuestCluster, GuestClusterSpec, Image};
use guestcluster_planner::model::baking::BakeSettings;
use guestcluster_planner::model::desired::Settings;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{Fault, Step, World};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use rstest::rstest;
use serde_json::{from_value, json};

use super::{MAX_TICKS, settled, until, world};

fn guest() -> GuestCluster {
    let cluster = cluster("prod").control_plane(1).workers("general", 1);
    cluster.with(|spec| spec.image = Image::default()).build()
}

fn site(json: &str) -> Settings {
    Settings {
        node_images: std::sync::Arc::new(json.parse().unwrap()),
        ..Settings::default()
    }
}

fn settle(world: &mut World) {
    assert!(
        world.run_until_settled(MAX_TICKS),
        "{}\n{:?}",
        world.log(),
        world.status()
    );
    world.run_until(5, |_, _| false);
    assert_eq!(world.violations(), [""; 0]);
}

/// Returns the versions of the images that outlast a day.
fn kept(world: &mut World) -> Vec<&str> {
    world.advance(1);
    world.skip(k8s_openapi::jiff::SignedDuration::from_hours(24));
    world.advance(1);
    world.bakes().1
}

fn says(world: &World, type_: &str, text: &str) -> bool {
    world
        .status()
        .conditions
        .iter()
        .any(|c| c.type_ == type_ && c.message.contains(text))
}

fn goldens(world: &World) -> usize {
    world
        .observe()
        .disks
        .values()
        .filter(|disk| disk.meta.machine.is_none())
        .count()
}

#[rstest]
#[case::own_namespace("{}", 0)]
#[case::shared(r#"{"namespace": "images"}"#, 1)]
#[case::other_storage(r#"{"disk": {"size": "8Gi", "storageClassName": "slow"}}"#, 1)]
fn bakes_once_and_leaves_nothing(#[case] settings: &str, #[case] copies: usize) {
    let mut world = world(guest());
    world.set_bake_settings(site(settings));
    until(&mut world, |world| {
        says(world, "Ready", "starting the builder")
    });
    settle(&mut world);
    assert_eq!((world.bakes().0, goldens(&world)), (1, copies));
    assert_eq!(world.status().node_images[0].contents["os"], "Debian");
    assert!(world.is_idle());
    world.delete_cluster();
    until(&mut world, |world| world.cluster().is_none());
    world.advance(1);
    assert_eq!(world.bakes().1, ["v1.36.3"], "a restore may need it");
    assert!(world.object_names().is_empty() && kept(&mut world).is_empty());
}

#[rstest]
fn repairs_need_no_bake(#[values(Step::Advance(1), Step::Orphan, Step::LoseStatus)] step: Step) {
    let mut world = settled(guest());
    let images = world.status().node_images;
    world.set(Fault::MirrorDown, true);
    world.set_bake_settings(site(
        r#"{"namespace": "images", "versions": {"runc": "v9.0.0"}}"#,
    ));
    world.step(step);
    world.run_until(20, |_, _| false);
    world.break_node("prod-general-1");
    until(&mut world, |world| world.has_node("prod-general-2"));
    assert_eq!((world.bakes().0, world.status().node_images), (1, images));
}

#[test]
fn failed_bake_touches_no_machine() {
    let mut cluster = guest();
    cluster.spec.control_plane.replicas = 3;
    let mut world = world(cluster);
    // Without a spare host, a rollout deletes first.
    world.infra_mut().hosts.truncate(3);
    settle(&mut world);
    let machines = world.running();
    world.set(Fault::MirrorDown, true);
    world.step(Step::Upgrade(4));
    world.run_until(300, |_, _| false);
    assert!(
        says(&world, "UpToDate", "https://mirror.example.com"),
        "{:?}",
        world.status()
    );
    // In ten minutes: at once, and after 1, 2 and 4 more.
    assert_eq!(
        (world.running(), world.bakes().0),
        (machines.clone(), 1 + 4)
    );
    world.edit(|cluster| cluster.spec.version = guest().spec.version);
    settle(&mut world);
    assert_eq!(
        (world.running(), world.bakes().1),
        (machines, vec!["v1.36.3"])
    );
}

#[test]
fn keeps_the_image_from_before_the_last_upgrade() {
    let mut world = settled(guest());
    for patch in [4, 5] {
        world.step(Step::Upgrade(patch));
        settle(&mut world);
    }
    world.step(Step::Orphan);
    world.run_until(20, |_, _| false);
    assert_eq!(kept(&mut world), ["v1.36.4", "v1.36.5"]);
}

#[test]
fn rollout_after_waits_for_a_fresh_image_and_repairs_do_not() {
    let mut world = settled(guest());
    let now = Time(world.now());
    world.set(Fault::MirrorDown, true);
    world.edit(|cluster| cluster.spec.rollout_after = Some(now));
    world.break_node("prod-general-1");
    until(&mut world, |world| {
        world.is_ready() && world.running() == ["prod-cp-1", "prod-general-2"]
    });
    assert!(says(&world, "UpToDate", "https://mirror.example.com"));
    world.set(Fault::MirrorDown, false);
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-2", "prod-general-3"]);
    assert_eq!(kept(&mut world), ["v1.36.3"]);
}

#[test]
fn interrupted_bake_starts_from_a_new_disk() {
    let mut world = world(guest());
    until(&mut world, |world| {
        says(world, "Ready", "starting the builder")
    });
    world.advance(1);
    world.delete_builders();
    until(&mut world, |world| {
        says(world, "Ready", "stopped before it had finished")
    });
    settle(&mut world);
    assert_eq!(world.bakes(), (2, vec!["v1.36.3"]));
}

#[rstest]
#[case(|spec: &mut GuestClusterSpec| spec.control_plane.machine.root_disk.size = "5Gi".into(), "Ready", "to 8Gi or more")]
#[case(|spec: &mut GuestClusterSpec| spec.version = "v1.38.0".into(), "Accepted", "newer than this operator")]
fn explains(#[case] edit: fn(&mut GuestClusterSpec), #[case] type_: &str, #[case] text: &str) {
    let mut world = world(guest());
    world.edit(|cluster| edit(&mut cluster.spec));
    assert!(world.run_until(50, |world, _| says(world, type_, text)));
}

#[test]
fn minor_version_follows_the_newest_patch_of_its_class() {
    let versions =
        ["v1.36.9", "v1.36.10", "v1.36.1", "v1.37.0"].map(|version| json!({ "version": version }));
    let class =
        from_value(json!({ "revision": "1", "defaultVersion": "v1.37.0", "versions": versions }))
            .unwrap();
    let resolve = |version: &str| {
        let spec = from_value(json!({ "classRef": { "name": "a" }, "version": version })).unwrap();
        let merged = guestcluster_planner::fleet::class::merge(&spec, &class)
            .ok()?
            .spec;
        merged.image.is_baked().then_some(merged.version)
    };
    assert_eq!(resolve("v1.36").unwrap(), "v1.36.10");
    assert_eq!(resolve("v1.36.1").unwrap(), "v1.36.1");
    assert_eq!(resolve("v1.35"), None);
}

#[test]
fn reverting_rollout_after_returns_to_a_usable_image() {
    let mut world = settled(guest());
    let (now, before) = (
        Time(world.now()),
        (world.running(), world.status().node_images),
    );
    world.set_bake_settings(site(r#"{"disk": {"size": "30Gi"}}"#));
    world.edit(|cluster| cluster.spec.rollout_after = Some(now));
    until(&mut world, |world| says(world, "UpToDate", "30Gi"));
    world.edit(|cluster| cluster.spec.rollout_after = None);
    settle(&mut world);
    assert_eq!((world.running(), world.status().node_images), before);
}

#[test]
fn a_disk_without_a_size_has_the_default_of_images() {
    let settings = site(r#"{"disk": {"storageClassName": "fast"}}"#).node_images;
    assert_eq!(json!(*settings)["disk"]["size"], "8Gi");
}

#[test]
fn refuses_a_base_url_with_credentials() {
    for url in [
        "https://user:hunter2@example.com/a",
        "https://example.com/a?key=hunter2",
    ] {
        let settings = json!({ "base": { "http": { "url": url, "checksum": "sha256:ab" } } });
        let error = settings.to_string().parse::<BakeSettings>().unwrap_err();
        assert!(
            error.contains("base.pullSecret") && !error.contains("hunter2"),
            "{error}"
        );
    }
}
