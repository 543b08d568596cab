//! A healthy CAPK cluster with one control-plane machine and one worker.

use std::collections::BTreeMap;

use guestcluster_cluster_api::adopt::observed::{EtcdPod, Guest, GuestNode, Kind, Observed};
use guestcluster_planner::model::observed::Probe;
use serde_json::{Value, json};

/// Version of the guest.
pub const VERSION: &str = "v1.36.3";
/// Machine and KubevirtMachine names. They differ, as in clusters upgraded from old releases.
pub const MACHINES: [(&str, &str); 2] = [("prod-x1", "prod-cp-abc"), ("prod-w-y1", "prod-w-def")];

/// Returns a snapshot that passes preflight.
pub fn healthy_cluster() -> Observed {
    let objects = [
        vec![cluster(), set(), service()],
        vec![
            owned_by_cluster(kubeadm()),
            owned_by_cluster(infrastructure()),
            owned_by_cluster(deployment()),
            owned_by_cluster(template("prod")),
            owned_by_cluster(template("prod-w")),
            owned_by_cluster(config_template()),
        ],
        machine(0),
        machine(1),
    ];
    let mut by_kind: BTreeMap<Kind, Vec<Value>> = BTreeMap::new();
    for kind in Kind::ALL {
        by_kind.insert(kind, Vec::new());
    }
    for object in objects.into_iter().flatten() {
        let kind = Kind::ALL
            .into_iter()
            .find(|kind| object["kind"] == kind.as_str());
        by_kind.entry(kind.unwrap()).or_default().push(object);
    }
    Observed {
        namespace: "tenant-a".to_owned(),
        name: "prod".to_owned(),
        objects: by_kind
            .into_iter()
            .map(|(kind, all)| (kind, Probe::Known(all)))
            .collect(),
        secrets: Probe::Known(secrets()),
        namespace_labels: Probe::Known(BTreeMap::new()),
        image_namespace_labels: Probe::Known(BTreeMap::new()),
        guest: Probe::Known(guest()),
        backup: Probe::Known(None),
    }
}

/// Returns the first object of a kind.
pub fn first(observed: &mut Observed, kind: Kind) -> &mut Value {
    &mut all(observed, kind)[0]
}

/// Returns all objects of a kind.
pub fn all(observed: &mut Observed, kind: Kind) -> &mut Vec<Value> {
    match observed.objects.get_mut(&kind) {
        Some(Probe::Known(all)) => all,
        other => panic!("{other:?}"),
    }
}

pub fn guest_mut(observed: &mut Observed) -> &mut Guest {
    match &mut observed.guest {
        Probe::Known(guest) => guest,
        other => panic!("{other:?}"),
    }
}

fn uid(kind: Kind, name: &str) -> String {
    format!("uid-of-{}-{name}", kind.as_str())
}

fn owner(kind: Kind, name: &str) -> Value {
    let (group, version) = kind.group_version();
    json!([{
        "apiVersion": format!("{group}/{version}"), "kind": kind.as_str(), "name": name,
        "uid": uid(kind, name),
    }])
}

fn owned_by_cluster(mut object: Value) -> Value {
    object["metadata"]["ownerReferences"] = owner(Kind::Cluster, "prod");
    object
}

fn object(kind: Kind, name: &str, spec: &Value) -> Value {
    let (group, version) = kind.group_version();
    let group = if group.is_empty() {
        String::new()
    } else {
        format!("{group}/")
    };
    json!({
        "apiVersion": format!("{group}{version}"), "kind": kind.as_str(),
        "metadata": {
            "name": name, "namespace": "tenant-a", "uid": uid(kind, name), "generation": 2,
            "labels": { "cluster.x-k8s.io/cluster-name": "prod" },
        },
        "spec": spec,
    })
}

fn cluster() -> Value {
    let reference =
        |group: &str, kind: &str| json!({ "apiGroup": group, "kind": kind, "name": "prod" });
    let mut cluster = object(
        Kind::Cluster,
        "prod",
        &json!({
            "clusterNetwork": {
                "pods": { "cidrBlocks": ["10.243.0.0/16"] },
                "services": { "cidrBlocks": ["10.95.0.0/16"] },
                "serviceDomain": "cluster.local",
            },
            "controlPlaneEndpoint": { "host": "203.0.113.7", "port": 6443 },
            "infrastructureRef": reference("infrastructure.cluster.x-k8s.io", "KubevirtCluster"),
            "controlPlaneRef": reference("controlplane.cluster.x-k8s.io", "KubeadmControlPlane"),
        }),
    );
    cluster["metadata"]["finalizers"] = json!(["cluster.cluster.x-k8s.io"]);
    cluster
}

