//! A fake guest: its etcd, API objects and built-in controllers.

pub(crate) mod access;
mod kube_proxy;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::etcd::{Connectivity, Etcd};
use crate::objects::{Objects, now};
use crate::user_data::FirstBoot;
use crate::world::Key;

const ROLE: &str = "node-role.kubernetes.io/control-plane";
const NOT_READY: &str = "node.kubernetes.io/not-ready";
const SYSTEM: &str = "/api/v1/namespaces/kube-system";
const NODES: &str = "/api/v1/nodes/";
/// kubeadm's default.
const COREDNS_REPLICAS: usize = 2;

/// The state of a fake guest.
#[derive(Clone, Debug)]
pub struct Guest {
    /// The GuestCluster.
    pub cluster: Key,
    /// The public key hashes of the CAs that have signed.
    pub ca_hashes: BTreeSet<String>,
    /// The etcd cluster.
    pub etcd: Etcd,
    /// The API objects.
    pub objects: Objects,
    /// The last heartbeat of each kubelet.
    pub heartbeats: BTreeMap<String, Instant>,
    /// When the controllers last ran.
    pub last_sync: Instant,
}

/// Machines whose etcd is connected, and since when.
pub type Connected = BTreeMap<String, Instant>;

impl Connectivity for Connected {
    fn since(&self, machine: &str) -> Option<Instant> {
        self.get(machine).copied()
    }
}

