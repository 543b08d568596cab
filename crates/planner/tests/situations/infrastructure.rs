//! Behaviour of real storage, networks and KubeVirt releases that the operator must allow for.

use guestcluster_placement::VolumeAffinity;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::{Probe, Vmi, Volume};
use guestcluster_simulator::world::{Fault, World};
use k8s_openapi::jiff::SignedDuration;
use serde_json::{Value, json};

use super::spec::{assert_has, condition, guest, merge, objects, run};
use super::{MAX_TICKS, prod, settled, until, world};

fn machine(machine: &Value) -> World {
    world(guest(&json!({ "controlPlane": { "machine": machine } })))
}

fn correct_the_image(world: &mut World) {
    let image = json!({ "image": { "registry": "registry.example.com/node:fixed" } });
    world.edit(|guest| merge(guest, &image));
}

#[test]
fn dhcp_does_not_depend_on_the_mac_address() {
    let vm = run(&mut machine(&json!({})), "VirtualMachine").remove(0);
    let volume = &vm["spec"]["template"]["spec"]["volumes"][1]["cloudInitNoCloud"];
    let network = volume["networkData"].as_str().unwrap();
    assert!(network.contains("dhcp4: true") && !network.contains("macaddress"));
}

#[test]
fn anti_affinity_does_not_repel_importer_pods() {
    let vm = run(&mut machine(&json!({})), "VirtualMachine").remove(0);
    let rules = &vm["spec"]["template"]["spec"]["affinity"]["podAntiAffinity"];
    let selector = &rules["requiredDuringSchedulingIgnoredDuringExecution"][0]["labelSelector"];
    assert_eq!(selector["matchLabels"]["kubevirt.io"], "virt-launcher");
}

#[test]
fn only_the_golden_image_binds_before_its_consumer() {
    let disks = run(&mut machine(&json!({ "etcdDisk": {} })), "DataVolume");
    let is_immediate = |disk: &Value| disk["metadata"].to_string().contains("bind.immediate");
    assert_eq!(
        disks.iter().map(is_immediate).collect::<Vec<_>>(),
        [true, false, false]
    );
}

#[test]
fn the_golden_image_gets_the_modes_of_the_root_disk() {
    let root = json!({ "rootDisk": { "accessMode": "ReadWriteOnce", "volumeMode": "Block" } });
    let image = run(&mut machine(&root), "DataVolume").remove(0);
    assert_eq!(
        image["spec"]["storage"]["accessModes"],
        json!(["ReadWriteOnce"])
    );
    assert_eq!(image["spec"]["storage"]["volumeMode"], "Block");
}

#[test]
fn each_storage_class_has_its_own_golden_image() {
    let fast = json!({ "rootDisk": { "storageClassName": "fast" } });
    let mut world = world(guest(
        &json!({ "workers": [{ "name": "a", "replicas": 1, "machine": fast }] }),
    ));
    world.infra_mut().storage_classes.insert("fast".to_owned());
    let disks = run(&mut world, "DataVolume");
    let spec = |name: &Value| {
        &disks
            .iter()
            .find(|disk| disk["metadata"]["name"] == *name)
            .unwrap()["spec"]
    };
    for root in ["prod-cp-1-root", "prod-a-1-root"] {
        let root = spec(&json!(root));
        let mut expected = root["storage"].clone();
        expected["accessModes"] = json!(["ReadWriteOnce"]);
        assert_eq!(spec(&root["source"]["pvc"]["name"])["storage"], expected);
    }
    world.delete_cluster();
    until(&mut world, |world| world.cluster().is_none());
    assert_eq!(world.object_names(), [""; 0]);
}

#[test]
fn registry_credentials_reach_cdi() {
    let mut world = world(guest(
        &json!({ "image": { "pullSecret": "login", "caConfigMap": "ca" } }),
    ));
    let registry = &run(&mut world, "DataVolume")[0]["spec"]["source"]["registry"];
    assert_eq!(
        [&registry["secretRef"], &registry["certConfigMap"]],
        ["login", "ca"]
    );
}

#[test]
fn no_machine_is_created_before_the_import_succeeds() {
    let mut world = machine(&json!({}));
    world.set(Fault::ImageBroken, true);
    assert_eq!(run(&mut world, "VirtualMachine").len(), 0);
    assert_has(&condition(&world.status(), "Ready"), "manifest unknown");
    correct_the_image(&mut world);
    world.set(Fault::ImageBroken, false);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(world.running(), ["prod-cp-1"]);
}

