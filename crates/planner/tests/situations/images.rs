//! Golden images: StorageProfiles, CDI releases and shared sources.

use guestcluster_placement::{SelectorKey, SelectorOperator, SelectorRequirement, VolumeAffinity};
use guestcluster_planner::manifests;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::Volume;
use serde_json::json;

use super::spec::{assert_has, condition, guest, objects, run};
use super::{settled, until, world};

#[test]
fn read_write_once_is_the_fallback_where_the_profile_has_no_access_mode() {
    for (profile, volume_mode, expected) in [
        (None, None, json!(["ReadWriteOnce"])),
        (Some("Block"), Some("Filesystem"), json!(["ReadWriteOnce"])),
        (Some("Block"), None, json!(null)),
    ] {
        let machine = json!({ "rootDisk": { "volumeMode": volume_mode } });
        let mut world = world(guest(&json!({ "controlPlane": { "machine": machine } })));
        let profile = profile.into_iter().map(str::to_owned).collect();
        world
            .infra_mut()
            .storage_profiles
            .insert("standard".to_owned(), profile);
        let disks = run(&mut world, "DataVolume");
        let modes: Vec<_> = disks
            .iter()
            .map(|disk| &disk["spec"]["storage"]["accessModes"])
            .collect();
        assert_eq!(modes, [&json!(["ReadWriteOnce"]), &expected], "image, root");
    }
}

#[test]
fn an_http_image_is_imported_only_by_a_cdi_that_verifies_it() {
    let http = json!({ "url": "https://example.com/node.qcow2", "checksum": "sha256:ab" });
    let mut world = world(guest(
        &json!({ "image": { "registry": null, "http": http } }),
    ));
    world.infra_mut().cdi = Some("v1.64.0".to_owned());
    assert_eq!(run(&mut world, "DataVolume").len(), 0);
    assert_has(&condition(&world.status(), "Ready"), "False CdiUnsupported");
    world.infra_mut().cdi = Some("v1.65.0".to_owned());
    assert_eq!(
        run(&mut world, "DataVolume")[0]["spec"]["source"]["http"],
        http
    );
    // A guest whose image is already imported is not held up.
    world.infra_mut().cdi = Some("v1.64.0".to_owned());
    world.edit(|guest| guest.spec.control_plane.replicas = 3);
    until(&mut world, |world| world.running().len() == 3);
}

#[test]
fn a_source_that_may_reach_other_namespaces_needs_the_label() {
    for (kind, namespace, pointer) in [
        ("pvc", "images", "/spec/source/pvc/namespace"),
        ("dataSource", "images", "/spec/sourceRef/namespace"),
        ("dataSource", "tenant-a", "/spec/sourceRef/namespace"),
    ] {
        let image = json!({ "registry": null, kind: { "name": "node", "namespace": namespace } });
        let mut world = world(guest(&json!({ "image": image })));
        assert_eq!(run(&mut world, "DataVolume").len(), 0);
        assert_has(
            &condition(&world.status(), "Accepted"),
            "False ImageNotShared",
        );
        world.infra_mut().image_namespace_shared = true;
        assert_eq!(
            run(&mut world, "DataVolume")[0].pointer(pointer).unwrap(),
            namespace
        );
        assert!(world.is_ready());
    }
}

#[test]
fn a_guest_of_the_first_release_keeps_its_golden_image() {
    let name = |patch| {
        let desired = Desired::parse(&guest(patch), &Settings::default()).unwrap();
        manifests::golden_name_for(&desired, &desired.pools[0])
    };
    let (plain, shared) = (
        json!({}),
        json!({ "controlPlane": { "machine": { "rootDisk": { "accessMode": "ReadWriteMany" } } } }),
    );
    let mut world = settled(guest(&shared));
    world.edit(|guest| guest.spec.control_plane.replicas = 3);
    world.reconcile(guestcluster_simulator::world::ReconcileFault::None);
    let mut observed = world.observe();
    let image = observed.disks.remove(&name(&shared)).unwrap();
    observed.disks.insert(name(&plain), image);
    let disks =
        objects(world.dry_run_with(&observed).0).filter(|object| object["kind"] == "DataVolume");
    let sources: Vec<_> = disks
        .map(|disk| disk["spec"]["source"]["pvc"]["name"].clone())
        .collect();
    assert_eq!(sources, [name(&plain), name(&plain)]);
}

#[test]
fn a_host_local_image_is_copied() {
    let is_clone = |object: &serde_json::Value| object["spec"]["source"]["pvc"].is_object();
    let mut world = world(guest(&json!({})));
    super::until_planned(
        &mut world,
        |action| matches!(action, Action::Create(disk) if is_clone(&disk.body)),
    );
    for (key, hosts, is_copied) in [
        (None, 1, true),
        (None, 2, false),
        (Some("topology.topolvm.io/node"), 1, true),
        (Some("example.com/ozone"), 1, true),
        (Some("topology.kubernetes.io/zone"), 1, false),
        (Some("topology.rbd.csi.ceph.com/zone"), 1, false),
        (Some("topology.csi.vmware.com/k8s-zone"), 1, false),
        (Some("region"), 1, false),
    ] {
        for host in &mut world.infra_mut().hosts {
            host.labels
                .extend(key.map(|key| (key.to_owned(), host.name.clone())));
        }
        let mut observed = world.observe();
        let hosts = observed.infra.hosts[..hosts]
            .iter()
            .map(|host| host.name.clone());
        let on = SelectorRequirement {
            of: key.map_or(SelectorKey::Name, |key| SelectorKey::Label(key.to_owned())),
            operator: SelectorOperator::In(hosts.collect()),
        };
        let volume = Volume {
            name: "pv".to_owned(),
            affinity: Some(VolumeAffinity {
                terms: vec![vec![on]],
            }),
        };
        observed.volumes = Some(
            observed
                .disks
                .keys()
                .map(|name| (name.clone(), volume.clone()))
                .collect(),
        );
        let clone = objects(world.dry_run_with(&observed).0)
            .find(is_clone)
            .unwrap();
        assert_eq!(
            clone["metadata"]["annotations"]["cdi.kubevirt.io/cloneType"],
            json!(is_copied.then_some("copy")),
            "{key:?}"
        );
    }
}

#[test]
fn old_image_stays_until_the_new_one_is_imported() {
    let images = |world: &guestcluster_simulator::world::World| {
        world
            .object_names()
            .iter()
            .filter(|name| name.contains("guest-image-"))
            .count()
    };
    let mut world = super::settled(super::cluster("prod").build()).with_controllers();
    world.set(guestcluster_simulator::world::Fault::ImageBroken, true);
    world.edit(|cluster| cluster.spec.image.registry = Some("example.com/node:2".to_owned()));
    world.run_until(20, |_, _| false);
    assert_eq!(images(&world), 2);
    world.clear_faults();
    assert!(world.run_until_settled(super::MAX_TICKS));
    assert_eq!(images(&world), 1);
}
