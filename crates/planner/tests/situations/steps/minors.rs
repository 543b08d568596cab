//! Several minors in one edit, and paused pools.

use guestcluster_api::spec::{GuestClusterSpec, Image};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::{RestoreKind, Step, World};
use rstest::rstest;
use serde_json::json;

use super::{
    assert_waits, created, finish, guest, names, ordinals, planned, running, stages,
    survives_faults,
};
use crate::situations::classes::Site;
use crate::situations::spec::{assert_has, condition};

fn baked(members: i32, version: &str) -> World {
    guest(members, |spec| {
        (spec.version, spec.image) = (version.to_owned(), Image::default());
    })
}

fn upgrade(world: &mut World, version: &str) {
    world.edit(|guest| version.clone_into(&mut guest.spec.version));
}

#[rstest]
#[case::three("v1.34.1", &["v1.35.12", "v1.36.8", "v1.37.0"], 1)]
#[case::four_replace_the_workers_twice("v1.33.7", &["v1.34.13", "v1.35.12", "v1.36.8", "v1.37.0"], 2)]
#[case::etcd_needs_a_patch_first("v1.33.2", &["v1.33.13", "v1.34.13", "v1.35.0"], 1)]
fn the_control_plane_takes_each_minor(
    #[case] from: &str,
    #[case] route: &[&str],
    #[case] worker_rollouts: usize,
) {
    let (mut world, goal) = (baked(3, from), route[route.len() - 1]);
    let preview = planned(&world, |spec| goal.clone_into(&mut spec.version));
    assert_eq!(
        created(&preview),
        (3 * route.len(), 2 * worker_rollouts),
        "{:?}",
        preview.blockers
    );
    assert_has(&preview.notes.join("\n"), &route.join(", then "));

    upgrade(&mut world, goal);
    let stages = stages(&mut world);
    assert_eq!(names(&stages), route);
    let expected = (3 + 3 * route.len(), 2 + 2 * worker_rollouts);
    assert_eq!(
        ordinals(&world),
        (
            expected.0.try_into().unwrap(),
            expected.1.try_into().unwrap()
        ),
        "{}",
        world.log()
    );
    let first = stages[0].1.status();
    assert_eq!(first.revision.as_ref().unwrap().steps, route[1..]);
    assert_has(
        &condition(&first, "UpToDate"),
        &format!("Running {}; next: {}", route[0], route[1]),
    );
    assert_eq!(world.status().revision.unwrap().steps, [""; 0]);
}

#[test]
fn each_step_survives_a_fault_a_restore_and_a_revert() {
    let mut world = baked(3, "v1.34.1");
    upgrade(&mut world, "v1.37.0");
    for (version, world) in stages(&mut world) {
        survives_faults(&world);

        let mut reverted = world.clone();
        upgrade(&mut reverted, "v1.34.1");
        assert_waits(&mut reverted, "Stalled", "downgrades are not supported");
        upgrade(&mut reverted, &version);
        finish(&mut reverted);
        assert_eq!(reverted.status().version, Some(version));

        let mut restored = world;
        restored.step(Step::Backup);
        restored.step(Step::Restore(RestoreKind::Plain));
        finish(&mut restored);
        assert_eq!(
            (restored.completed_restores(), &*running(&restored)),
            (1, "v1.37.0")
        );
    }
}

#[test]
fn each_step_has_a_backup_and_waits_for_the_window() {
    let mut world = baked(1, "v1.35.1");
    upgrade(&mut world, "v1.37.0");
    super::super::until(&mut world, |world| {
        world.status().version.is_some_and(|own| own == "v1.36.8")
    });
    world.step(Step::CloseWindow(true));
    assert_waits(&mut world, "UpToDate", "AwaitingWindow");
    assert_eq!(running(&world), "v1.36.8");
    world.step(Step::CloseWindow(false));
    super::super::until(&mut world, |world| {
        condition(&world.status(), "UpToDate").contains("from v1.36.8 is waiting for a backup")
    });
    finish(&mut world);
}

#[test]
fn a_later_edit_cures_a_step() {
    let mut world = baked(1, "v1.35.1");
    world.step(Step::BreakBootstrap(true));
    upgrade(&mut world, "v1.37.0");
    world.run_until(200, |_, _| false);
    assert_eq!(
        (&*running(&world), world.status().version.as_deref()),
        ("v1.36.8", Some("v1.35.1"))
    );
    world.step(Step::BreakBootstrap(false));
    finish(&mut world);
    assert_eq!(ordinals(&world).1, 4);
}