impl Guest {
    /// Writes kubeadm-config and the bootstrap token, as `kubeadm init` does first.
    pub fn init(&mut self, cluster: &Value, boot: &FirstBoot) {
        let configuration = json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": { "name": "kubeadm-config", "namespace": "kube-system" },
            "data": { "ClusterConfiguration": cluster.to_string() },
        });
        let key = format!("{SYSTEM}/configmaps/kubeadm-config");
        self.objects.put(&key, configuration);
        self.init_access(boot);
        if let Some((id, secret)) = boot.token.split_once('.') {
            let expires = now() + SignedDuration::from_mins(1);
            let encoded = |text: &str| json!(STANDARD.encode(text));
            let token = json!({
                "apiVersion": "v1", "kind": "Secret", "type": "bootstrap.kubernetes.io/token",
                "metadata": { "name": format!("bootstrap-token-{id}"), "namespace": "kube-system" },
                "data": {
                    "token-id": encoded(id),
                    "token-secret": encoded(secret),
                    "expiration": encoded(&expires.to_string()),
                },
            });
            let key = format!("{SYSTEM}/secrets/bootstrap-token-{id}");
            self.objects.put(&key, token);
        }
    }

    /// Installs CoreDNS and then kube-proxy, as `kubeadm init` does last.
    pub fn add_addons(&mut self, version: &str) {
        let meta = |name: &str| json!({ "name": name, "namespace": "kube-system" });
        let template = |name: &str, image: String| json!({ "metadata": {}, "spec": { "containers": [{ "name": name, "image": image }] } });
        let core_dns = json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": meta("coredns"),
            "spec": { "template": template(
                "coredns", "registry.k8s.io/coredns/coredns:v1.14.2".to_owned(),
            )},
        });
        let proxy = json!({
            "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": meta("kube-proxy"),
            "spec": { "template": template(
                "kube-proxy", format!("registry.k8s.io/kube-proxy:{version}"),
            )},
        });
        let mut slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": meta("kube-dns"),
            "addressType": "IPv4", "endpoints": [{ "addresses": ["10.200.0.2"] }],
        });
        slice["metadata"]["labels"] = json!({ "kubernetes.io/service-name": "kube-dns" });
        let slices = "/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices";
        self.objects.put(&format!("{slices}/kube-dns"), slice);
        let apps = "/apis/apps/v1/namespaces/kube-system";
        self.objects
            .put(&format!("{apps}/deployments/coredns"), core_dns);
        self.objects
            .put(&format!("{apps}/daemonsets/kube-proxy"), proxy);
    }

    /// Returns the Kubernetes version in kubeadm-config.
    pub fn version(&self) -> String {
        let map = self
            .objects
            .get(&format!("{SYSTEM}/configmaps/kubeadm-config"));
        let text = map.and_then(|map| map["data"]["ClusterConfiguration"].as_str());
        let cluster: Value = serde_saphyr::from_str(text.unwrap_or_default()).unwrap_or_default();
        cluster["kubernetesVersion"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    }

    /// Returns whether `<id>.<secret>` is a valid bootstrap token.
    pub fn accepts_token(&self, token: &str) -> bool {
        let (id, secret) = token.split_once('.').unwrap_or_default();
        let key = format!("{SYSTEM}/secrets/bootstrap-token-{id}");
        let Some(found) = self.objects.get(&key) else {
            return false;
        };
        text(found, "token-secret").is_some_and(|known| known == secret)
            && expiry(found).is_none_or(|expires| expires > now())
    }

    /// Registers a Node and its static Pods.
    pub fn register(&mut self, boot: &FirstBoot, address: &str, version: &str) {
        let name = &boot.name;
        let mut labels = json!({
            "kubernetes.io/hostname": name, "kubernetes.io/os": "linux",
            "kubernetes.io/arch": "amd64", "beta.kubernetes.io/os": "linux",
            "beta.kubernetes.io/arch": "amd64",
        });
        for (key, value) in &boot.labels {
            labels[key] = json!(value);
        }
        let mut taints = boot.taints.as_array().cloned().unwrap_or_default();
        taints.push(json!({ "key": NOT_READY, "effect": "NoSchedule" }));
        let node = json!({
            "apiVersion": "v1", "kind": "Node",
            "metadata": { "name": name, "labels": labels, "annotations": {
                "volumes.kubernetes.io/controller-managed-attach-detach": "true",
            }},
            "spec": { "providerID": format!("kubevirt://{name}"), "taints": taints },
            "status": {
                "addresses": [{ "type": "InternalIP", "address": address }],
                "conditions": [condition(false)],
                "nodeInfo": { "kubeletVersion": version, "operatingSystem": "linux",
                    "architecture": "amd64" },
            },
        });
        let key = format!("{NODES}{name}");
        if self.objects.get(&key).is_none() {
            self.objects.put(&key, node);
        }
        let statics = [
            "etcd",
            "kube-apiserver",
            "kube-controller-manager",
            "kube-scheduler",
        ];
        for component in statics.iter().filter(|_| boot.is_control_plane()) {
            let meta = json!({
                "annotations": { "kubernetes.io/config.mirror": "1" },
                "labels": { "component": component, "tier": "control-plane" },
            });
            self.run_pod(&format!("{component}-{name}"), name, meta);
        }
    }

    /// Labels and taints a control-plane Node.
    pub fn mark_control_plane(&mut self, boot: &FirstBoot) {
        self.objects
            .update(&format!("{NODES}{}", boot.name), |node| {
                let labels = &mut node["metadata"]["labels"];
                labels[ROLE] = json!("");
                labels["node.kubernetes.io/exclude-from-external-load-balancers"] = json!("");
                taint(node, ROLE, true);
            });
    }

    /// Writes the first status of a kubelet that has started. Until then, the Node keeps that of the
    /// previous boot. Later heartbeats only renew the Lease.
    pub(crate) fn report_boot(&mut self, name: &str, boot_id: &str) {
        let key = format!("{NODES}{name}");
        let is_stale = |node: &Value| node["status"]["nodeInfo"]["bootID"] != boot_id;
        if self.objects.get(&key).is_some_and(is_stale) {
            self.objects.update(&key, |node| {
                node["status"]["nodeInfo"]["bootID"] = json!(boot_id);
                node["status"]["conditions"][0]["lastHeartbeatTime"] = json!(now().to_string());
            });
        }
    }

    /// Updates Node readiness, deletes expired tokens and orphaned Pods, and runs kubeadm's add-ons.
    pub fn run_controllers(&mut self, grace: Duration) {
        let network = "/apis/apps/v1/namespaces/kube-flannel/daemonsets/kube-flannel";
        let connected = self.objects.get(network).is_some();
        let last_sync = self.last_sync;
        self.heartbeats
            .retain(|_, heartbeat| last_sync.duration_since(*heartbeat) < grace);
        for name in self.nodes() {
            let heartbeat = self.heartbeats.get(&name);
            let ready = connected && heartbeat.is_some();
            // Only a kubelet that runs can make its Node ready.
            let can_change = !ready || heartbeat == Some(&last_sync);
            self.objects.update(&format!("{NODES}{name}"), |node| {
                if can_change && is_ready(node) != ready {
                    node["status"]["conditions"] = json!([condition(ready)]);
                    taint(node, NOT_READY, !ready);
                }
            });
        }
        let expired: Vec<String> = self
            .objects
            .with_prefix(&format!("{SYSTEM}/secrets/bootstrap-token-"))
            .filter(|(_, token)| expiry(token).is_some_and(|expires| expires <= now()))
            .map(|(key, _)| key.clone())
            .collect();
        for key in expired {
            self.objects.remove(&key);
        }
        self.sign_cluster_info();
        self.roll_out_kube_proxy();
        self.place_pods();
    }

    fn place_pods(&mut self) {
        let nodes = self.nodes();
        let pods = format!("{SYSTEM}/pods/");
        let orphans: Vec<String> = self
            .objects
            .with_prefix(&pods)
            .filter(|(_, pod)| !nodes.iter().any(|node| pod["spec"]["nodeName"] == **node))
            .map(|(key, _)| key.clone())
            .collect();
        for key in orphans {
            self.objects.remove(&key);
        }
        let deployment = "/apis/apps/v1/namespaces/kube-system/deployments/coredns";
        let running = self.objects.with_prefix(&format!("{pods}coredns-")).count();
        if self.objects.get(deployment).is_none() || running >= COREDNS_REPLICAS {
            return;
        }
        let is_schedulable = |name: &&String| {
            let node = self.objects.get(&format!("{NODES}{name}"));
            node.is_some_and(|node| is_ready(node) && node["spec"]["unschedulable"] != true)
        };
        let Some(node) = nodes.iter().rfind(is_schedulable) else {
            return;
        };
        let owner = json!({ "ownerReferences": [{ "apiVersion": "apps/v1", "kind": "ReplicaSet",
            "name": "coredns", "uid": "coredns", "controller": true }] });
        let name = format!("coredns-{:08x}", rand::random::<u32>());
        self.run_pod(&name, node, owner);
    }

    fn run_pod(&mut self, name: &str, node: &str, mut metadata: Value) {
        metadata["name"] = json!(name);
        metadata["namespace"] = json!("kube-system");
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": metadata,
            "spec": { "nodeName": node }, "status": { "phase": "Running" },
        });
        self.objects.put(&format!("{SYSTEM}/pods/{name}"), pod);
    }

    /// Returns whether a Node is cordoned, and runs only DaemonSet and static Pods.
    pub(crate) fn is_drained(&self, name: &str) -> bool {
        let node = self.objects.get(&format!("{NODES}{name}"));
        let all = self.objects.with_prefix("/api/v1/namespaces/");
        let mut pods = all.filter(|(_, pod)| pod["spec"]["nodeName"] == name);
        let stays = |meta: &Value| {
            meta["ownerReferences"][0]["kind"] == "DaemonSet"
                || meta["annotations"]["kubernetes.io/config.mirror"].is_string()
        };
        node.is_some_and(|node| node["spec"]["unschedulable"] == true)
            && pods.all(|(_, pod)| stays(&pod["metadata"]))
    }

    /// Returns the Node names.
    pub fn nodes(&self) -> Vec<String> {
        let keys = self.objects.with_prefix(NODES).map(|(key, _)| key);
        keys.filter_map(|key| key.strip_prefix(NODES).map(str::to_owned))
            .collect()
    }

    /// Returns the bootstrap token IDs.
    pub fn tokens(&self) -> Vec<String> {
        let prefix = format!("{SYSTEM}/secrets/bootstrap-token-");
        let keys = self.objects.with_prefix(&prefix).map(|(key, _)| key);
        keys.filter_map(|key| key.strip_prefix(&prefix).map(str::to_owned))
            .collect()
    }
}

