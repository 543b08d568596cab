//! An operator upgrade that changes the default images of the built-in components.

#![cfg(test)]

use std::collections::BTreeSet;

use guestcluster_api::spec::{GuestCluster, RotationStep};
use guestcluster_planner::features::addons;
use guestcluster_planner::manifests;
use guestcluster_planner::manifests::csi::controller;
use guestcluster_planner::model::action::Kind;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_simulator::world::{Step, World};
use serde_json::{from_value, json};

use super::{MAX_TICKS, prod, settled, world};

/// The first default of each component.
const RELEASED: [(&str, &str); 10] = [
    (
        "metrics-server",
        "registry.k8s.io/metrics-server/metrics-server:v0.8.1",
    ),
    ("flannel", "ghcr.io/flannel-io/flannel:v0.27.4"),
    (
        "network-policies",
        "registry.k8s.io/networking/kube-network-policies:v0.8.0",
    ),
    ("csi-driver", "quay.io/kubevirt/kubevirt-csi-driver:latest"),
    (
        "csi-provisioner",
        "registry.k8s.io/sig-storage/csi-provisioner:v6.1.1",
    ),
    (
        "csi-attacher",
        "registry.k8s.io/sig-storage/csi-attacher:v4.11.0",
    ),
    (
        "csi-resizer",
        "registry.k8s.io/sig-storage/csi-resizer:v2.1.0",
    ),
    (
        "csi-registrar",
        "registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.16.0",
    ),
    (
        "csi-snapshotter",
        "registry.k8s.io/sig-storage/csi-snapshotter:v8.6.0",
    ),
    (
        "snapshot-controller",
        "registry.k8s.io/sig-storage/snapshot-controller:v8.6.0",
    ),
];

fn guest() -> GuestCluster {
    let mut guest = prod().control_plane(1).build();
    guest.spec.security.network_policies = Some(true);
    let classes = json!([{ "name": "a", "allowVolumeExpansion": true }]);
    guest.spec.volumes =
        from_value(json!({ "enabled": true, "snapshots": true, "storageClasses": classes }))
            .unwrap();
    guest
}

fn settle(world: &mut World) {
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
}

/// Returns the new release's images.
fn upgrade_operator(world: &mut World, tag: &str) -> BTreeSet<String> {
    world.default_images.changed = RELEASED
        .map(|(name, _)| (name.to_owned(), format!("{name}:{tag}")))
        .into();
    world.default_images.changed.values().cloned().collect()
}

fn images_with(world: &World, mut settings: Settings) -> BTreeSet<String> {
    settings.default_images = world.default_images.clone();
    let desired = Desired::parse(world.cluster().unwrap(), &settings).unwrap();
    let mut observed = world.observe();
    observed.csi.snapshots.get_or_insert_default();
    let mut objects = manifests::flannel(&desired, ("host", 6443));
    objects.push(
        controller::object(&desired, &observed, Kind::Deployment)
            .unwrap()
            .body,
    );
    objects.extend(
        addons::built_in(&desired, &observed)
            .into_iter()
            .flat_map(|addon| addon.objects),
    );
    let containers = objects
        .iter()
        .filter_map(|object| object["spec"]["template"]["spec"]["containers"].as_array());
    containers
        .flatten()
        .map(|container| container["image"].as_str().unwrap().to_owned())
        .collect()
}

fn images(world: &World) -> BTreeSet<String> {
    images_with(world, Settings::default())
}

#[test]
fn only_a_rollout_brings_new_defaults() {
    let mut world = settled(guest());
    let released = RELEASED.map(|(_, image)| image.to_owned()).into();
    let new = upgrade_operator(&mut world, "2");
    assert!(world.is_idle());
    for step in [
        Step::AddWorker,
        Step::DeleteVm(usize::MAX),
        Step::LoseStatus,
    ] {
        world.step(step);
        settle(&mut world);
        assert_eq!(images(&world), released, "{step:?}");
    }
    for step in [Step::Pause(true), Step::Upgrade(4)] {
        world.step(step);
    }
    world.run_until(5, |_, _| false);
    assert_eq!(images(&world), released);
    world.step(Step::Pause(false));
    settle(&mut world);
    assert_eq!(images(&world), new);
}

#[test]
fn a_new_guest_gets_the_defaults_and_keeps_them_under_any_operator() {
    let mut world = world(guest());
    let own = upgrade_operator(&mut world, "2");
    settle(&mut world);
    world.default_images.changed.clear();
    assert!(world.is_idle());
    upgrade_operator(&mut world, "3");
    world.step(Step::LoseStatus);
    settle(&mut world);
    assert_eq!(images(&world), own);
}

#[test]
fn an_image_that_someone_sets_applies_at_once() {
    let (mut world, mut settings) = (world(guest()), Settings::default());
    let defaults = upgrade_operator(&mut world, "2");
    settle(&mut world);
    world.edit(|guest| {
        guest.spec.addons.flannel_image = Some("mirror/flannel".to_owned());
        guest.spec.addons.metrics_server_image = Some("mirror/metrics".to_owned());
        guest.spec.addons.network_policies_image = Some("mirror/policies".to_owned());
    });
    let resizer = settings.csi.resizer_image.clone();
    settings.csi.driver_image = "mirror/driver".to_owned();
    settings.csi.explicit_images.insert(resizer.clone());
    assert_eq!(
        Vec::from_iter(&images_with(&world, settings) - &defaults),
        [
            "mirror/driver",
            "mirror/flannel",
            "mirror/metrics",
            "mirror/policies",
            &resizer
        ]
    );
}

#[test]
fn a_frozen_guest_keeps_its_defaults_through_an_urgent_rollout() {
    let mut world = settled(guest());
    let (before, machines) = (images(&world), world.running());
    upgrade_operator(&mut world, "2");
    let until = from_value(json!("2099-01-01T00:00:00Z")).unwrap();
    world.edit(|guest| guest.spec.maintenance.frozen_until = until);
    world.step(Step::Upgrade(4));
    world.step(Step::Rotate(Some(RotationStep::Drop)));
    super::until(&mut world, |world| !world.running().contains(&machines[0]));
    assert_eq!(images(&world), before);
}
