//! Guests of one namespace that wait for the same version.

use std::collections::BTreeSet;

use guestcluster_api::labels;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::fleet::baking::{Builder, Write, plan};
use guestcluster_planner::model::baking::NodeImage;
use guestcluster_planner::model::desired::Settings;
use guestcluster_planner::model::observed::{Disk, Infra};
use k8s_openapi::jiff::Timestamp;
use rstest::rstest;

use super::{guest, says};
use crate::situations::{until, world};

/// Two guests, each with a StorageClass of its own.
fn guests() -> [GuestCluster; 2] {
    let mut world = world(guest());
    until(&mut world, |world| says(world, "Accepted", ""));
    ["a", "b"].map(|class| {
        let mut guest = world.cluster().unwrap().clone();
        guest
            .spec
            .control_plane
            .machine
            .root_disk
            .storage_class_name = Some(class.to_owned());
        guest
    })
}

/// Returns the image that is requested at this time.
fn started(
    guests: &[GuestCluster; 2],
    begun: Option<&NodeImage>,
    second: i64,
) -> Option<NodeImage> {
    let images = Vec::from_iter(begun.map(|image| (image.clone(), Some(Builder::default()))));
    let now = Timestamp::from_second(second).unwrap();
    let mut plan = plan(
        &Settings::default(),
        &Infra::default(),
        &guests.clone().map(Into::into).each_ref(),
        &images,
        now,
    );
    assert_eq!(plan.unused.len(), 0);
    let ((namespace, _), mut bake) = plan.bakes.pop_first().unwrap();
    assert!(!bake.progress.needs_intervention, "{:?}", bake.progress);
    let Write::Create(object) = bake.writes.pop()? else {
        return None;
    };
    let mut disk = Disk::default();
    disk.meta.created = Some(now);
    let record = object.body["metadata"]["annotations"][labels::BAKE].as_str()?;
    NodeImage::parse(&namespace, &object.name, disk, record)
}

#[rstest]
#[case::young("Pending", false, 60, false)]
#[case::slow("ImportInProgress", false, 600, false)]
#[case::refused_by_cdi("", true, 1, true)]
#[case::never_provisioned("Pending", false, 600, true)]
#[case::builder_refused("Succeeded", false, 600, true)]
fn a_guest_bakes_its_own_if_its_neighbour_cannot(
    #[case] phase: &str,
    #[case] is_failing: bool,
    #[case] age: i64,
    #[case] expected: bool,
) {
    let guests = &guests();
    let mut first = started(guests, None, 0).unwrap();
    (first.disk.phase, first.disk.is_failing) = (Some(phase.to_owned()), is_failing);
    let second = started(guests, Some(&first), age);
    let differs = second.map(|image| image.status().storage != first.status().storage);
    assert_eq!(differs, expected.then_some(true));
}

#[test]
fn a_refused_data_volume_does_not_keep_its_turn() {
    let guests = &guests();
    let storage = |second| {
        started(guests, None, second)
            .unwrap()
            .status()
            .storage
            .clone()
    };
    assert_eq!((0..60).map(storage).collect::<BTreeSet<_>>().len(), 2);
}
