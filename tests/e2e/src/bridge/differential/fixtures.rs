//! Input for both providers: a variety of one-machine Clusters in one namespace.

use serde_json::{Value, json};

use super::super::manifests::Template;
use super::super::single_worker::{SingleWorker, halted_machine};
use crate::cluster::merge;

/// The Cluster with a KubeadmControlPlane, which generates the machine's name.
pub(super) const KUBEADM: &str = "kubeadm";
/// The only Cluster whose VM runs.
pub(super) const RUNNING: &str = "running";
/// All Clusters, each with one machine.
pub(super) const NAMES: [&str; 6] = ["plain", "rich", "fixed", "network", RUNNING, KUBEADM];
/// A user-specified node port.
pub(super) const NODE_PORT: u16 = 31443;

/// User-data with the header that the kubeadm bootstrap provider writes.
const CLOUD_CONFIG: &str =
    "## template: jinja\n#cloud-config\n\nruncmd:\n  - 'echo \"it boots\"'\n";
/// User-data that defines its own users.
const WITH_USERS: &str = "#cloud-config\nusers:\n- default\n- name: ops\n  shell: /bin/bash\n\
                          runcmd:\n- [ 'true' ]\n";
const IGNITION: &str = r#"{"ignition":{"version":"3.4.0"},"passwd":{"users":[{"name":"core"}]}}"#;

/// Builds all manifests for this Kubernetes version and image.
pub(super) fn manifests(namespace: &str, version: &str, image: &str) -> anyhow::Result<Vec<Value>> {
    let template = Template {
        namespace,
        name: KUBEADM,
        version,
        image,
        explicit_defaults: false,
        external_namespace: None,
    };
    let mut all = vec![
        json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": namespace } }),
        keys(namespace),
    ];
    all.extend(control_plane(&template)?);
    for single in workers(&template) {
        all.extend(single.objects());
    }
    Ok(all)
}

/// A KubeadmControlPlane whose machine stays off.
fn control_plane(template: &Template<'_>) -> anyhow::Result<Vec<Value>> {
    const KINDS: [&str; 4] = [
        "Cluster",
        "KubevirtCluster",
        "KubeadmControlPlane",
        "KubevirtMachineTemplate",
    ];
    let mut objects = template.objects()?;
    objects.retain(|object| {
        KINDS.iter().any(|kind| object["kind"] == *kind) && object["metadata"]["name"] == KUBEADM
    });
    for object in &mut objects {
        if let Some(machine) = object.pointer_mut("/spec/template/spec/virtualMachineTemplate") {
            merge(machine, &json!({ "spec": { "runStrategy": "Halted" } }));
        }
    }
    Ok(objects)
}

fn workers<'a>(template: &Template<'a>) -> [SingleWorker<'a>; NAMES.len() - 1] {
    let machine = template.machine_template("any", &json!({}))["spec"]["template"]["spec"].clone();
    let namespace = template.namespace;
    [
        plain(namespace),
        rich(namespace, &machine),
        fixed(namespace),
        network(namespace),
        SingleWorker {
            namespace,
            name: RUNNING,
            cluster: json!({ "controlPlaneServiceTemplate": { "spec": { "type": "ClusterIP" } } }),
            machine,
            user_data: CLOUD_CONFIG,
        },
    ]
}

/// Only the fields that the CRDs require.
fn plain(namespace: &str) -> SingleWorker<'_> {
    SingleWorker {
        namespace,
        name: "plain",
        cluster: json!({}),
        machine: halted_machine(&json!({})),
        user_data: CLOUD_CONFIG,
    }
}

/// Imported and existing disks, labels and annotations everywhere, and an SSH key.
fn rich<'a>(namespace: &'a str, machine: &Value) -> SingleWorker<'a> {
    let metadata =
        |value: &str| json!({ "labels": { "team": value }, "annotations": { "note": value } });
    let mut machine = machine.clone();
    let patch = json!({ "virtualMachineTemplate": {
        "metadata": metadata("machine"),
        "spec": { "runStrategy": "Halted", "template": { "metadata": metadata("instance") } },
    }});
    merge(&mut machine, &patch);
    let volumes = "/virtualMachineTemplate/spec/template/spec/volumes";
    if let Some(Value::Array(volumes)) = machine.pointer_mut(volumes) {
        let shared = json!({ "claimName": "golden" });
        volumes.push(json!({ "name": "shared", "persistentVolumeClaim": shared }));
    }
    let disks = "/virtualMachineTemplate/spec/template/spec/domain/devices/disks";
    if let Some(Value::Array(disks)) = machine.pointer_mut(disks) {
        disks.push(json!({ "name": "shared", "disk": { "bus": "virtio" } }));
    }
    let mut service = json!({ "spec": { "type": "LoadBalancer" } });
    merge(&mut service, &json!({ "metadata": metadata("service") }));
    SingleWorker {
        namespace,
        name: "rich",
        cluster: json!({
            "controlPlaneServiceTemplate": service, "sshKeys": { "dataSecretName": "keys" },
        }),
        machine,
        user_data: WITH_USERS,
    }
}

/// A user-specified endpoint, and Ignition instead of cloud-init.
fn fixed(namespace: &str) -> SingleWorker<'_> {
    SingleWorker {
        namespace,
        name: "fixed",
        cluster: json!({
            "controlPlaneEndpoint": { "host": "api.example.org", "port": NODE_PORT },
            "controlPlaneServiceTemplate": { "spec": { "type": "NodePort" } },
        }),
        machine: halted_machine(&json!({ "evictionStrategy": "LiveMigrate" })),
        user_data: IGNITION,
    }
}

/// A user-specified port, and network data.
fn network(namespace: &str) -> SingleWorker<'_> {
    let seed = json!({ "networkData": "version: 2\n" });
    SingleWorker {
        namespace,
        name: "network",
        cluster: json!({ "controlPlaneEndpoint": { "host": "", "port": 16443 } }),
        machine: halted_machine(&json!({
            "volumes": [
                { "name": "root", "containerDisk": { "image": "registry.example.org/node:1" } },
                { "name": "seed", "cloudInitNoCloud": seed },
            ],
        })),
        user_data: CLOUD_CONFIG,
    }
}

/// The Secret with the SSH keys.
fn keys(namespace: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": { "namespace": namespace, "name": "keys" },
        "stringData": { "pub": "ssh-ed25519 AAAA ops", "key": "nobody logs in" },
    })
}
