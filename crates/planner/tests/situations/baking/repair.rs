//! A guest keeps an image that works, and loses no machine while it has none.

use guestcluster_api::restore::RestorePhase;
use guestcluster_simulator::world::{Fault, Step, World};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use rstest::rstest;
use serde_json::json;

use super::{guest, says, settle, site};
use crate::situations::spec::{assert_has, condition, merge};
use crate::situations::{settled, until, world};

pub(super) const SHARED: &str = r#"{"namespace": "images"}"#;

pub(super) fn on_site(settings: &str) -> World {
    let mut world = world(guest());
    world.set_bake_settings(site(settings));
    settle(&mut world);
    world
}

fn wait(world: &mut World) {
    world.run_until(100, |_, _| false);
    assert_eq!(world.violations(), [""; 0]);
}

fn refresh(world: &mut World) {
    let now = Time(world.now());
    world.edit(|cluster| cluster.spec.rollout_after = Some(now));
}

fn upgrade(world: &mut World) {
    world.step(Step::Upgrade(4));
}

pub(super) fn replace_worker_in_place(world: &mut World) {
    let rollout = json!({ "maxSurge": 0, "maxUnavailable": 1 });
    let pool = json!({ "name": "general", "replicas": 1, "rollout": rollout, "machine": { "memory": "9Gi" } });
    world.edit(|cluster| merge(cluster, &json!({ "workers": [pool] })));
}

fn assert_repairs(world: &mut World) {
    world.break_node("prod-general-1");
    until(world, |world| world.has_node("prod-general-2"));
    wait(world);
    assert_eq!(world.running(), ["prod-cp-1", "prod-general-2"]);
    let worker = &world.status().workers[0].machines[0];
    assert_eq!(worker.version.as_deref(), Some("v1.36.3"));
}

#[rstest]
#[case::pvc(World::delete_image_claims)]
#[case::data_volume(World::delete_images)]
fn a_lost_image_is_reported_and_baked_again_first(#[case] lose: fn(&mut World)) {
    let mut world = settled(guest());
    let machines = world.running();
    world.set(Fault::MirrorDown, true);
    lose(&mut world);
    let at_once = world.dry_run().1;
    wait(&mut world);
    assert!(world.is_ready());
    replace_worker_in_place(&mut world);
    wait(&mut world);
    assert_eq!(world.running(), machines);
    assert_has(
        &condition(&at_once, "NodeImageAvailable"),
        "False ImagePending",
    );
    assert!(says(
        &world,
        "NodeImageAvailable",
        "https://mirror.example.com"
    ));
    world.set(Fault::MirrorDown, false);
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-1", "prod-general-2"]);
    assert_has(&condition(&world.status(), "NodeImageAvailable"), "True");
    assert_eq!(world.bakes().1, ["v1.36.3"]);
}

#[rstest]
fn an_image_may_be_lost_at_any_step(
    #[values(World::delete_image_claims, World::delete_images)] lose: fn(&mut World),
    #[values("{}", SHARED)] settings: &str,
    #[values(false, true)] is_upgrade: bool,
) {
    let mut world = world(guest());
    world.set_bake_settings(site(settings));
    if is_upgrade {
        settle(&mut world);
        upgrade(&mut world);
    }
    for _ in 0..30 {
        world.run_until(1, |_, _| false);
        let mut world = world.clone();
        lose(&mut world);
        settle(&mut world);
    }
}

#[rstest]
fn repairs_use_the_old_image_while_an_upgrade_waits(
    #[values("{}", SHARED)] settings: &str,
    #[values(Step::Advance(1), Step::Orphan, Step::LoseStatus)] step: Step,
) {
    let mut world = on_site(settings);
    world.set(Fault::MirrorDown, true);
    upgrade(&mut world);
    // It must not replace the machine twice.
    world.edit(|cluster| cluster.spec.control_plane.machine.network_multiqueue = true);
    world.step(step);
    wait(&mut world);
    assert_repairs(&mut world);
    assert!(says(&world, "UpToDate", "https://mirror.example.com"));
    assert_has(&condition(&world.status(), "Stalled"), "True ImagePending");
    world.set(Fault::MirrorDown, false);
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-2", "prod-general-3"]);
    assert_eq!(world.status().version.unwrap(), "v1.36.4");
}

#[test]
fn a_member_is_replaced_while_a_minor_upgrade_waits() {
    let mut cluster = guest();
    cluster.spec.control_plane.replicas = 3;
    let mut world = settled(cluster);
    world.set(Fault::MirrorDown, true);
    world.edit(|cluster| cluster.spec.version = "v1.37.0".to_owned());
    world.break_node("prod-cp-2");
    until(&mut world, |world| world.has_node("prod-cp-4"));
    wait(&mut world);
    let members = world.status().control_plane.machines;
    assert_eq!(
        members
            .into_iter()
            .filter_map(|m| m.version)
            .collect::<Vec<_>>(),
        ["v1.36.3"; 3]
    );
}

