//! Cluster API manifests for a test guest.

use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Settings};
use serde_json::{Value, json};

/// The guest's CIDRs must not overlap the infrastructure's, which routes its traffic.
pub(super) const POD_CIDR: &str = "10.243.0.0/16";
pub(super) const SERVICE_CIDR: &str = "10.95.0.0/16";
/// The address of the guest's `kubernetes` Service.
const API: (&str, u16) = ("10.95.0.1", 443);

const CORE: &str = "cluster.x-k8s.io";
const BOOTSTRAP: &str = "bootstrap.cluster.x-k8s.io";
const CONTROL_PLANE: &str = "controlplane.cluster.x-k8s.io";
const INFRASTRUCTURE: &str = "infrastructure.cluster.x-k8s.io";

/// Marks extra resources that are deleted with the Cluster.
pub(super) const EXTRA: &str = "capk.cluster.x-k8s.io/template-kind";

/// Parameters of the manifests.
pub(super) struct Template<'a> {
    pub(super) namespace: &'a str,
    pub(super) name: &'a str,
    /// The Kubernetes version, with its `v` prefix.
    pub(super) version: &'a str,
    /// The URL that root disks are imported from.
    pub(super) image: &'a str,
    /// Whether the control-plane template sets anti-affinity and a readiness probe itself.
    pub(super) explicit_defaults: bool,
    /// Namespace of the VMs on an external infrastructure cluster.
    pub(super) external_namespace: Option<&'a str>,
}