#[test]
fn an_import_that_keeps_failing_stalls_until_it_succeeds() {
    let mut world = machine(&json!({}));
    world.set(Fault::ImageBroken, true);
    let start = world.now();
    for (minutes, stalled) in [(4, "False"), (6, "True ImagePending")] {
        let end = start + SignedDuration::from_mins(minutes);
        assert!(world.run_until(MAX_TICKS, |world, _| world.now() >= end));
        assert_has(&condition(&world.status(), "Stalled"), stalled);
    }

    for (minutes, stalled) in [(1, "False"), (6, "True ImagePending")] {
        let mut late = world.observe();
        for disk in late.disks.values_mut() {
            disk.first_failure = Some(world.now() - SignedDuration::from_mins(minutes));
        }
        assert_has(&condition(&world.dry_run_with(&late).1, "Stalled"), stalled);
    }

    let mut slow = world.observe();
    for disk in slow.disks.values_mut() {
        disk.is_failing = false;
    }
    assert_has(&condition(&world.dry_run_with(&slow).1, "Stalled"), "False");

    world.set(Fault::ImageBroken, false);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert!(world.is_ready());
}

#[test]
fn a_rollout_reports_the_import_that_it_waits_for() {
    let mut world = settled(prod().build());
    world.set(Fault::ImageBroken, true);
    correct_the_image(&mut world);
    assert_eq!(run(&mut world, "VirtualMachine").len(), 0);
    assert_has(&condition(&world.status(), "UpToDate"), "manifest unknown");
    assert!(world.is_ready());
}

#[test]
fn an_outdated_first_machine_that_never_started_is_replaced() {
    let mut world = machine(&json!({}));
    world.set(Fault::ClonesHang, true);
    run(&mut world, "VirtualMachine");
    correct_the_image(&mut world);
    run(&mut world, "VirtualMachine");
    assert_eq!(
        world.observe().vms.keys().collect::<Vec<_>>(),
        ["prod-cp-2"]
    );
    world.set(Fault::ClonesHang, false);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
}

#[test]
fn an_error_of_the_etcd_disk_is_reported() {
    let mut world = machine(&json!({ "etcdDisk": {} }));
    world.set(Fault::ClonesHang, true);
    run(&mut world, "DataVolume");
    let mut observed = world.observe();
    observed.disks.get_mut("prod-cp-1-etcd").unwrap().message = Some("exceeded quota".to_owned());
    assert_has(
        &condition(&world.dry_run_with(&observed).1, "Ready"),
        "prod-cp-1-etcd: exceeded quota",
    );
}

#[test]
fn source_ranges_admit_the_guests_own_machines() {
    let endpoint = json!({ "sourceRanges": ["203.0.113.0/24"] });
    let world = settled(guest(&json!({ "controlPlane": { "endpoint": endpoint } })));
    let mut observed = world.observe();
    observed.infra.pod_cidrs = ["10.77.0.0/24", "10.77.1.0/24"]
        .map(|cidr| cidr.parse().unwrap())
        .into();
    observed.vmis.get_mut("prod-cp-1").unwrap().address = Some("192.0.2.7".to_owned());
    let service = objects(world.dry_run_with(&observed).0)
        .find(|object| object["kind"] == "Service")
        .unwrap();
    assert_eq!(
        service["spec"]["loadBalancerSourceRanges"],
        json!(["203.0.113.0/24", "10.77.0.0/23", "192.0.2.7/32"])
    );
}

#[test]
fn a_newer_kubevirt_is_only_a_warning() {
    for release in ["v1.10.0", "v2.0.0-rc.1", "sha256:ab"] {
        let mut world = world(prod().build());
        world.infra_mut().kubevirt = Some(release.to_owned());
        until(&mut world, World::is_ready);
        assert_has(
            &condition(&world.status(), "Accepted"),
            "True KubeVirtUntested",
        );
    }
}

