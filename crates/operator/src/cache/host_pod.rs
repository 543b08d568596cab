//! A compact Pod type for caching the requests of every running Pod.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_capacity::{InitContainer, NotAQuantity, PodShape, Requests};
use k8s_openapi::api::core::v1::{ContainerPort, Pod};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::api::ObjectMeta;
use kube::{Resource, ResourceExt};
use serde::Deserialize;

use crate::cache::views::slim;

/// Field selector for scheduled Pods that have not terminated.
pub const ACTIVE_PODS_SELECTOR: &str =
    "spec.nodeName!=,status.phase!=Succeeded,status.phase!=Failed";

/// A Pod's host and effective requests. Containers are summed during deserialization.
///
/// # Caveats
/// - Pod-level resizes (`status.resources`) are ignored.
/// - Devices from ResourceClaims are not counted.
#[derive(Resource, Deserialize, Clone, Debug, Default, PartialEq)]
#[resource(inherit = Pod)]
#[serde(try_from = "RawPod")]
pub struct HostPod {
    /// Metadata.
    pub metadata: ObjectMeta,
    /// The host.
    pub host: Box<str>,
    /// Effective requests, as the scheduler counts them.
    pub requests: Requests,
    /// The protocols and ports that it has on its host.
    pub host_ports: Box<[(String, u16)]>,
}

/// Strips a Pod's metadata to its name. Only launcher Pods keep our labels, so that importer Pods
/// do not count as machines.
pub fn slim_pod(pod: &mut HostPod) {
    let is_launcher = pod
        .labels()
        .get(labels::KUBEVIRT_APP)
        .is_some_and(|app| app == labels::KUBEVIRT_LAUNCHER);
    slim(pod);
    let meta = &mut pod.metadata;
    meta.uid = None;
    meta.annotations = None;
    meta.creation_timestamp = None;
    meta.labels = meta
        .labels
        .take()
        .filter(|labels| is_launcher && !labels.is_empty());
}

type ResourceList = BTreeMap<String, Quantity>;

fn parse_requests(resources: &ResourceList) -> Result<Requests, NotAQuantity> {
    resources
        .iter()
        .map(|(name, amount)| Ok((name, amount.0.parse()?)))
        .collect()
}