#[rstest]
#[case::own_image(|_: &mut GuestClusterSpec| {})]
#[case::own_image_of_a_pool(|spec: &mut GuestClusterSpec| spec.workers[0].image = Some(std::mem::take(&mut spec.image)))]
fn a_gap_is_refused_at_once(#[case] edit: fn(&mut GuestClusterSpec)) {
    let mut world = guest(1, |spec| {
        "v1.35.1".clone_into(&mut spec.version);
        edit(spec);
    });
    let preview = planned(&world, |spec| "v1.37.0".clone_into(&mut spec.version));
    assert_has(&preview.blockers.concat(), "no image of v1.36 is known");
    upgrade(&mut world, "v1.37.0");
    assert_waits(&mut world, "Stalled", "no image of v1.36 is known");
    assert_eq!(ordinals(&world), (1, 2));
}

#[test]
fn a_class_provides_the_versions_between() {
    let offer = |version: &str| {
        let image = |name: &str| json!({ "registry": format!("example.com/{name}:{version}") });
        json!({ "version": version, "image": image("node"), "sizeImages": [{ "size": "small", "image": image("gpu") }] })
    };
    let class = |versions: &[&str]| {
        let versions: Vec<_> = versions.iter().copied().map(offer).collect();
        Site::new(&json!({ "defaultVersion": "v1.35.1", "versions": versions }))
    };
    for (versions, expected) in [
        (
            &["v1.35.1", "v1.36.1", "v1.36.2", "v1.37.0"][..],
            "example.com/gpu:v1.36.2",
        ),
        (&["v1.35.1", "v1.37.0"], "or have the class offer it"),
    ] {
        let site = class(versions);
        let mut guest = crate::situations::settled(site.create("g"))
            .cluster()
            .unwrap()
            .clone();
        "v1.37.0".clone_into(&mut guest.spec.version);
        guest.metadata.generation = Some(9);
        let rejection = site.admit(&mut guest);
        let next = ResolvedGuest::new(guest)
            .candidate()
            .map(|next| json!(next.workers[0].image));
        let found = format!("{rejection} {next:?}");
        assert_has(&found, expected);
    }
}

#[test]
fn a_paused_pool_keeps_its_machines_until_the_skew_holds_the_upgrade() {
    let mut world = baked(1, "v1.33.7");
    world.edit(|guest| guest.spec.workers[0].rollout.paused = true);
    upgrade(&mut world, "v1.36.0");
    super::super::until(&mut world, |world| {
        condition(&world.status(), "UpToDate").contains("pool general is paused")
    });
    assert_waits(&mut world, "UpToDate", "AwaitingWindow");
    assert_eq!(
        (world.status().version.as_deref(), ordinals(&world).1),
        (Some("v1.36.0"), 2)
    );

    upgrade(&mut world, "v1.37.0");
    assert_waits(
        &mut world,
        "Stalled",
        "prod-general-1, because v1.33.7 is too old for v1.37.0. The rollout of its pool is paused",
    );
    assert_eq!(running(&world), "v1.36.0");
    world.edit(|guest| guest.spec.workers[0].rollout.paused = false);
    finish(&mut world);
    assert_eq!(world.status().version.as_deref(), Some("v1.37.0"));
}

#[test]
fn an_edit_is_tried_on_one_pool_and_a_paused_one_is_still_repaired() {
    let mut world = guest(1, |spec| {
        let mut second = spec.workers[0].clone();
        (second.name, second.replicas) = ("canary".to_owned(), 1);
        spec.workers.push(second);
    });
    world.edit(|guest| {
        guest.spec.workers[0].rollout.paused = true;
        guest
            .spec
            .workers
            .iter_mut()
            .for_each(|pool| pool.machine.cpu = 1);
    });
    settle(&mut world);
    assert_eq!(
        world.running(),
        [
            "prod-canary-2",
            "prod-cp-1",
            "prod-general-1",
            "prod-general-2"
        ]
    );
    world.hang("prod-general-1");
    super::super::until(&mut world, |world| world.has_node("prod-general-3"));
    settle(&mut world);
    assert_eq!(world.running()[2..], ["prod-general-2", "prod-general-3"]);
}
