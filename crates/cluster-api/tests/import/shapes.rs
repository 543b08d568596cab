//! Manifests in the shapes that CAPK users write: a quick start, and nine variations of it.

use json_patch::merge;
use serde_json::{Value, json};

pub const IMAGE: &str = "registry.example.org/ubuntu-container-disk:v1";
pub const KEY: &str = "ssh-ed25519 AAAAC3 ops";

#[derive(Clone)]
pub struct Manifests(pub Vec<Value>);

fn reference(kind: &str, name: &str) -> Value {
    let api_version = match kind {
        "KubeadmControlPlane" => "controlplane.cluster.x-k8s.io/v1beta1",
        "KubeadmConfigTemplate" => "bootstrap.cluster.x-k8s.io/v1beta1",
        "KubevirtCluster" | "KubevirtMachineTemplate" => "infrastructure.cluster.x-k8s.io/v1alpha1",
        "ClusterResourceSet" => "addons.cluster.x-k8s.io/v1beta1",
        _ => "cluster.x-k8s.io/v1beta1",
    };
    json!({ "apiVersion": api_version, "kind": kind, "name": name, "namespace": "tenant-a" })
}

impl Manifests {
    /// Unpinned CPUs, a containerDisk and multiqueue.
    pub fn quick_start(version: &str) -> Self {
        let join =
            json!({ "nodeRegistration": { "criSocket": "/var/run/containerd/containerd.sock" } });
        let cluster = json!({
            "clusterNetwork": { "pods": { "cidrBlocks": ["10.60.0.0/16"] } },
            "infrastructureRef": reference("KubevirtCluster", "lab"),
            "controlPlaneRef": reference("KubeadmControlPlane", "lab"),
        });
        let control_plane = json!({
            "replicas": 1, "version": version,
            "machineTemplate": { "infrastructureRef": reference("KubevirtMachineTemplate", "lab") },
            "kubeadmConfigSpec": { "initConfiguration": join, "joinConfiguration": join },
        });
        let pool = json!({
            "clusterName": "lab", "replicas": 2, "selector": { "matchLabels": null },
            "template": { "spec": {
                "clusterName": "lab", "version": version,
                "bootstrap": { "configRef": reference("KubeadmConfigTemplate", "lab-md-0") },
                "infrastructureRef": reference("KubevirtMachineTemplate", "lab-md-0"),
            }},
        });
        let machine = json!({ "template": { "spec": { "virtualMachineTemplate": {
            "metadata": { "namespace": "tenant-a" },
            "spec": { "runStrategy": "Always", "template": { "spec": {
                "evictionStrategy": "External",
                "domain": {
                    "cpu": { "cores": 2 }, "memory": { "guest": "6Gi" },
                    "devices": { "networkInterfaceMultiqueue": true, "disks": [{ "name": "os", "disk": { "bus": "virtio" } }] },
                },
                "volumes": [{ "name": "os", "containerDisk": { "image": IMAGE } }],
            }}},
        }}}});
        let worker = json!({ "template": { "spec": { "joinConfiguration": join } } });
        Self(Vec::new())
            .with("Cluster", "lab", &cluster)
            .with("KubevirtCluster", "lab", &json!({}))
            .with("KubeadmControlPlane", "lab", &control_plane)
            .with("KubevirtMachineTemplate", "lab", &machine)
            .with("KubevirtMachineTemplate", "lab-md-0", &machine)
            .with("KubeadmConfigTemplate", "lab-md-0", &worker)
            .with("MachineDeployment", "lab-md-0", &pool)
    }

    fn with(mut self, kind: &str, name: &str, spec: &Value) -> Self {
        self.0.push(json!({
            "apiVersion": reference(kind, name)["apiVersion"], "kind": kind,
            "metadata": { "name": name, "namespace": "tenant-a" }, "spec": spec,
        }));
        self
    }

    /// Merges a patch into the spec of every object of a kind.
    pub fn patch(mut self, kind: &str, patch: &Value) -> Self {
        for object in self.0.iter_mut().filter(|item| item["kind"] == kind) {
            merge(&mut object["spec"], patch);
        }
        self
    }

    pub fn kubeadm(self, patch: &Value) -> Self {
        self.patch(
            "KubeadmControlPlane",
            &json!({ "kubeadmConfigSpec": patch }),
        )
    }

    fn machine(self, patch: &Value) -> Self {
        self.patch(
            "KubevirtMachineTemplate",
            &json!({ "template": { "spec": patch } }),
        )
    }

    pub fn vm(self, patch: &Value) -> Self {
        self.machine(&json!({ "virtualMachineTemplate": patch }))
    }

    pub fn vmi(self, patch: &Value) -> Self {
        self.vm(&json!({ "spec": { "template": { "spec": patch } } }))
    }

