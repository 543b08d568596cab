//! Optional machine, node and API server settings.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_planner::manifests;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_simulator::world::ReconcileFault;
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;
use serde_json::{Value, json};

use super::spec::{assert_has, condition, guest, merge, run};
use super::{MAX_TICKS, prod, settled, until, world};

fn desired(patch: &Value) -> Desired {
    Desired::parse(&guest(patch), &Settings::default()).unwrap()
}

fn pool(key: &str, value: &Value) -> Value {
    json!({ "workers": [{ "name": "a", "replicas": 10, key: value }] })
}

#[rstest]
#[case(pool("machine", &json!({ "cpu": "4", "dedicatedCPU": true, "firmware": "BIOS", "dataDisks": [] })), [false, false])]
#[case(json!({ "node": { "kubelet": {} }, "controlPlane": { "encryptionAtRest": false } }), [false, false])]
#[case(json!({ "image": { "pullSecret": "a", "caConfigMap": "b" } }), [false, false])]
#[case(json!({ "node": { "ntpServers": ["a"] } }), [true, true])]
#[case(pool("node", &json!({ "kubelet": { "maxPods": 50 } })), [false, true])]
#[case(pool("machine", &json!({ "dedicatedCPU": false })), [false, true])]
#[case(json!({ "imageRepository": "example.com" }), [true, false])]
#[case(json!({ "controlPlane": { "audit": { "policy": {} } } }), [true, false])]
#[case(json!({ "controlPlane": { "auditWebhook": { "url": "https://a" } } }), [true, false])]
#[case(json!({ "controlPlane": { "oidc": { "issuerURL": "https://a", "clientID": "b" } } }), [true, false])]
fn a_setting_rolls_the_pools_that_it_changes(#[case] patch: Value, #[case] rolls: [bool; 2]) {
    let mut spec = pool("machine", &json!({}));
    let before = desired(&spec);
    json_patch::merge(&mut spec, &patch);
    let after = desired(&spec);
    let hash =
        |desired: &Desired, index: usize| manifests::template_hash(desired, &desired.pools[index]);
    assert_eq!(
        [0, 1].map(|index| hash(&before, index) != hash(&after, index)),
        rolls
    );
    let kubeadm = |desired| manifests::configuration_digest(desired, &(String::new(), 1), &[]);
    assert_eq!(kubeadm(&before) != kubeadm(&after), rolls == [true, false]);
}

#[rstest]
#[case(json!({ "maxSurge": "25%", "maxUnavailable": "25%" }), (3, 2))]
#[case(json!({ "maxSurge": 0, "maxUnavailable": "5%" }), (0, 1))]
#[case(json!({ "maxSurge": "100%", "maxUnavailable": 0 }), (10, 0))]
fn percentages_round_as_in_a_deployment(#[case] rollout: Value, #[case] limits: (u32, u32)) {
    let patch = pool("rollout", &rollout);
    let pool = &desired(&patch).pools[1];
    assert_eq!((pool.max_surge, pool.max_unavailable), limits);
    assert_eq!(json!(guest(&patch).spec.workers[0].rollout), rollout);
}

#[test]
fn replicas_default_by_profile() {
    let size = |profile| {
        desired(&json!({ "profile": profile, "controlPlane": null })).control_plane_size()
    };
    assert_eq!([size("Lab"), size("Production")], [1, 3]);
}