/// Adds a status with one ready replica.
fn settled(mut object: Value) -> Value {
    object["status"] = json!({
        "observedGeneration": 2, "replicas": 1, "readyReplicas": 1, "availableReplicas": 1,
        "upToDateReplicas": 1,
    });
    object
}

fn kubeadm() -> Value {
    let template = json!({
        "apiGroup": "infrastructure.cluster.x-k8s.io", "kind": "KubevirtMachineTemplate", "name": "prod",
    });
    let mut kubeadm = settled(object(
        Kind::KubeadmControlPlane,
        "prod",
        &json!({
            "replicas": 1, "version": VERSION,
            "machineTemplate": { "spec": { "infrastructureRef": template } },
            "kubeadmConfigSpec": {},
        }),
    ));
    kubeadm["metadata"]["finalizers"] = json!(["kubeadm.controlplane.cluster.x-k8s.io"]);
    kubeadm["status"]["conditions"] = json!([{ "type": "EtcdClusterHealthy", "status": "True" }]);
    kubeadm
}

fn infrastructure() -> Value {
    let mut object = object(
        Kind::KubevirtCluster,
        "prod",
        &json!({
            "controlPlaneServiceTemplate": { "spec": { "type": "LoadBalancer" } },
            "controlPlaneEndpoint": { "host": "203.0.113.7", "port": 6443 },
        }),
    );
    object["metadata"]["finalizers"] = json!(["kubevirtcluster.infrastructure.cluster.x-k8s.io"]);
    object
}

fn deployment() -> Value {
    let reference = |kind: &str| json!({ "kind": kind, "name": "prod-w" });
    settled(object(
        Kind::MachineDeployment,
        "prod-w",
        &json!({
            "clusterName": "prod", "replicas": 1,
            "template": { "spec": {
                "clusterName": "prod", "version": VERSION,
                "bootstrap": { "configRef": reference("KubeadmConfigTemplate") },
                "infrastructureRef": reference("KubevirtMachineTemplate"),
            } },
        }),
    ))
}

fn set() -> Value {
    let spec = json!({ "clusterName": "prod", "replicas": 1 });
    let mut set = object(Kind::MachineSet, "prod-w-5x", &spec);
    set["metadata"]["labels"]["cluster.x-k8s.io/deployment-name"] = json!("prod-w");
    set["metadata"]["ownerReferences"] = owner(Kind::MachineDeployment, "prod-w");
    set
}

fn template(name: &str) -> Value {
    let disk = json!({
        "metadata": { "name": "root" },
        "spec": {
            "source": { "registry": { "url": "docker://r.example.com/node:v1" } },
            "storage": { "resources": { "requests": { "storage": "20Gi" } } },
        },
    });
    let vmi = json!({
        "domain": { "cpu": { "cores": 2 }, "memory": { "guest": "4Gi" } },
        "networks": [{ "name": "default", "pod": {} }],
    });
    let vm = json!({ "spec": { "dataVolumeTemplates": [disk], "template": { "spec": vmi } } });
    let spec = json!({ "template": { "spec": { "virtualMachineTemplate": vm } } });
    object(Kind::KubevirtMachineTemplate, name, &spec)
}

fn config_template() -> Value {
    let spec = json!({ "template": { "spec": { "joinConfiguration": {} } } });
    object(Kind::KubeadmConfigTemplate, "prod-w", &spec)
}

fn service() -> Value {
    let mut service = object(
        Kind::Service,
        "prod-lb",
        &json!({
            "type": "LoadBalancer", "clusterIP": "10.96.0.9", "ports": [{ "port": 6443 }],
            "selector": {
                "cluster.x-k8s.io/role": "control-plane", "cluster.x-k8s.io/cluster-name": "prod",
            },
        }),
    );
    service["status"] = json!({ "loadBalancer": { "ingress": [{ "ip": "203.0.113.7" }] } });
    service
}