impl Template<'_> {
    /// Builds all objects, with one control-plane machine and no workers.
    pub(super) fn objects(&self) -> anyhow::Result<Vec<Value>> {
        let mut objects = self.prerequisites()?.to_vec();
        objects.extend([
            self.machine_template(self.name, &self.control_plane_overrides()),
            self.machine_template(&self.workers(), &json!({})),
            self.bootstrap_template(),
            self.infrastructure(),
            self.control_plane(),
            self.cluster(),
            self.worker_deployment(),
            self.health_check(),
            self.extra_resource(),
        ]);
        Ok(objects)
    }

    /// Builds the namespace, and a CNI for the Clusters labelled `pod-network`.
    pub(super) fn prerequisites(&self) -> anyhow::Result<[Value; 3]> {
        let namespace =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}});
        Ok([namespace, self.pod_network(API)?, self.pod_network_set()])
    }

    /// Builds machine templates for this version, and the patches that roll them out.
    pub(super) fn upgrade(&self, suffix: &str) -> (Vec<Value>, [(String, Value); 2]) {
        let (control_plane, workers) = (
            format!("{}-{suffix}", self.name),
            format!("{}-{suffix}", self.workers()),
        );
        let templates = vec![
            self.machine_template(&control_plane, &self.control_plane_overrides()),
            self.machine_template(&workers, &json!({})),
        ];
        let reference = |name: &str| json!({ "name": name });
        let machines = json!({ "spec": { "infrastructureRef": reference(&control_plane) } });
        let kcp_patch = json!({ "spec": { "version": self.version, "machineTemplate": machines } });
        let spec = json!({ "version": self.version, "infrastructureRef": reference(&workers) });
        let worker_patch = json!({ "spec": { "template": { "spec": spec } } });
        let patches = [
            (format!("kubeadmcontrolplane/{}", self.name), kcp_patch),
            (
                format!("machinedeployment/{}", self.workers()),
                worker_patch,
            ),
        ];
        (templates, patches)
    }

    /// Remediates quickly on InfrastructureReady, because Cluster API no longer acts on
    /// `failureReason`. The other checks outlast any scenario.
    fn health_check(&self) -> Value {
        let conditions = ["Unknown", "False"]
            .map(|status| json!({"type": "Ready", "status": status, "timeoutSeconds": 900}));
        let spec = json!({
            "clusterName": self.name,
            "selector": {"matchLabels": {"cluster.x-k8s.io/cluster-name": self.name}},
            "checks": {
                "nodeStartupTimeoutSeconds": 900,
                "unhealthyNodeConditions": conditions,
                "unhealthyMachineConditions": [
                    {"type": "InfrastructureReady", "status": "False", "timeoutSeconds": 90},
                ],
            },
        });
        self.object(CORE, "v1beta2", "MachineHealthCheck", self.name, &spec)
    }

    /// Builds an object that must be deleted with the Cluster.
    fn extra_resource(&self) -> Value {
        let labels = json!({"cluster.x-k8s.io/cluster-name": self.name, EXTRA: "extra-resource"});
        let metadata =
            json!({"namespace": self.namespace, "name": "cloud-config", "labels": labels});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    }

    /// The name of the workers' objects.
    pub(super) fn workers(&self) -> String {
        format!("{}-workers", self.name)
    }

    fn object(&self, group: &str, version: &str, kind: &str, name: &str, spec: &Value) -> Value {
        json!({
            "apiVersion": format!("{group}/{version}"), "kind": kind,
            "metadata": {"namespace": self.namespace, "name": name},
            "spec": spec,
        })
    }

    fn cluster(&self) -> Value {
        let spec = json!({
            "clusterNetwork": {
                "pods": {"cidrBlocks": [POD_CIDR]},
                "services": {"cidrBlocks": [SERVICE_CIDR]},
                "serviceDomain": "cluster.local",
            },
            "infrastructureRef":
                {"apiGroup": INFRASTRUCTURE, "kind": "KubevirtCluster", "name": self.name},
            "controlPlaneRef":
                {"apiGroup": CONTROL_PLANE, "kind": "KubeadmControlPlane", "name": self.name},
        });
        let mut cluster = self.object(CORE, "v1beta2", "Cluster", self.name, &spec);
        cluster["metadata"]["labels"] = json!({"pod-network": self.name});
        cluster
    }

    fn infrastructure(&self) -> Value {
        let mut spec = json!({"controlPlaneServiceTemplate": {"spec": {"type": "LoadBalancer"}}});
        if self.external_namespace.is_some() {
            let secret = json!({
                "apiVersion": "v1", "kind": "Secret",
                "namespace": self.namespace, "name": "infra-kubeconfig",
            });
            spec["infraClusterSecretRef"] = secret;
        }
        self.object(
            INFRASTRUCTURE,
            "v1alpha1",
            "KubevirtCluster",
            self.name,
            &spec,
        )
    }

    fn control_plane(&self) -> Value {
        let reference = json!({"apiGroup": INFRASTRUCTURE, "kind": "KubevirtMachineTemplate", "name": self.name});
        let spec = json!({
            "replicas": 1,
            "version": self.version,
            "machineTemplate": {"spec": {"infrastructureRef": reference}},
            "kubeadmConfigSpec": {
                "initConfiguration": node_registration(),
                "joinConfiguration": node_registration(),
            },
        });
        self.object(
            CONTROL_PLANE,
            "v1beta2",
            "KubeadmControlPlane",
            self.name,
            &spec,
        )
    }

    fn bootstrap_template(&self) -> Value {
        let spec = json!({"template": {"spec": {"joinConfiguration": node_registration()}}});
        let name = self.workers();
        self.object(BOOTSTRAP, "v1beta2", "KubeadmConfigTemplate", &name, &spec)
    }

    fn worker_deployment(&self) -> Value {
        let name = self.workers();
        let configuration =
            json!({"apiGroup": BOOTSTRAP, "kind": "KubeadmConfigTemplate", "name": name});
        let machines =
            json!({"apiGroup": INFRASTRUCTURE, "kind": "KubevirtMachineTemplate", "name": name});
        let spec = json!({
            "clusterName": self.name,
            "replicas": 0,
            "selector": {"matchLabels": {}},
            "template": {"spec": {
                "clusterName": self.name,
                "version": self.version,
                "bootstrap": {"configRef": configuration},
                "infrastructureRef": machines,
            }},
        });
        self.object(CORE, "v1beta2", "MachineDeployment", &name, &spec)
    }

    /// Adds host anti-affinity and an API server readiness probe. Without the probe, the Service
    /// routes to machines that are still joining, and a refused connection can fail `kubeadm join`
    /// permanently.
    fn control_plane_overrides(&self) -> Value {
        if !self.explicit_defaults {
            return json!({});
        }
        let labels = json!({
            "cluster.x-k8s.io/cluster-name": self.name,
            "cluster.x-k8s.io/role": "control-plane",
        });
        json!({
            "affinity": {"podAntiAffinity": {
                "requiredDuringSchedulingIgnoredDuringExecution": [{
                    "topologyKey": "kubernetes.io/hostname",
                    "labelSelector": {"matchLabels": labels},
                }],
            }},
            "readinessProbe": {
                "httpGet": {"path": "/readyz", "port": 6443, "scheme": "HTTPS"},
                "periodSeconds": 2,
                "timeoutSeconds": 2,
                "failureThreshold": 2,
            },
        })
    }

    pub(super) fn machine_template(&self, name: &str, placement: &Value) -> Value {
        let disk = json!({
            "metadata": {"name": "root"},
            "spec": {
                "source": {"registry": {"url": self.image}},
                "storage": {"resources": {"requests": {"storage": "20Gi"}}},
            },
        });
        let mut machine = json!({
            "domain": {
                "cpu": {"cores": 2},
                "memory": {"guest": "4Gi"},
                "devices": {
                    "disks": [{"name": "root", "disk": {"bus": "virtio"}}],
                    "interfaces": [{"name": "default", "bridge": {}}],
                },
            },
            "evictionStrategy": "External",
            "networks": [{"name": "default", "pod": {}}],
            "volumes": [{"name": "root", "dataVolume": {"name": "root"}}],
        });
        crate::cluster::merge(&mut machine, placement);
        let spec = json!({"template": {"spec": {
            // Skip CAPK's SSH bootstrap check.
            "virtualMachineBootstrapCheck": {"checkStrategy": "none"},
            "virtualMachineTemplate": {
                "metadata": {"namespace": self.external_namespace.unwrap_or(self.namespace)},
                "spec": {
                    "runStrategy": "Always",
                    "dataVolumeTemplates": [disk],
                    "template": {"spec": machine},
                },
            },
        }}});
        self.object(
            INFRASTRUCTURE,
            "v1alpha1",
            "KubevirtMachineTemplate",
            name,
            &spec,
        )
    }

    /// Wraps the operator's flannel manifests for a ClusterResourceSet.
    pub(super) fn pod_network(&self, api: (&str, u16)) -> anyhow::Result<Value> {
        let cluster: GuestCluster = serde_json::from_value(json!({
            "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster",
            "metadata": {"namespace": self.namespace, "name": self.name, "uid": "peer"},
            "spec": {
                "version": self.version,
                "image": {"registry": self.image.trim_start_matches("docker://")},
                "network": {"podCIDR": POD_CIDR, "serviceCIDR": SERVICE_CIDR},
            },
        }))?;
        let desired = Desired::parse(&cluster, &Settings::default())
            .map_err(|errors| anyhow::anyhow!("{}", errors.0.join("; ")))?;
        // A ClusterResourceSet does not accept a List.
        let objects: Vec<_> = manifests::flannel(&desired, api)
            .iter()
            .map(Value::to_string)
            .collect();
        Ok(json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"namespace": self.namespace, "name": "pod-network"},
            "data": {"objects": objects.join("\n---\n")},
        }))
    }

    fn pod_network_set(&self) -> Value {
        let spec = json!({
            "clusterSelector": {"matchLabels": {"pod-network": self.name}},
            "resources": [{"kind": "ConfigMap", "name": "pod-network"}],
        });
        self.object(
            "addons.cluster.x-k8s.io",
            "v1beta2",
            "ClusterResourceSet",
            "pod-network",
            &spec,
        )
    }
}

fn node_registration() -> Value {
    json!({"nodeRegistration": {"criSocket": "unix:///run/containerd/containerd.sock"}})
}
