//! Snapshots of rendered objects, and hashes that must not change.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::labels;
use guestcluster_api::spec::{
    Device, DeviceKind, Disk, EndpointType, GuestCluster, ImagePvc, Numa, Profile, Topology,
};
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Pool, Settings};
use guestcluster_simulator::build::{ClusterBuilder, cluster};
use rstest::rstest;
use serde_json::json;

fn desired(cluster: &GuestCluster) -> Desired {
    Desired::parse(cluster, &Settings::default()).unwrap()
}

fn prod() -> ClusterBuilder {
    cluster("prod").control_plane(3).workers("general", 1)
}

fn pool<'a>(desired: &'a Desired, name: &str) -> &'a Pool {
    desired.pool(name).unwrap()
}

/// Returns a cluster with many optional machine settings.
fn rich() -> ClusterBuilder {
    prod().with(|spec| {
        spec.tenant = Some("acme".to_owned());
        let machine = &mut spec.control_plane.machine;
        machine.etcd_disk = Some(Disk {
            size: "10Gi".to_owned(),
            storage_class_name: Some("fast".to_owned()),
            ..Disk::default()
        });
        let worker = &mut spec.workers[0];
        worker.machine.hugepages = Some("1Gi".to_owned());
        worker.machine.numa = Some(Numa::Passthrough);
        worker.machine.isolate_emulator_thread = true;
        worker.machine.priority_class_name = Some("tenant".to_owned());
        worker
            .placement
            .node_selector
            .insert("pool".to_owned(), "guests".to_owned());
    })
}

/// A changed hash rolls every machine of every tenant, and needs a release note.
#[test]
fn template_hashes_never_change() {
    let (plain, rich) = (desired(&prod().build()), desired(&rich().build()));
    let hashes = [
        manifests::template_hash(&plain, pool(&plain, "cp")),
        manifests::template_hash(&plain, pool(&plain, "general")),
        manifests::template_hash(&rich, pool(&rich, "cp")),
        manifests::template_hash(&rich, pool(&rich, "general")),
    ];
    assert_eq!(
        hashes,
        [
            "7b4f619efe637349",
            "f81b4dcaaeaae9f6",
            "6f4a83919b6a72f4",
            "79258407d59a894b"
        ]
    );
}

#[test]
fn devices_get_unique_names_and_change_hash() {
    let device = |name: &str, kind, count| Device {
        device_name: name.to_owned(),
        kind,
        count,
    };
    let with = prod().with(|spec| {
        spec.workers[0].devices = vec![
            device("nvidia.com/A10", DeviceKind::Gpu, 2),
            device("intel.com/qat", DeviceKind::HostDevice, 1),
        ];
    });
    let (with, without) = (desired(&with.build()), desired(&prod().build()));
    let hash = |desired: &Desired, name| manifests::template_hash(desired, pool(desired, name));
    assert_ne!(hash(&with, "general"), hash(&without, "general"));
    assert_eq!(hash(&with, "cp"), hash(&without, "cp"));
    let vm = manifests::virtual_machine(&with, pool(&with, "general"), "prod-general-1", None).body;
    let devices = &vm["spec"]["template"]["spec"]["domain"]["devices"];
    let gpu = |name| {
        json!({
            "name": name,
            "deviceName": "nvidia.com/A10",
            "virtualGPUOptions": { "display": { "enabled": false } },
        })
    };
    assert_eq!(devices["gpus"], json!([gpu("gpu-1"), gpu("gpu-2")]));
    assert_eq!(
        devices["hostDevices"],
        json!([{ "name": "device-1", "deviceName": "intel.com/qat" }])
    );
}

/// The topology affects bootstrap, but an explicit default must not change the hash.
#[test]
fn topology_changes_control_plane_hash() {
    let hash = |topology| {
        let cluster = cluster("prod").with(|spec| spec.topology = topology);
        let desired = desired(&cluster.build());
        manifests::template_hash(&desired, pool(&desired, "cp"))
    };
    assert_eq!(hash(Topology::Dedicated), "7b4f619efe637349");
    assert_ne!(hash(Topology::Converged), hash(Topology::Dedicated));
}

/// A Lab VM differs only by its profile label, its readiness probe and its lack of anti-affinity.
#[test]
fn lab_has_no_anti_affinity() {
    let desired = |profile| {
        let cluster = cluster("prod").workers("general", 1);
        desired(&cluster.with(|spec| spec.profile = profile).build())
    };
    let (lab, production) = (desired(Profile::Lab), desired(Profile::Production));
    let spec = |desired: &Desired| {
        let mut vm =
            manifests::virtual_machine(desired, pool(desired, "cp"), "prod-cp-1", None).body;
        vm["spec"]["template"]["spec"]["readinessProbe"].take();
        vm["spec"].take()
    };
    let (mut lab_spec, mut production_spec) = (spec(&lab), spec(&production));
    let template = production_spec["template"]["spec"].as_object_mut().unwrap();
    assert!(template.remove("affinity").is_some());
    let labels = lab_spec["template"]["metadata"]["labels"].as_object_mut();
    let profile = labels.unwrap().remove("guestcluster.dev/profile");
    assert_eq!(profile.unwrap(), "lab");
    assert_eq!(lab_spec, production_spec);
    let hash = |desired: &Desired, name| manifests::template_hash(desired, pool(desired, name));
    assert_eq!(hash(&production, "cp"), "7b4f619efe637349");
    assert_ne!(hash(&lab, "cp"), hash(&production, "cp"));
    assert_eq!(hash(&lab, "general"), hash(&production, "general"));
}