/// The Pod fields that determine its requests.
#[derive(Deserialize)]
struct RawPod {
    metadata: ObjectMeta,
    #[serde(default)]
    spec: Spec,
    #[serde(default)]
    status: Status,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    node_name: Box<str>,
    containers: Vec<Container>,
    init_containers: Vec<Container>,
    resources: Resources,
    overhead: ResourceList,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct Container {
    name: String,
    restart_policy: Option<String>,
    ports: Vec<ContainerPort>,
    resources: Resources,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Resources {
    requests: ResourceList,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct Status {
    container_statuses: Vec<ContainerStatus>,
    init_container_statuses: Vec<ContainerStatus>,
    conditions: Vec<Condition>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct ContainerStatus {
    name: String,
    /// Currently applied to the container.
    resources: Option<Resources>,
    /// Allocated by the kubelet.
    allocated_resources: ResourceList,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Condition {
    #[serde(rename = "type")]
    type_: String,
    reason: String,
}

impl TryFrom<RawPod> for HostPod {
    type Error = NotAQuantity;

    fn try_from(pod: RawPod) -> Result<Self, NotAQuantity> {
        let status = &pod.status;
        let containers = pod.spec.containers.iter();
        let init = pod.spec.init_containers.iter().map(|container| {
            let is_sidecar = container.restart_policy.as_deref() == Some("Always");
            let statuses = if is_sidecar {
                &*status.init_container_statuses
            } else {
                &[]
            };
            Ok(InitContainer {
                requests: status.effective(container, statuses)?,
                is_sidecar,
            })
        });
        let shape = PodShape {
            containers: containers
                .map(|container| status.effective(container, &status.container_statuses))
                .collect::<Result<_, _>>()?,
            init: init.collect::<Result<_, _>>()?,
            pod_level: parse_requests(&pod.spec.resources.requests)?,
            overhead: parse_requests(&pod.spec.overhead)?,
        };
        let ports = pod
            .spec
            .containers
            .iter()
            .flat_map(|container| &container.ports);
        let ports = ports
            .filter_map(|port| Some((port.protocol.clone()?, port.host_port?.try_into().ok()?)));
        Ok(Self {
            host_ports: ports.collect(),
            metadata: pod.metadata,
            host: pod.spec.node_name,
            requests: shape.requests(),
        })
    }
}

impl Status {
    /// Returns the maximum of the desired, allocated and actual requests, ignoring an infeasible
    /// resize (`determineEffectiveRequests` in `k8s.io/component-helpers/resource`).
    fn effective(
        &self,
        container: &Container,
        statuses: &[ContainerStatus],
    ) -> Result<Requests, NotAQuantity> {
        let desired = parse_requests(&container.resources.requests)?;
        let same_name = |status: &&ContainerStatus| status.name == container.name;
        let status = statuses.iter().find(same_name);
        let Some((status, in_use)) = status.and_then(|s| Some((s, s.resources.as_ref()?))) else {
            return Ok(desired);
        };
        let mut requests = parse_requests(&in_use.requests)?;
        requests.raise(&parse_requests(&status.allocated_resources)?);
        if !self.cannot_be_resized() {
            requests.raise(&desired);
        }
        Ok(requests)
    }

    fn cannot_be_resized(&self) -> bool {
        let mut conditions = self.conditions.iter();
        conditions.any(|c| c.type_ == "PodResizePending" && c.reason == "Infeasible")
    }
}

#[cfg(test)]
mod tests {
    use guestcluster_api::labels;
    use guestcluster_capacity::{Launcher, Quantity};
    use kube::ResourceExt;
    use serde_json::{Value, json};

    use super::*;

    fn pod(spec: &Value, status: &Value) -> HostPod {
        let object = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {
                "name": "virt-launcher-a-cp-1-x7x2p", "namespace": "guests", "uid": "u",
                "labels": { labels::MACHINE: "a-cp-1", "kubevirt.io": "virt-launcher" },
                "annotations": { "kubevirt.io/domain": "a-cp-1" },
            },
            "spec": spec, "status": status,
        });
        let mut pod = serde_json::from_value(object).unwrap();
        slim_pod(&mut pod);
        pod
    }

    fn requests(cpu: &str, memory: &str) -> Value {
        json!({ "requests": { "cpu": cpu, "memory": memory } })
    }

    #[test]
    fn launcher_requests_match_model() {
        let mut compute = requests("4", "8984199168");
        compute["requests"]["ephemeral-storage"] = json!("50M");
        let log = json!({
            "name": "guest-console-log", "restartPolicy": "Always",
            "resources": requests("15m", "60M"),
        });
        let spec = json!({
            "nodeName": "host-1",
            "containers": [{ "name": "compute", "resources": compute }],
            "initContainers": [log],
        });
        let pod = pod(&spec, &json!({ "phase": "Running" }));
        let model = Launcher::new(4, Quantity::units(8 << 30));
        assert_eq!((&*pod.host, pod.requests), ("host-1", model.requests()));
    }

    #[test]
    fn resize_counts_larger_request() {
        let spec = json!({
            "nodeName": "host-1",
            "containers": [{ "name": "c", "resources": requests("1", "1Gi") }],
        });
        let status = |reason: &str| {
            json!({
                "conditions": [{ "type": "PodResizePending", "reason": reason }],
                "containerStatuses": [{
                    "name": "c",
                    "resources": requests("500m", "3Gi"),
                    "allocatedResources": { "cpu": "500m", "memory": "2Gi" },
                }],
            })
        };
        let cpu = |reason| pod(&spec, &status(reason)).requests.of("cpu").milli();
        assert_eq!(cpu("Deferred"), 1000, "a deferred resize counts");
        assert_eq!(
            cpu("Infeasible"),
            500,
            "an infeasible resize does not count"
        );
        let memory = pod(&spec, &status("Deferred")).requests.of("memory");
        assert_eq!(memory, Quantity::units(3 << 30));
    }

    #[test]
    fn keeps_only_name_and_own_labels() {
        let pod = pod(&json!({ "containers": [] }), &json!({}));
        let expected: ObjectMeta = serde_json::from_value(json!({
            "name": "virt-launcher-a-cp-1-x7x2p", "namespace": "guests",
            "labels": { labels::MACHINE: "a-cp-1" },
        }))
        .unwrap();
        assert_eq!(pod.metadata, expected);
        assert_eq!(pod.labels().len(), 1);
    }

    #[test]
    fn an_importer_pod_belongs_to_no_machine() {
        let labels = json!({ labels::MACHINE: "a-cp-1", "app": "containerized-data-importer" });
        let mut pod = serde_json::from_value(json!({ "metadata": { "labels": labels } })).unwrap();
        slim_pod(&mut pod);
        assert_eq!(pod.metadata.labels, None);
    }

    #[test]
    fn keeps_only_host_ports() {
        let ports = [None, Some(443)]
            .map(|port| json!({ "containerPort": 8443, "hostPort": port, "protocol": "TCP" }));
        let pod = pod(&json!({ "containers": [{ "ports": ports }] }), &json!({}));
        assert_eq!(*pod.host_ports, [("TCP".to_owned(), 443)]);
    }

    #[test]
    fn rejects_invalid_quantity() {
        let spec = json!({ "containers": [{ "name": "c", "resources": requests("much", "1") }] });
        let object = json!({ "metadata": {}, "spec": spec });
        let read = serde_json::from_value::<HostPod>(object);
        assert!(read.unwrap_err().to_string().contains("much"));
    }
}
