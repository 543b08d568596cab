//! Images that exist, but that CDI cannot read.

use guestcluster_placement::{SelectorKey, SelectorOperator, SelectorRequirement, VolumeAffinity};
use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::observed::{Observed, Volume};
use guestcluster_simulator::world::{Step, World};
use rstest::rstest;
use serde_json::{Value, json};

use super::repair::{SHARED, on_site, replace_worker_in_place};
use super::{guest, says, settle, site};
use crate::situations::spec::{assert_has, condition, merge};
use crate::situations::{until, world};

/// Puts every image on a host that no longer exists.
fn strand_images(observed: &mut Observed) {
    let host = SelectorRequirement {
        of: SelectorKey::Name,
        operator: SelectorOperator::In(vec!["gone".to_owned()]),
    };
    let volume = Volume {
        affinity: Some(VolumeAffinity {
            terms: vec![vec![host]],
        }),
        ..Volume::default()
    };
    let goldens = observed
        .disks
        .iter()
        .filter(|(_, disk)| disk.meta.machine.is_none());
    let names = goldens
        .map(|(name, _)| name)
        .chain(observed.node_images.baked.iter().map(|image| &image.name));
    observed.volumes = Some(names.map(|name| (name.clone(), volume.clone())).collect());
}

#[rstest]
#[case::baked("{}", Value::Null, "down or cordoned", false)]
#[case::copy_of_baked(SHARED, Value::Null, "down or cordoned", true)]
#[case::imported("{}", json!({ "registry": "example.com/node:1" }), "down or cordoned", false)]
#[case::deleted_pvc("{}", json!({ "pvc": { "name": "mine" } }), "mine is missing", false)]
fn no_machine_goes_while_its_image_is_unreadable(
    #[case] settings: &str,
    #[case] image: Value,
    #[case] cause: &str,
    #[case] is_copied_again: bool,
) {
    let mut world = world(guest());
    world.set_bake_settings(site(settings));
    world.edit(|cluster| merge(cluster, &json!({ "image": image })));
    settle(&mut world);
    replace_worker_in_place(&mut world);
    assert_eq!(world.dry_run().0.removals.unwrap().len(), 1);
    let (plan, status) = world.dry_run_with(&stranded(&world));
    assert_eq!(plan.removals.unwrap().len(), 0);
    assert_has(&condition(&status, "NodeImageAvailable"), cause);
    let deletes =
        |action| matches!(action, Action::Delete { object, .. } if object.kind == Kind::DataVolume);
    assert_eq!(plan.actions.into_iter().any(deletes), is_copied_again);
}

fn stranded(world: &World) -> Observed {
    let mut observed = world.observe();
    strand_images(&mut observed);
    observed
}

#[test]
fn a_restore_waits_before_it_stops_the_control_plane() {
    let mut world = on_site("{}");
    world.take_backup();
    world.request_restore(None);
    until(&mut world, |world| world.restore_phase().is_some());
    let (_, status) = world.dry_run_with(&stranded(&world));
    assert_has(&condition(&status, "Reconciling"), "down or cordoned");
}

#[test]
fn a_guest_does_not_flee_to_an_unusable_image() {
    let mut world = on_site(SHARED);
    world.set_bake_settings(site(r#"{"disk": {"size": "30Gi"}}"#));
    world.step(Step::Upgrade(4));
    until(&mut world, |world| says(world, "UpToDate", "30Gi"));
    let (_, status) = world.dry_run_with(&stranded(&world));
    assert_eq!(status.node_images, world.status().node_images);
}

#[test]
fn an_upgrade_that_has_begun_does_not_go_back() {
    let mut world = on_site("{}");
    world.step(Step::Upgrade(4));
    until(&mut world, |world| {
        world.running().contains(&"prod-cp-2".to_owned())
    });
    let mut observed = world.observe();
    observed
        .node_images
        .baked
        .retain(|image| image.version != "v1.36.4");
    assert_eq!(
        world.dry_run_with(&observed).1.node_images[0].version,
        "v1.36.4"
    );
}
