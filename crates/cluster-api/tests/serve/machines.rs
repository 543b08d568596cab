//! VM rendering.

use guestcluster_api::labels;
use guestcluster_cluster_api::capi;
use guestcluster_cluster_api::serve::observed::Schema;
use serde_json::{Value, json};

use super::world::World;

#[test]
fn adds_zone_and_anti_affinity() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.add_machine("c-cp-2", true);
    world.set_bootstrap_data("c-cp-2");
    let machine = world.observed.machines.get_mut("c-cp-2").unwrap();
    machine.owner.as_mut().unwrap().spec.failure_domain = Some("zone-b".to_owned());
    world.step();
    let spec = &world.vm("c-cp-2")["spec"]["template"]["spec"];
    let zone =
        json!({ "key": "topology.kubernetes.io/zone", "operator": "In", "values": ["zone-b"] });
    let required = "requiredDuringSchedulingIgnoredDuringExecution";
    assert_eq!(
        spec["affinity"]["nodeAffinity"][required]["nodeSelectorTerms"],
        json!([{ "matchExpressions": [zone] }])
    );
    let anti_affinity = &spec["affinity"]["podAntiAffinity"][required];
    assert_eq!(anti_affinity[0]["topologyKey"], "kubernetes.io/hostname");
    assert_eq!(
        anti_affinity[0]["labelSelector"]["matchLabels"][labels::CAPI_ROLE],
        "control-plane"
    );
    world.add_machine("c-w-1", false);
    world.set_bootstrap_data("c-w-1");
    world.step();
    assert!(
        world.vm("c-w-1")["spec"]["template"]["spec"]
            .get("affinity")
            .is_none()
    );
}

#[test]
fn adds_api_server_probe() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.add_machine("c-cp-2", true);
    world.set_bootstrap_data("c-cp-2");
    world.step();
    let probe = world.vm("c-cp-2")["spec"]["template"]["spec"]["readinessProbe"].clone();
    assert_eq!(probe["tcpSocket"]["port"], 6443);
}

#[test]
fn probes_only_on_pod_network() {
    let is_probed = |networks: Value| {
        let mut world = World::settled(Schema::V1Beta1, 1, 0);
        world.add_machine("c-cp-2", true);
        world.set_bootstrap_data("c-cp-2");
        let template = &mut world
            .observed
            .machines
            .get_mut("c-cp-2")
            .unwrap()
            .object
            .spec;
        template.virtual_machine_template.spec["template"]["spec"]["networks"] = networks;
        world.step();
        let spec = &world.vm("c-cp-2")["spec"]["template"]["spec"];
        spec.get("readinessProbe").is_some()
    };
    let lan = json!({ "name": "lan", "multus": { "networkName": "lan" } });
    assert!(!is_probed(json!([lan])));
    assert!(is_probed(json!([lan, { "name": "default", "pod": {} }])));
    assert!(is_probed(Value::Null));
}

#[test]
fn preserves_template() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.add_machine("c-w-1", false);
    world.set_bootstrap_data("c-w-1");
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    machine.object.spec.virtual_machine_template = serde_json::from_value(json!({
        "metadata": { "labels": { "team": "a" }, "annotations": { "note": "b" }, "namespace": "vms" },
        "spec": {
            "runStrategy": "Always",
            "dataVolumeTemplates": [{ "metadata": { "name": "root" }, "spec": { "source": {} } }],
            "template": { "metadata": { "labels": { "team": "b" } }, "spec": {
                "domain": {
                    "futureField": 7,
                    "devices": { "disks": [{ "name": "r", "disk": { "bus": "virtio" } }] },
                },
                "volumes": [
                    { "name": "r", "dataVolume": { "name": "root" } },
                    { "name": "shared", "persistentVolumeClaim": { "claimName": "golden" } },
                ],
            }},
        },
    }))
    .unwrap();
    world.step();
    let vm = world.vm("c-w-1");
    assert_eq!(vm["metadata"]["namespace"], "vms");
    assert_eq!(vm["metadata"]["annotations"], json!({ "note": "b" }));
    let vmi_labels = &vm["spec"]["template"]["metadata"]["labels"];
    for (labels, team) in [(&vm["metadata"]["labels"], "a"), (vmi_labels, "b")] {
        assert_eq!(labels["team"], team);
        assert_eq!(labels[labels::CAPI_ROLE], "worker");
        assert_eq!(labels[labels::CAPI_CLUSTER], "c");
        assert_eq!(labels[capi::MACHINE_NAME], "c-w-1");
        assert_eq!(labels[capi::MACHINE_NAMESPACE], "ns");
        assert_eq!(
            (&labels["kubevirt.io/vm"], &labels["name"]),
            (&json!("c-w-1"), &json!("c-w-1"))
        );
    }
    let spec = &vm["spec"]["template"]["spec"];
    assert_eq!(spec["domain"]["futureField"], 7);
    assert_eq!(
        vm["spec"]["dataVolumeTemplates"][0]["metadata"]["name"],
        "c-w-1-root"
    );
    assert_eq!(spec["volumes"][0]["dataVolume"]["name"], "c-w-1-root");
    assert_eq!(
        spec["volumes"][1]["persistentVolumeClaim"]["claimName"],
        "golden"
    );
    let last = spec["volumes"].as_array().unwrap().last().unwrap();
    assert_eq!(
        last["cloudInitConfigDrive"]["secretRef"]["name"],
        "c-w-1-boot-userdata"
    );
    assert!(
        vm["metadata"].get("ownerReferences").is_none(),
        "the VM must not be garbage-collected"
    );
}

#[test]
fn guaranteed_policy_reserves_cpu_and_memory() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.add_machine("c-w-1", false);
    world.set_bootstrap_data("c-w-1");
    let template = &mut world
        .observed
        .machines
        .get_mut("c-w-1")
        .unwrap()
        .object
        .spec;
    let policy = json!({ "annotations": { "guestcluster.dev/resource-policy": "Guaranteed" } });
    template.virtual_machine_template.metadata = serde_json::from_value(policy).unwrap();
    world.step();
    let domain = world.vm("c-w-1")["spec"]["template"]["spec"]["domain"].clone();
    assert_eq!(domain["cpu"]["dedicatedCpuPlacement"], true);
    let size = json!({ "cpu": "2", "memory": "4Gi" });
    assert_eq!(
        domain["resources"],
        json!({ "requests": size, "limits": size })
    );
}

/// Interfaces created inside the guest, such as a CNI bridge, have no name.
#[test]
fn ignores_guest_created_interfaces() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let before = world.status("c-w-1").addresses;
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    let status = machine.vmi.as_mut().unwrap().status.as_mut().unwrap();
    let mut cni_bridge = status.interfaces[0].clone();
    (cni_bridge.name, cni_bridge.ip_address) = (None, Some("10.88.0.1".to_owned()));
    status.interfaces.push(cni_bridge);
    world.step();
    assert_eq!(world.status("c-w-1").addresses, before);
}