/// All objects of one machine.
#[allow(clippy::too_many_lines, reason = "a list of fixtures")]
fn machine(index: usize) -> Vec<Value> {
    let (machine, name) = MACHINES[index];
    let is_control_plane = index == 0;
    let mut capi_machine = object(
        Kind::Machine,
        machine,
        &json!({
            "clusterName": "prod",
            "bootstrap": {
                "configRef": { "kind": "KubeadmConfig", "name": machine }, "dataSecretName": machine,
            },
            "infrastructureRef": { "kind": "KubevirtMachine", "name": name },
        }),
    );
    capi_machine["metadata"]["finalizers"] = json!(["machine.cluster.x-k8s.io"]);
    capi_machine["status"] = json!({ "phase": "Running", "nodeRef": { "name": name } });
    let (label, parent) = if is_control_plane {
        (
            ("cluster.x-k8s.io/control-plane", ""),
            (Kind::KubeadmControlPlane, "prod"),
        )
    } else {
        (
            ("cluster.x-k8s.io/deployment-name", "prod-w"),
            (Kind::MachineSet, "prod-w-5x"),
        )
    };
    capi_machine["metadata"]["labels"][label.0] = json!(label.1);
    capi_machine["metadata"]["ownerReferences"] = owner(parent.0, parent.1);
    let mut config = object(Kind::KubeadmConfig, machine, &json!({}));
    config["metadata"]["ownerReferences"] = owner(Kind::Machine, machine);
    let mut capk_machine = object(
        Kind::KubevirtMachine,
        name,
        &json!({
            "virtualMachineTemplate": { "metadata": { "namespace": "tenant-a" } },
        }),
    );
    capk_machine["metadata"]["finalizers"] =
        json!(["kubevirtmachine.infrastructure.cluster.x-k8s.io"]);
    capk_machine["metadata"]["ownerReferences"] = owner(Kind::Machine, machine);
    capk_machine["status"] = json!({
        "ready": true, "conditions": [{ "type": "BootstrapExecSucceeded", "status": "True" }],
    });
    let mut vm = object(
        Kind::VirtualMachine,
        name,
        &json!({
            "template": { "spec": { "networks": [{ "name": "default", "pod": {} }] } },
        }),
    );
    let role = if is_control_plane {
        "control-plane"
    } else {
        "worker"
    };
    let labels = json!({
        "cluster.x-k8s.io/cluster-name": "prod",
        "cluster.x-k8s.io/role": role,
        "capk.cluster.x-k8s.io/kubevirt-machine-name": name,
        "capk.cluster.x-k8s.io/kubevirt-machine-namespace": "tenant-a",
    });
    vm["metadata"]["labels"] = labels.clone();
    vm["spec"]["template"]["metadata"] = json!({ "labels": labels });
    let mut vmi = object(Kind::VirtualMachineInstance, name, &json!({}));
    vmi["metadata"]["uid"] = json!(format!("run-of-{name}"));
    vmi["metadata"]["labels"] = labels.clone();
    vmi["status"] = json!({
        "phase": "Running", "nodeName": format!("host-{index}"),
        "conditions": [{ "type": "Ready", "status": "True" }],
    });
    let mut pod = object(Kind::Pod, &format!("virt-launcher-{name}"), &json!({}));
    pod["metadata"]["labels"] = labels;
    pod["metadata"]["labels"]["kubevirt.io/created-by"] = json!(format!("run-of-{name}"));
    pod["status"] = json!({ "phase": "Running" });
    vec![capi_machine, config, capk_machine, vm, vmi, pod]
}

fn secrets() -> Vec<guestcluster_cluster_api::adopt::observed::Secret> {
    let mut all = Vec::new();
    for name in ["ca", "etcd", "proxy", "sa"] {
        all.push(json!({
            "metadata": { "name": format!("prod-{name}"), "ownerReferences": owner(Kind::KubeadmControlPlane, "prod") },
            "data": { "tls.crt": "c2VjcmV0", "tls.key": "c2VjcmV0" },
        }));
    }
    all.push(json!({
        "metadata": { "name": "prod-kubeconfig", "ownerReferences": owner(Kind::KubeadmControlPlane, "prod") },
        "data": { "value": "c2VjcmV0" },
    }));
    all.push(json!({
        "metadata": { "name": "prod-ssh-keys", "ownerReferences": owner(Kind::KubevirtCluster, "prod") },
        "data": { "pub": "c2VjcmV0", "key": "c2VjcmV0" },
    }));
    for (machine, _) in MACHINES {
        all.push(json!({
            "metadata": { "name": format!("{machine}-userdata") }, "data": { "userdata": "c2VjcmV0" },
        }));
        all.push(json!({
            "metadata": { "name": machine, "ownerReferences": owner(Kind::KubeadmConfig, machine) },
            "data": { "value": "c2VjcmV0" },
        }));
    }
    all.into_iter()
        .map(|item| serde_json::from_value(item).unwrap())
        .collect()
}

fn guest() -> Guest {
    let node = |index: usize| {
        let name = MACHINES[index].1;
        let node = GuestNode {
            ready: true,
            cordoned: false,
            provider_id: Some(format!("kubevirt://{name}")),
            kubelet: VERSION.to_owned(),
        };
        (name.to_owned(), node)
    };
    Guest {
        server: "203.0.113.7:6443".to_owned(),
        nodes: [node(0), node(1)].into(),
        etcd: vec![EtcdPod {
            node: MACHINES[0].1.to_owned(),
            member: Some(MACHINES[0].1.to_owned()),
            ready: true,
        }],
        configuration: json!({ "networking": {
            "podSubnet": "10.243.0.0/16", "serviceSubnet": "10.95.0.0/16", "dnsDomain": "cluster.local",
        } }),
    }
}
