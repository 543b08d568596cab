//! State read from the guest's API.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The guest's Nodes, etcd Pods and kubeadm configuration.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Guest {
    /// The `host:port` that was queried.
    pub server: String,
    /// Nodes by name.
    pub nodes: BTreeMap<String, GuestNode>,
    /// kubeadm's static etcd Pods.
    pub etcd: Vec<EtcdPod>,
    /// kubeadm's ClusterConfiguration; null if there is none.
    pub configuration: Value,
}

/// A Node of the guest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuestNode {
    /// Whether the Node is Ready.
    pub ready: bool,
    /// Whether the Node is unschedulable.
    pub cordoned: bool,
    /// `spec.providerID`.
    pub provider_id: Option<String>,
    /// The kubelet's version.
    pub kubelet: String,
}

/// An etcd Pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdPod {
    /// Its Node.
    pub node: String,
    /// The member name from `--name`.
    pub member: Option<String>,
    /// Whether the Pod is Ready.
    pub ready: bool,
}

impl Guest {
    /// Summarises the guest's Nodes, etcd Pods and kubeadm ConfigMap.
    ///
    /// # Errors
    /// If the kubeadm configuration is not valid YAML.
    pub fn read(
        server: String,
        nodes: &[Node],
        pods: &[Pod],
        configuration: Option<&ConfigMap>,
    ) -> Result<Self, String> {
        let document = configuration
            .and_then(|map| map.data.as_ref()?.get("ClusterConfiguration"))
            .map(|text| serde_saphyr::from_str(text))
            .transpose()
            .map_err(|error| {
                let line = error.location().map_or(1, |at| at.line());
                format!("cannot parse kube-system/kubeadm-config: invalid YAML at line {line}")
            })?;
        let name = |node: &Node| node.metadata.name.clone().unwrap_or_default();
        Ok(Self {
            server,
            nodes: nodes.iter().map(|item| (name(item), node(item))).collect(),
            etcd: pods.iter().map(etcd_pod).collect(),
            configuration: document.unwrap_or(Value::Null),
        })
    }
}

fn node(node: &Node) -> GuestNode {
    let spec = node.spec.clone().unwrap_or_default();
    let status = node.status.clone().unwrap_or_default();
    let conditions = status.conditions.unwrap_or_default();
    GuestNode {
        ready: conditions
            .iter()
            .any(|condition| condition.type_ == "Ready" && condition.status == "True"),
        cordoned: spec.unschedulable == Some(true),
        provider_id: spec.provider_id,
        kubelet: status.node_info.map_or_default(|info| info.kubelet_version),
    }
}

fn etcd_pod(pod: &Pod) -> EtcdPod {
    let spec = pod.spec.clone().unwrap_or_default();
    let mut arguments = spec.containers.iter().flat_map(|container| {
        let command = container.command.iter().flatten();
        command.chain(container.args.iter().flatten())
    });
    let member = arguments.find_map(|argument| argument.strip_prefix("--name="));
    let status = pod.status.clone().unwrap_or_default();
    let conditions = status.conditions.unwrap_or_default();
    EtcdPod {
        node: spec.node_name.clone().unwrap_or_default(),
        member: member.map(str::to_owned),
        ready: conditions
            .iter()
            .any(|condition| condition.type_ == "Ready" && condition.status == "True"),
    }
}