#[test]
fn hash_depends_only_on_pool_template() {
    let hashes = |cluster: &GuestCluster| {
        let desired = desired(cluster);
        let hash = |name| manifests::template_hash(&desired, pool(&desired, name));
        (hash("cp"), hash("general"))
    };
    let (control_plane, worker) = hashes(&prod().build());
    let others = prod().with(|spec| {
        spec.workers[0].replicas = 7;
        spec.workers[0].rollout.max_unavailable = 2;
        spec.workers[0].drain_timeout_seconds = 300;
        spec.control_plane.drain_timeout_seconds = 300;
        spec.paused = true;
        spec.control_plane
            .endpoint
            .cert_sans
            .push("api.example.com".to_owned());
    });
    assert_eq!(
        hashes(&others.build()),
        (control_plane.clone(), worker.clone())
    );
    let (etcd, same) = hashes(
        &prod()
            .with(|spec| {
                let arguments = &mut spec.control_plane.etcd.extra_args;
                arguments.insert("quota-backend-bytes".to_owned(), "8589934592".to_owned());
            })
            .build(),
    );
    assert_ne!(etcd, control_plane);
    assert_eq!(same, worker);
    let (_, larger) = hashes(&prod().with(|spec| spec.workers[0].machine.cpu = 8).build());
    assert_ne!(larger, worker);
}

/// cloud-init treats a changed UUID as a new instance.
#[test]
fn firmware_uuid_is_stable_and_unique() {
    let desired = desired(&prod().build());
    let uuid = |machine| manifests::firmware_uuid(&desired, machine);
    assert_eq!(uuid("prod-cp-1"), "48b5a730-ace6-83e8-a4a0-1278489d3cb7");
    assert_ne!(uuid("prod-cp-1"), uuid("prod-cp-2"));
}

#[test]
fn machines() {
    let (plain, rich) = (desired(&prod().build()), desired(&rich().build()));
    let vm = |desired, name, machine| {
        let vm = manifests::virtual_machine(desired, pool(desired, name), machine, None);
        vm.body
    };
    insta::assert_yaml_snapshot!("vm_of_a_control_plane", vm(&plain, "cp", "prod-cp-1"));
    insta::assert_yaml_snapshot!("vm_of_a_worker", vm(&plain, "general", "prod-general-1"));
    insta::assert_yaml_snapshot!(
        "vm_of_a_control_plane_with_etcd_disk",
        vm(&rich, "cp", "prod-cp-1")
    );
    insta::assert_yaml_snapshot!(
        "vm_of_a_rich_worker",
        vm(&rich, "general", "prod-general-1")
    );
}

#[test]
fn disks() {
    let rich = desired(&rich().build());
    let control_plane = pool(&rich, "cp");
    let etcd = manifests::etcd_disk(&rich, control_plane, "prod-cp-1").unwrap();
    insta::assert_yaml_snapshot!("golden_image", manifests::golden(&rich).body);
    insta::assert_yaml_snapshot!(
        "root_disk",
        manifests::root_disk(&rich, control_plane, "prod-cp-1").body
    );
    insta::assert_yaml_snapshot!("etcd_disk", etcd.body);
    assert!(manifests::etcd_disk(&rich, pool(&rich, "general"), "prod-general-1").is_none());
}

/// Live migration settings change the VM and its disks, but not the golden image.
#[test]
fn migratable_machine() {
    let (plain, migratable) = (
        desired(&rich().build()),
        desired(&rich().migratable().build()),
    );
    let machine = pool(&migratable, "cp");
    let vm = manifests::virtual_machine(&migratable, machine, "prod-cp-1", None).body;
    let template = &vm["spec"]["template"];
    let interface = &template["spec"]["domain"]["devices"]["interfaces"][0];
    assert_eq!(interface["masquerade"], json!({}));
    assert_eq!(interface.get("bridge"), None);
    for metadata in [&vm["metadata"], &template["metadata"]] {
        assert_eq!(metadata["labels"][labels::STABLE_ADDRESS], "service");
    }
    let etcd = manifests::etcd_disk(&migratable, machine, "prod-cp-1").unwrap();
    for disk in [
        manifests::root_disk(&migratable, machine, "prod-cp-1"),
        etcd,
    ] {
        let modes = &disk.body["spec"]["storage"]["accessModes"];
        assert_eq!(*modes, json!(["ReadWriteMany"]));
    }
    assert_eq!(manifests::golden(&migratable), manifests::golden(&plain));
    let hash = |desired: &Desired| manifests::template_hash(desired, pool(desired, "general"));
    assert_ne!(hash(&migratable), hash(&plain));
}

