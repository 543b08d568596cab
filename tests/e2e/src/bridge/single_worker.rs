//! A Cluster with one worker, which has static bootstrap data and needs no control plane.

use serde_json::{Value, json};

use crate::cluster::merge;

/// One Cluster with a worker.
pub(super) struct SingleWorker<'a> {
    pub(super) namespace: &'a str,
    pub(super) name: &'a str,
    /// The KubevirtCluster's spec, or null for none.
    pub(super) cluster: Value,
    /// The KubevirtMachine's spec.
    pub(super) machine: Value,
    /// The worker's bootstrap data.
    pub(super) user_data: &'a str,
}

impl SingleWorker<'_> {
    /// The name of the worker's objects.
    pub(super) fn worker(&self) -> String {
        format!("{}-worker", self.name)
    }

    /// Builds the manifests, in apply order.
    pub(super) fn objects(&self) -> [Value; 5] {
        let worker = self.worker();
        let object = |version: &str, kind: &str, name: &str, spec: &Value| {
            let mut object = json!({
                "apiVersion": version, "kind": kind,
                "metadata": { "namespace": self.namespace, "name": name },
            });
            if !spec.is_null() {
                object["spec"] = spec.clone();
            }
            object
        };
        let reference = |kind: &str, name: &str| {
            let group = "infrastructure.cluster.x-k8s.io";
            json!({ "apiGroup": group, "kind": kind, "name": name })
        };
        let core = "cluster.x-k8s.io/v1beta2";
        let provider = "infrastructure.cluster.x-k8s.io/v1alpha1";
        let cluster = json!({ "infrastructureRef": reference("KubevirtCluster", self.name) });
        let machine = json!({
            "clusterName": self.name,
            "bootstrap": { "dataSecretName": worker },
            "infrastructureRef": reference("KubevirtMachine", &worker),
        });
        [
            json!({
                "apiVersion": "v1", "kind": "Secret", "type": "cluster.x-k8s.io/secret",
                "metadata": {
                    "namespace": self.namespace, "name": worker,
                    "labels": { "cluster.x-k8s.io/cluster-name": self.name },
                },
                "stringData": { "value": self.user_data },
            }),
            object(core, "Cluster", self.name, &cluster),
            object(provider, "KubevirtCluster", self.name, &self.cluster),
            object(provider, "KubevirtMachine", &worker, &self.machine),
            object(core, "Machine", &worker, &machine),
        ]
    }
}

/// Builds the spec of a halted machine with a container disk, and merges `overrides` into its VMI.
pub(super) fn halted_machine(overrides: &Value) -> Value {
    let mut vmi = json!({
        "domain": {
            "cpu": { "cores": 1 },
            "memory": { "guest": "1Gi" },
            "devices": { "disks": [{ "name": "root", "disk": { "bus": "virtio" } }] },
        },
        "volumes":
            [{ "name": "root", "containerDisk": { "image": "registry.example.org/node:1" } }],
    });
    merge(&mut vmi, overrides);
    json!({ "virtualMachineTemplate": { "spec": {
        "runStrategy": "Halted", "template": { "spec": vmi },
    }}})
}