fn condition(ready: bool) -> Value {
    let (status, reason) = if ready {
        ("True", "KubeletReady")
    } else {
        ("False", "KubeletNotReady")
    };
    json!({ "type": "Ready", "status": status, "reason": reason,
        "lastTransitionTime": now().to_string(), "lastHeartbeatTime": now().to_string() })
}

fn is_ready(node: &Value) -> bool {
    let conditions = node["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    conditions.any(|c| c["type"] == "Ready" && c["status"] == "True")
}

fn taint(node: &mut Value, key: &str, on: bool) {
    let taints = node["spec"]["taints"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let mut taints: Vec<Value> = taints
        .into_iter()
        .filter(|taint| taint["key"] != key)
        .collect();
    if on {
        taints.push(json!({ "key": key, "effect": "NoSchedule" }));
    }
    if let Some(spec) = node["spec"].as_object_mut() {
        if taints.is_empty() {
            spec.remove("taints");
        } else {
            spec.insert("taints".to_owned(), json!(taints));
        }
    }
}

/// Decodes a Secret value.
fn text(secret: &Value, key: &str) -> Option<String> {
    let encoded = secret["data"][key].as_str()?;
    String::from_utf8(STANDARD.decode(encoded).ok()?).ok()
}

fn expiry(token: &Value) -> Option<Timestamp> {
    text(token, "expiration")?.parse().ok()
}
