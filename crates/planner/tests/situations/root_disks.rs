//! Root disks are clones that must grow beyond their image.

use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::Probe;
use guestcluster_simulator::world::World;
use rstest::rstest;
use serde_json::{Value, json};

use super::spec::{assert_has, condition, guest, objects};
use super::{prod, settled, until, until_planned, world};

#[rstest]
#[case(None, "Filesystem", "True FeatureGateMissing")]
#[case(None, "Block", "True Settled")]
#[case(Some("Filesystem"), "Block", "add ExpandDisks")]
#[case(Some("Block"), "Filesystem", "True Settled")]
fn baked_image_on_a_filesystem_needs_the_gate(
    #[case] mode: Option<&str>,
    #[case] profile: &str,
    #[case] expected: &str,
) {
    let machine = json!({ "rootDisk": { "size": "20Gi", "volumeMode": mode } });
    let mut world = world(guest(
        &json!({ "image": null, "controlPlane": { "machine": machine } }),
    ));
    let infra = world.infra_mut();
    infra.lacks_disk_expansion = true;
    infra.storage_profiles = [("standard".into(), [profile.into()].into())].into();
    until(&mut world, World::is_ready);
    assert_has(&condition(&world.status(), "Accepted"), expected);
}

#[rstest]
#[case(
    "7800Mi",
    true,
    "True RootDiskNotExpanded: Node prod-general-1 has 7800Mi"
)]
#[case::other_partitions("18Gi", true, "True Settled")]
#[case::earlier_spec("7800Mi", false, "True Settled")]
fn small_node_is_a_warning(#[case] size: &str, #[case] is_current: bool, #[case] expected: &str) {
    let world = settled(prod().build());
    let (mut observed, name) = (world.observe(), "prod-general-1");
    if let Probe::Known(guest) = &mut observed.guest {
        guest.nodes.get_mut(name).unwrap().ephemeral_storage = size.parse().ok();
    }
    if !is_current {
        observed.vms.get_mut(name).unwrap().template_hash = Some("earlier".to_owned());
    }
    let (plan, status) = world.dry_run_with(&observed);
    assert_has(&condition(&status, "Accepted"), expected);
    assert!(!is_current || plan.actions.is_empty());
}

#[rstest]
#[case("driver.longhorn.io", Some("copy"))]
#[case("rbd.csi.ceph.com", None)]
fn longhorn_clones_are_copied(#[case] provisioner: &str, #[case] strategy: Option<&str>) {
    let is_clone = |object: &Value| object["spec"]["source"]["pvc"].is_object();
    let mut world = world(guest(&json!({})));
    world.infra_mut().provisioners = [("standard".into(), provisioner.into())].into();
    until_planned(
        &mut world,
        |action| matches!(action, Action::Create(disk) if is_clone(&disk.body)),
    );
    let clone = objects(world.dry_run_with(&world.observe()).0)
        .find(is_clone)
        .unwrap();
    assert_eq!(
        clone["metadata"]["annotations"]["cdi.kubevirt.io/cloneType"].as_str(),
        strategy
    );
}
