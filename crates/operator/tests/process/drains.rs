//! HostMaintenances of three hosts, two of which are filled by workers of a paused guest.

use guestcluster_api::labels;
use guestcluster_envtest::Server;
use serde_json::{Value, json};

use super::{create, create_crd, start_operator, start_server, wait_for};

const MAINTENANCES: &str = "/apis/guestcluster.dev/v1alpha1/hostmaintenances";
const GUESTS: &str = "/apis/guestcluster.dev/v1alpha1/namespaces/default/guestclusters";
const VMS: &str = "/apis/kubevirt.io/v1/namespaces/default/virtualmachines";
const VMIS: &str = "/apis/kubevirt.io/v1/namespaces/default/virtualmachineinstances";
const DISKS: &str = "/apis/cdi.kubevirt.io/v1beta1/namespaces/default/datavolumes";

async fn patch(server: &Server, path: &str, patch: Value) {
    let request = http::Request::patch(path).header("Content-Type", "application/merge-patch+json");
    let request = request.body(patch.to_string().into_bytes()).unwrap();
    server.admin().request_text(request).await.unwrap();
}

async fn add_host(server: &Server, name: &str) {
    let labels = json!({ "kubevirt.io/schedulable": "true", "kubevirt.io/cpumanager": "true", "disk": name });
    let size = json!({ "cpu": "32", "memory": "128Gi", "pods": "9", "ephemeral-storage": "1Ti" });
    let node = json!({
        "metadata": { "name": name, "labels": labels },
        "status": { "allocatable": size, "conditions": [{ "type": "Ready", "status": "True" }] },
    });
    create(server, "/api/v1/nodes", node).await;
    patch(
        server,
        &format!("/api/v1/nodes/{name}"),
        json!({ "spec": { "taints": null } }),
    )
    .await;
}

/// Creates the guest, one of whose workers is unschedulable, and returns its UID.
async fn add_guest(server: &Server) -> Value {
    let typo = json!({ "nodeSelector": { "typo": "x" } });
    let guest = json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster",
        "metadata": { "name": "g" },
        "spec": {
            "version": "v1.36.3", "image": { "pvc": { "name": "image" } }, "paused": true,
            "workers": [
                { "name": "a", "replicas": 2 },
                { "name": "b", "replicas": 1, "placement": typo },
            ],
        },
    });
    let path = format!("{GUESTS}?fieldValidation=Strict");
    create(server, &path, guest).await["metadata"]["uid"].clone()
}

async fn add_worker(server: &Server, uid: &Value, name: &str, host: Option<&str>) {
    let metadata = json!({ "name": name, "labels": {
        labels::CLUSTER: "g", labels::CLUSTER_UID: uid, labels::MACHINE: name,
        labels::POOL: name.split('-').nth(1), labels::ROLE: "worker", labels::DISK: "root",
        labels::KUBEVIRT_APP: labels::KUBEVIRT_LAUNCHER,
    }});
    let object = |version: &str, kind: &str| json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": {} });
    create(server, VMS, object("kubevirt.io/v1", "VirtualMachine")).await;
    let Some(host) = host else { return };
    let mut vmi = object("kubevirt.io/v1", "VirtualMachineInstance");
    vmi["status"] = json!({ "phase": "Running", "nodeName": host });
    create(server, VMIS, vmi).await;
    let mut disk = object("cdi.kubevirt.io/v1beta1", "DataVolume");
    disk["metadata"]["name"] = json!(format!("{name}-root"));
    create(server, DISKS, disk).await;
    let mut pod = object("v1", "Pod");
    pod["spec"] = json!({ "nodeName": host, "containers": [
        { "name": "compute", "image": "none", "resources": { "requests": { "cpu": "20" } } },
    ]});
    create(server, "/api/v1/namespaces/default/pods", pod).await;
}

async fn infrastructure() -> Server {
    let server = start_server().await;
    for kind in [
        "KubeVirt",
        "VirtualMachine",
        "VirtualMachineInstance",
        "VirtualMachineInstanceMigration",
    ] {
        create_crd(&server, "kubevirt.io", "v1", kind).await;
    }
    for kind in ["DataVolume", "StorageProfile"] {
        create_crd(&server, "cdi.kubevirt.io", "v1beta1", kind).await;
    }
    let account = json!({ "metadata": { "name": "default" } });
    create(
        &server,
        "/api/v1/namespaces/default/serviceaccounts",
        account,
    )
    .await;
    for host in ["host-1", "host-2", "host-3"] {
        add_host(&server, host).await;
    }
    let uid = add_guest(&server).await;
    add_worker(&server, &uid, "g-a-1", Some("host-1")).await;
    add_worker(&server, &uid, "g-a-2", Some("host-2")).await;
    add_worker(&server, &uid, "g-b-1", None).await;
    server
}

#[tokio::test]
#[ignore = "needs tools"]
async fn maintenances_count_each_other_and_override_a_pause() {
    let server = infrastructure().await;
    let (_operator, _) = start_operator(&server, "--leader-election=false");
    let client = server.admin();
    wait_for(&client, GUESTS, "g-b-1").await;
    for host in ["host-1", "host-2"] {
        let maintenance = json!({
            "apiVersion": "guestcluster.dev/v1alpha1", "kind": "HostMaintenance",
            "metadata": { "name": host }, "spec": { "nodeName": host },
        });
        create(&server, MAINTENANCES, maintenance).await;
    }
    let [first, second] = [1, 2].map(|host| format!("{MAINTENANCES}/host-{host}"));
    wait_for(&client, &first, "its GuestCluster is paused").await;
    wait_for(&client, &second, "has capacity only for default/g-a-1").await;

    let volume = json!({ "metadata": { "name": "local" }, "spec": {
        "capacity": { "storage": "1Gi" }, "accessModes": ["ReadWriteOnce"],
        "local": { "path": "/disk" }, "claimRef": { "namespace": "default", "name": "g-a-1-root" },
        "nodeAffinity": { "required": { "nodeSelectorTerms": [
            { "matchExpressions": [{ "key": "disk", "operator": "In", "values": ["host-1"] }] },
        ]}},
    }});
    // The first worker can no longer move, which leaves the spare host to the second.
    create(&server, "/api/v1/persistentvolumes", volume).await;
    wait_for(&client, &second, r#""phase":"Draining""#).await;

    for maintenance in [&first, &second] {
        patch(
            &server,
            maintenance,
            json!({ "spec": { "forceAfterSeconds": 1 } }),
        )
        .await;
    }
    wait_for(&client, &format!("{VMIS}/g-a-2"), "NotFound").await;
    wait_for(&client, &first, "PV node affinity").await;
    wait_for(&client, &format!("{VMIS}/g-a-1"), "success: ").await;
}