#[rstest]
#[case(pool("rollout", &json!({ "maxSurge": "0%" })), "must be at least 1")]
#[case(pool("machine", &json!({ "labels": { "guestcluster.dev/endpoint": "serving" } })), "is reserved")]
#[case(pool("machine", &json!({ "labels": { "kubevirt.io": "a" } })), "is reserved")]
#[case(pool("machine", &json!({ "labels": { "team": "a b" } })), "workers[a].machine.labels")]
#[case(pool("machine", &json!({ "annotations": { "hooks.kubevirt.io/hookSidecars": "" } })), "is reserved")]
#[case(pool("node", &json!({ "trustedCAs": ["ca.crt"] })), "workers[a].node.trustedCAs[0]")]
#[case(json!({ "node": { "files": [{ "path": "/a" }, { "path": "/a" }] } }), "/a is listed twice")]
#[case(json!({ "node": { "kubelet": { "extraArgs": { "node-ip": "a" } } } }), "`node-ip` is managed by the operator")]
#[case(json!({ "node": { "kubelet": { "kubeReserved": { "ram": "1Gi" } } } }), "unknown key")]
#[case(json!({ "node": { "kubelet": { "kubeReserved": { "cpu": "5%" } } } }), "not a quantity")]
#[case(json!({ "node": { "kubelet": { "kubeReserved": { "cpu": "300" } } } }), "controlPlane: the kubelet reserves 300 of")]
#[case(pool("node", &json!({ "kubelet": { "systemReserved": { "memory": "7.5Gi" } } })), "workers[a]: the kubelet reserves 8448Mi of 8Gi memory")]
#[case(
    json!({ "controlPlane": { "encryptionAtRest": true, "apiServer": { "extraArgs": { "encryption-provider-config": "/a" } } } }),
    "conflicts with spec.controlPlane.encryptionAtRest"
)]
#[case(json!({ "controlPlane": { "auditWebhook": { "url": "https://a", "ca": "ca.crt" } } }), "auditWebhook.ca")]
#[case(
    json!({ "node": { "files": [{ "path": "/a" }] }, "controlPlane": { "auditWebhook": { "url": "https://a", "tokenFile": "/a" } } }),
    "add /a to spec.controlPlane.node.files"
)]
#[case(
    json!({ "controlPlane": { "node": { "files": [{ "path": "/var/run/a" }] }, "auditWebhook": { "url": "https://a", "tokenFile": "/var/run/a" } } }),
    "files in /var/run/ may not survive a restart"
)]
fn an_invalid_setting_is_named(#[case] patch: Value, #[case] message: &str) {
    let errors = Desired::parse(&guest(&patch), &Settings::default()).unwrap_err();
    assert_has(&errors.to_string(), message);
}

#[test]
fn a_pools_node_settings_are_merged_over_the_clusters() {
    let node = |text: &str| json!({ "files": [{ "path": "/a", "content": text }], "preKubeadmCommands": [text] });
    let mut patch = pool("node", &node("pool"));
    patch["node"] = node("all");
    let desired = desired(&patch);
    let options = manifests::bootstrap_options(&desired, &desired.pools[1], None);
    assert_eq!(options.pre_kubeadm_commands, ["all", "pool"]);
    let contents: Vec<_> = options
        .files
        .iter()
        .map(|file| file.content.as_slice())
        .collect();
    assert_eq!(contents, [b"pool"]);
    assert_eq!(
        options.kubelet.patch()["kubeReserved"],
        json!({ "cpu": "140m", "memory": "512Mi" })
    );
}

#[test]
fn an_overcommitted_worker_requests_its_share() {
    let desired = desired(&pool(
        "machine",
        &json!({ "cpu": 6, "dedicatedCPU": false, "cpuOvercommit": 1.5 }),
    ));
    let vm = manifests::virtual_machine(&desired, &desired.pools[1], "prod-a-1", None).body;
    assert_eq!(
        vm["spec"]["template"]["spec"]["domain"]["resources"],
        json!({ "requests": { "cpu": "4000m", "memory": "8Gi" }, "limits": { "cpu": "6" } })
    );
    assert_eq!(desired.pools[1].requests().of("cpu").milli(), 4005);
}