#[rstest]
#[case::too_large(r#"{"disk": {"size": "30Gi"}}"#, "30Gi")]
#[case::cannot_be_cloned(SHARED, "manifest unknown")]
fn a_guest_does_not_move_to_an_unusable_image(
    #[case] settings: &str,
    #[case] cause: &str,
    #[values(refresh, upgrade)] edit: fn(&mut World),
) {
    let mut world = settled(guest());
    world.set_bake_settings(site(settings));
    world.set(Fault::ImageBroken, true);
    edit(&mut world);
    until(&mut world, |world| says(world, "UpToDate", cause));
    assert_repairs(&mut world);
    world.set(Fault::ImageBroken, false);
    world.set_bake_settings(site(SHARED));
    settle(&mut world);
    assert_eq!(world.running(), ["prod-cp-2", "prod-general-3"]);
}

#[rstest]
fn a_restore_needs_no_mirror(
    #[values(refresh, upgrade)] edit: fn(&mut World),
    #[values(false, true)] is_recreated: bool,
) {
    let mut world = settled(guest());
    world.set(Fault::MirrorDown, true);
    edit(&mut world);
    wait(&mut world);
    world.take_backup();
    if is_recreated {
        let mut new = world.rebuilt_from_backup().unwrap();
        new.keep_images_of(&world);
        new.set(Fault::MirrorDown, true);
        world = new;
    }
    world.request_restore(None);
    world.edit(|cluster| cluster.spec.restore.as_mut().unwrap().last_ordinal = 1);
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Completed)
    });
    world.set(Fault::MirrorDown, false);
    settle(&mut world);
}

fn revert_refresh(world: &mut World) {
    refresh(world);
    until(world, |world| world.observe().node_images.baked.len() == 2);
    world.edit(|cluster| cluster.spec.rollout_after = None);
    settle(world);
}

fn fail_refresh(world: &mut World) {
    world.set(Fault::MirrorDown, true);
    refresh(world);
    wait(world);
}

fn finish_upgrade(world: &mut World) {
    world.limit_claims(9);
    upgrade(world);
    settle(world);
    world.limit_claims(0);
    wait(world);
    assert_eq!(world.bakes().1, ["v1.36.3", "v1.36.4"]);
}

#[rstest]
fn an_image_gives_its_quota_to_a_machine(
    #[values(revert_refresh, fail_refresh, finish_upgrade)] fill: fn(&mut World),
) {
    let mut world = settled(guest());
    world.limit_claims(1);
    fill(&mut world);
    world.step(Step::AddWorker);
    until(&mut world, |world| world.status().workers[0].ready == 2);
    assert_has(&condition(&world.status(), "NodeImageAvailable"), "True");
}

#[test]
fn an_unused_image_stays_within_a_large_quota() {
    let mut world = settled(guest());
    world.limit_claims(9);
    revert_refresh(&mut world);
    wait(&mut world);
    assert_eq!(world.bakes().1.len(), 2);
}

#[rstest]
fn a_pool_with_its_own_image_is_repaired_from_the_old_one(#[values("old", "new")] tag: &str) {
    let pool = |tag| json!({ "workers": [{ "name": "general", "replicas": 1, "image": { "registry": format!("example.com/gpu:{tag}") } }] });
    let mut world = world(guest());
    world.edit(|cluster| merge(cluster, &pool("old")));
    settle(&mut world);
    world.set(Fault::MirrorDown, true);
    upgrade(&mut world);
    world.edit(|cluster| merge(cluster, &pool(tag)));
    world.break_node("prod-general-1");
    world.run_until(300, |_, _| false);
    assert_eq!(world.running(), ["prod-cp-1", "prod-general-2"]);
    assert_has(&condition(&world.status(), "NodeImageAvailable"), "True");
}

#[test]
fn an_image_stays_if_its_quota_would_not_help() {
    let mut world = settled(guest());
    revert_refresh(&mut world);
    let full = json!({ "other.storageclass.storage.k8s.io/requests.storage": "0" });
    let quota =
        serde_json::from_value(json!({ "spec": { "hard": full }, "status": { "used": full } }));
    world
        .infra_mut()
        .quotas
        .insert("other".to_owned(), quota.unwrap());
    let disk = json!({ "size": "8Gi", "storageClassName": "other" });
    world.edit(|cluster| {
        merge(
            cluster,
            &json!({ "controlPlane": { "machine": { "etcdDisk": disk } } }),
        );
    });
    wait(&mut world);
    assert_eq!(world.bakes().1.len(), 2);
}

#[test]
fn a_guest_stays_on_its_copy_of_a_deleted_image() {
    let mut world = on_site(SHARED);
    let before = world.status().node_images;
    world.delete_images();
    assert_repairs(&mut world);
    assert_eq!(world.status().node_images, before);
}