    fn persistent(self, source: &Value) -> Self {
        let pvc = json!({ "accessModes": ["ReadWriteOnce"], "storageClassName": "local", "resources": { "requests": { "storage": "40Gi" } } });
        let disk =
            json!({ "metadata": { "name": "boot" }, "spec": { "source": source, "pvc": pvc } });
        self.vm(&json!({ "spec": { "dataVolumeTemplates": [disk] } }))
            .vmi(&json!({ "volumes": [{ "name": "os", "dataVolume": { "name": "boot" } }] }))
    }

    fn shared_image(self) -> Self {
        self.persistent(&json!({ "pvc": { "namespace": "images", "name": "node" } }))
    }

    fn ssh_check(self) -> Self {
        self.machine(&json!({ "virtualMachineBootstrapCheck": { "checkStrategy": "ssh" } }))
    }

    fn dns_domain(self) -> Self {
        self.kubeadm(
            &json!({ "clusterConfiguration": { "networking": { "dnsDomain": "lab.local" } } }),
        )
    }

    fn one_host(self) -> Self {
        self.vmi(&json!({ "nodeSelector": { "kubernetes.io/hostname": "host-1" } }))
    }

    fn addons(self) -> Self {
        self.with(
            "ClusterResourceSet",
            "addons",
            &json!({ "resources": [{ "kind": "ConfigMap", "name": "cni" }] }),
        )
    }

    fn external_infra(self) -> Self {
        self.patch(
            "KubevirtCluster",
            &json!({ "infraClusterSecretRef": { "name": "infra" } }),
        )
    }

    fn fixed_address(self) -> Self {
        self.patch(
            "KubevirtCluster",
            &json!({
                "controlPlaneEndpoint": { "host": "203.0.113.5", "port": 6443 },
                "controlPlaneServiceTemplate": {
                    "metadata": { "annotations": { "metallb.io/loadBalancerIPs": "203.0.113.5" } },
                    "spec": { "type": "LoadBalancer" },
                },
            }),
        )
    }
}

/// Each shape by name.
pub fn shapes() -> [(&'static str, Manifests); 9] {
    let start = Manifests::quick_start;
    let kubelet = |args: Value| json!({ "joinConfiguration": { "nodeRegistration": { "kubeletExtraArgs": args } } });
    let admin = json!({ "users": [{ "name": "ops", "sudo": "ALL=(ALL) NOPASSWD:ALL", "sshAuthorizedKeys": [KEY] }] });
    let threads = json!({ "domain": { "cpu": { "threads": 2, "model": "host-passthrough" } } });
    let homelab = start("v1.23.10").shared_image().dns_domain();
    let registry = json!({ "registry": { "url": format!("docker://{IMAGE}") } });
    let remote = start("v1.31.5").persistent(&registry).one_host().addons();
    let timeout =
        json!({ "clusterConfiguration": { "apiServer": { "timeoutForControlPlane": "20m" } } });
    let untaint = json!({ "postKubeadmCommands": ["kubectl taint node --all node-role.kubernetes.io/control-plane-"] });
    let flatcar = start("v1.34.1")
        .shared_image()
        .one_host()
        .fixed_address()
        .vm(&json!({ "metadata": { "labels": { "os": "flatcar" } } }))
        .kubeadm(&kubelet(json!({ "node-labels": "os=flatcar" })))
        .kubeadm(&json!({
            "format": "ignition",
            "ignition": { "containerLinuxConfig": { "additionalConfig": "systemd: {}" } },
            "initConfiguration": { "skipPhases": ["addon/kube-proxy"] },
        }));
    let platform = start("v1.33.5").ssh_check().dns_domain().fixed_address();
    let class = json!({ "topology": { "class": "kubevirt", "version": "v1.29.5" } });
    let chart = start("v1.34.1")
        .ssh_check()
        .kubeadm(&kubelet(json!({ "cloud-provider": "external" })))
        .with("Deployment", "cloud-controller", &json!({}))
        .vmi(&json!({ "priorityClassName": "vms", "domain": {
            "cpu": { "model": "host-passthrough" }, "resources": { "requests": { "cpu": "0.5" } },
            "clock": { "utc": {} }, "devices": { "autoattachGraphicsDevice": true },
        }}));
    [
        ("homelab", homelab.kubeadm(&admin).vmi(&threads)),
        ("remote homelab", remote.external_infra().kubeadm(&timeout)),
        ("quick start", start("v1.32.1").ssh_check().dns_domain()),
        ("workspace", start("v1.23.5").addons().kubeadm(&untaint)),
        ("single host", start("v1.34.1").ssh_check().one_host()),
        ("flatcar", flatcar),
        ("remote platform", platform.external_infra()),
        (
            "class",
            Manifests(Vec::new()).with("Cluster", "lab", &class),
        ),
        ("chart", chart),
    ]
}