#[test]
fn migration_policy_selects_one_guest() {
    let limited = prod().migratable().with(|spec| {
        spec.maintenance.migration.bandwidth_per_migration = Some("1Gi".to_owned());
    });
    let policy = manifests::migration_policy(&desired(&limited.build())).body;
    insta::assert_yaml_snapshot!("migration_policy", policy);
}

/// The kubelet and the VXLAN tunnel use the Node address, which with masquerade is the Service IP.
#[test]
fn masquerade_service_exposes_kubelet_and_tunnel() {
    let desired = desired(&prod().migratable().build());
    let ports = |name, machine| {
        let service = manifests::address_service(&desired, pool(&desired, name), machine).body;
        let slice = manifests::address_slice(&desired, pool(&desired, name), machine, None).body;
        assert_eq!(service["spec"]["ports"], slice["ports"]);
        let ports = slice["ports"].as_array().unwrap().clone();
        let formatted = ports
            .into_iter()
            .map(|port| format!("{}/{}", port["port"], port["protocol"]));
        formatted.collect::<Vec<_>>().join(" ").replace('"', "")
    };
    assert_eq!(
        ports("cp", "prod-cp-1"),
        "6443/TCP 2379/TCP 2380/TCP 10250/TCP 8572/UDP"
    );
    assert_eq!(ports("general", "prod-general-1"), "10250/TCP 8572/UDP");
}

#[test]
fn clones_user_pvc_directly() {
    let own = prod().with(|spec| {
        spec.image.registry = None;
        spec.image.pvc = Some(ImagePvc {
            name: "my-image".to_owned(),
            namespace: None,
        });
    });
    let desired = desired(&own.build());
    assert_eq!(manifests::golden_name(&desired), "my-image");
    let disk = manifests::root_disk(&desired, pool(&desired, "cp"), "prod-cp-1").body;
    assert_eq!(disk["spec"]["source"]["pvc"]["name"], "my-image");
}

#[test]
fn matching_clusters_share_golden_image() {
    let golden = |cluster: ClusterBuilder| manifests::golden_name(&desired(&cluster.build()));
    assert_eq!(
        golden(cluster("a")),
        golden(cluster("b").workers("general", 3))
    );
    let larger = cluster("a").with(|spec| {
        spec.control_plane.machine.root_disk.size = "40Gi".to_owned();
    });
    assert_ne!(
        golden(larger),
        golden(cluster("a")),
        "a clone is never smaller than its source"
    );
}

#[rstest]
#[case::load_balancer(EndpointType::LoadBalancer, "endpoint_load_balancer")]
#[case::node_port(EndpointType::NodePort, "endpoint_node_port")]
#[case::cluster_ip(EndpointType::ClusterIp, "endpoint_cluster_ip")]
#[case::external(EndpointType::External, "endpoint_external")]
fn endpoint_service(#[case] type_: EndpointType, #[case] name: &str) {
    let desired = desired(&prod().endpoint(type_).build());
    insta::assert_yaml_snapshot!(name, manifests::endpoint_service(&desired).body);
}

#[test]
fn endpoint_digest_tracks_endpoint_spec() {
    let digest = |cluster: ClusterBuilder| manifests::endpoint_digest(&desired(&cluster.build()));
    let annotated = prod().with(|spec| {
        let annotations = &mut spec.control_plane.endpoint.annotations;
        annotations.insert("pool".to_owned(), "public".to_owned());
    });
    assert_ne!(digest(annotated), digest(prod()));
    assert_eq!(digest(prod().control_plane(5)), digest(prod()));
}

#[test]
fn address_service_and_slice() {
    let desired = desired(&prod().build());
    let pool = pool(&desired, "cp");
    let slice = |address| manifests::address_slice(&desired, pool, "prod-cp-1", address).body;
    insta::assert_yaml_snapshot!(
        "address_service",
        manifests::address_service(&desired, pool, "prod-cp-1").body
    );
    insta::assert_yaml_snapshot!("address_slice", slice(Some("10.77.0.9")));
    assert_eq!(slice(None)["endpoints"], serde_json::json!([]));
}

#[test]
fn flannel() {
    let desired = desired(&prod().build());
    insta::assert_yaml_snapshot!(
        "flannel",
        manifests::flannel(&desired, ("192.0.2.10", 6443))
    );
}

/// With masquerade, all machines have the same interface address.
#[test]
fn masquerade_flannel_announces_node_address() {
    let public_ip = |cluster: ClusterBuilder| {
        let objects = manifests::flannel(&desired(&cluster.build()), ("192.0.2.10", 6443));
        let containers = &objects.last().unwrap()["spec"]["template"]["spec"]["containers"];
        let variables = containers[0]["env"].as_array().unwrap().clone();
        let own = variables
            .into_iter()
            .find(|v| v["name"] == "FLANNELD_PUBLIC_IP");
        own.map(|own| own["valueFrom"]["fieldRef"]["fieldPath"].clone())
    };
    assert_eq!(public_ip(prod().migratable()), Some(json!("status.hostIP")));
    assert_eq!(public_ip(prod()), None);
}