#[test]
fn a_newer_image_stalls_the_guest_until_the_spec_changes() {
    let mut world = world(guest(&json!({ "version": "v1.34.1" })));
    until(&mut world, |world| !world.running().is_empty());
    let mut observed = world.observe();
    let line = "guestcluster: bootstrap failed: the image contains Kubernetes v1.36.3";
    // The last reconcile is that of a restarted operator, which has not read the console yet.
    for console in [vec![line.to_owned()], vec![line.to_owned()], Vec::new()] {
        observed.consoles.insert("prod-cp-1".to_owned(), console);
        let (plan, status) = world.dry_run_with(&observed);
        assert!(!plan.actions.iter().any(Action::disruptive));
        assert_has(
            &condition(&status, "Ready"),
            "v1.36.3, but spec.version is v1.34.1",
        );
        assert_has(&condition(&status, "Stalled"), "True ImageVersionMismatch");
        world.edit(|guest| guest.status = Some(status));
    }
    world.edit(|guest| guest.spec.version = "v1.36.3".to_owned());
    assert!(
        world
            .dry_run_with(&observed)
            .0
            .actions
            .iter()
            .any(Action::disruptive)
    );
}

#[test]
fn an_older_image_is_a_warning() {
    let world = settled(prod().build());
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        guest
            .nodes
            .get_mut("prod-general-1")
            .unwrap()
            .kubelet_version = "v1.35.0".to_owned();
    }
    assert_has(
        &condition(&world.dry_run_with(&observed).1, "Accepted"),
        "True ImageVersionMismatch",
    );
}

#[test]
fn a_long_console_does_not_push_the_error_out_of_the_condition() {
    let mut world = machine(&json!({}));
    until(&mut world, |world| !world.running().is_empty());
    let mut console = vec!["guestcluster: warning: no ClusterIP".to_owned()];
    console.extend(vec![format!("guestcluster: | {}", "x".repeat(400)); 20]);
    console.push("guestcluster: bootstrap failed: kubeadm init".to_owned());
    let mut observed = world.observe();
    observed.consoles.insert("prod-cp-1".to_owned(), console);
    let ready = condition(&world.dry_run_with(&observed).1, "Ready");
    assert_has(&ready, "no ClusterIP");
    assert_has(&ready, "failed: kubeadm init");
}

#[test]
fn flannels_image_is_changed_in_place() {
    let mut world = settled(prod().build());
    world.edit(|guest| {
        merge(
            guest,
            &json!({ "addons": { "flannelImage": "example.com/flannel:1" } }),
        );
    });
    let [Action::ApplyCni { objects, .. }] = &world.dry_run().0.actions[..] else {
        panic!("expected ApplyCni alone")
    };
    assert_eq!(
        json!(objects)
            .to_string()
            .matches("example.com/flannel:1")
            .count(),
        2
    );
}

#[test]
fn new_machine_pinned_to_full_host_fails() {
    let mut world = machine(&json!({}));
    until(&mut world, |world| !world.observe().vms.is_empty());
    for (minutes, reach, phase) in [
        (11, Some(VolumeAffinity::default()), "Failed"),
        (9, Some(VolumeAffinity::default()), "Creating"),
        (11, None, "Creating"),
    ] {
        let mut observed = world.observe();
        let mut vmi = Vmi {
            unschedulable: Some("volume node affinity conflict".to_owned()),
            ..Vmi::default()
        };
        vmi.meta.created = Some(world.now() - SignedDuration::from_mins(minutes));
        observed.vmis.insert("prod-cp-1".to_owned(), vmi);
        observed.disks.get_mut("prod-cp-1-root").unwrap().phase = Some("Succeeded".to_owned());
        observed.volumes = Some(
            [(
                "prod-cp-1-root".to_owned(),
                Volume {
                    affinity: reach,
                    ..Volume::default()
                },
            )]
            .into(),
        );
        assert_eq!(
            world.dry_run_with(&observed).1.control_plane.machines[0].phase,
            phase
        );
    }
}

#[test]
fn workers_that_never_started_do_not_block_a_rollout_without_surge() {
    let mut world = settled(guest(&json!({})));
    world.set(Fault::ClonesHang, true);
    for cpu in [4, 2] {
        let rollout = json!({ "maxSurge": 0, "maxUnavailable": 1 });
        let pool =
            json!({ "name": "a", "replicas": 2, "rollout": rollout, "machine": { "cpu": cpu } });
        world.edit(|guest| merge(guest, &json!({ "workers": [pool] })));
        assert_eq!(run(&mut world, "VirtualMachine").len(), 2);
    }
}

#[test]
fn addons_follow_a_control_plane_whose_kubelet_is_an_older_patch() {
    let world = settled(prod().build());
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        guest.addons = None;
        guest.nodes.get_mut("prod-cp-1").unwrap().kubelet_version = "v1.36.0".to_owned();
    }
    assert!(matches!(
        world.dry_run_with(&observed).0.actions[..],
        [Action::UpgradeAddons { .. }]
    ));
}