#[test]
fn shared_cpus_need_no_cpu_manager() {
    let mut world = world(guest(&json!({})));
    for host in &mut world.infra_mut().hosts {
        host.labels.remove("kubevirt.io/cpumanager");
    }
    assert_eq!(run(&mut world, "VirtualMachine").len(), 0);
    assert_has(
        &condition(&world.status(), "Ready"),
        "set machine.dedicatedCPU: false",
    );
    world.edit(|guest| guest.spec.control_plane.machine.dedicated_cpu = false);
    let domain = &run(&mut world, "VirtualMachine")[0]["spec"]["template"]["spec"]["domain"];
    assert_eq!(domain["cpu"].get("dedicatedCpuPlacement"), None);
    assert_eq!(
        domain["resources"]["requests"],
        domain["resources"]["limits"]
    );
}

#[test]
fn a_recreated_vm_keeps_its_data_disk() {
    let disks = |disks| json!({ "controlPlane": { "machine": { "dataDisks": disks } } });
    let mut world = settled(guest(&disks(json!([{ "name": "logs" }]))));
    world.delete_vm("prod-cp-1");
    world.advance(30);
    world.edit(|guest| merge(guest, &disks(json!([]))));
    let vms = run(&mut world, "VirtualMachine");
    let vm = vms
        .iter()
        .find(|vm| vm["metadata"]["name"] == "prod-cp-1")
        .unwrap();
    assert_has(&vm.to_string(), "prod-cp-1-data-logs");
}

#[test]
fn rollout_after_replaces_each_machine_once_when_the_time_has_come() {
    let mut world = settled(prod().build());
    let after = world.now() + SignedDuration::from_mins(6);
    world.edit(|guest| merge(guest, &json!({ "rolloutAfter": after.to_string() })));
    assert_eq!(run(&mut world, "VirtualMachine").len(), 0);
    until(&mut world, |world| !world.is_up_to_date());
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_eq!(
        world.running(),
        ["prod-cp-4", "prod-cp-5", "prod-cp-6", "prod-general-2"]
    );
    assert_eq!(world.violations(), [""; 0]);
}

#[test]
fn a_lost_encryption_key_is_never_regenerated() {
    let mut world = settled(guest(
        &json!({ "controlPlane": { "encryptionAtRest": true } }),
    ));
    world.delete_secret("prod-encryption");
    world.advance(5);
    let (plan, status) = world.dry_run();
    assert_eq!(plan.actions, []);
    assert_has(
        &condition(&status, "CertificatesReady"),
        "Secret prod-encryption is missing",
    );
}

#[test]
fn a_missing_file_holds_up_only_its_pool() {
    let mut world = settled(prod().workers("other", 0).build());
    world.edit(|guest| {
        guest
            .spec
            .workers
            .iter_mut()
            .for_each(|pool| pool.replicas += 1);
    });
    world.reconcile(ReconcileFault::None);
    let mut observed = world.observe();
    observed
        .user_data_errors
        .insert("general".to_owned(), "Secret a has no key b".to_owned());
    let (plan, status) = world.dry_run_with(&observed);
    let (record, rest) = plan.actions.split_at(2);
    assert!(record.iter().map(Action::id).eq(super::RECORD));
    let subjects: Vec<_> = rest.iter().map(Action::subject).collect();
    assert!(
        !subjects.is_empty() && subjects.iter().all(|subject| subject.contains("other")),
        "{subjects:?}"
    );
    assert_has(
        &condition(&status, "Ready"),
        "pool general: Secret a has no key b",
    );
}

#[test]
fn each_guest_of_a_class_has_its_own_audit_url() {
    let webhook = json!({ "url": "https://a.example/{namespace}/{name}" });
    let template =
        json!({ "security": { "hardened": true }, "controlPlane": { "auditWebhook": webhook } });
    let guest = super::classes::Site::new(&json!({ "template": template })).create("g");
    let desired = Desired::parse(&guest, &Settings::default()).unwrap();
    let options = manifests::bootstrap_options(&desired, &desired.pools[0], None);
    assert_eq!(
        options.api_server.audit_webhook.unwrap().url,
        "https://a.example/tenant-a/g"
    );
}
