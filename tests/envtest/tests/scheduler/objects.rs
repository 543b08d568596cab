//! Creates scenarios as API objects and reads the scheduler's decisions.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, stream};
use guestcluster_capacity::{InitContainer, PodShape, Requests};
use guestcluster_placement::Toleration;
use k8s_openapi::api::core::v1::{Node, Pod, ServiceAccount};
use k8s_openapi::api::node::v1::RuntimeClass;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::scheduler::pods::{ExistingPod, RUNTIME_CLASS, launcher_shape, overhead};
use crate::scheduler::scenarios::{Candidate, PendingMachine, Scenario};

const NAMESPACE: &str = "default";
/// Scheduling all Pods usually takes seconds.
const SCHEDULING_TIMEOUT: Duration = Duration::from_secs(120);
/// Device plugin resources that every KubeVirt host advertises.
const KUBEVIRT_DEVICES: [&str; 3] = ["kvm", "tun", "vhost-net"];

/// Creates the Nodes, their existing Pods, and one probe Pod per host.
pub async fn create_all(client: &Client, scenarios: &[Scenario]) {
    let accounts = Api::<ServiceAccount>::namespaced(client.clone(), NAMESPACE);
    create(&accounts, &json!({ "metadata": { "name": "default" } })).await;
    let runtime = json!({
        "metadata": { "name": RUNTIME_CLASS },
        "handler": RUNTIME_CLASS,
        "overhead": { "podFixed": amounts(&overhead()) },
    });
    create(&Api::<RuntimeClass>::all(client.clone()), &runtime).await;
    let candidates = scenarios.iter().flat_map(|scenario| {
        scenario
            .candidates
            .iter()
            .map(move |candidate| (scenario, candidate))
    });
    stream::iter(candidates)
        .for_each_concurrent(16, |(scenario, candidate)| {
            create_host(client, &scenario.machine, candidate)
        })
        .await;
}

async fn create_host(client: &Client, machine: &PendingMachine, candidate: &Candidate) {
    let pods = Api::<Pod>::namespaced(client.clone(), NAMESPACE);
    create(&Api::<Node>::all(client.clone()), &node(candidate)).await;
    for (index, pod) in candidate.pods.iter().enumerate() {
        let name = format!("{}-{index}", candidate.host.name);
        create(&pods, &existing_pod(&name, &candidate.host.name, pod)).await;
        if pod.failed {
            let failed = Patch::Merge(json!({ "status": { "phase": "Failed" } }));
            let parameters = PatchParams::default();
            let patched = pods.patch_status(&name, &parameters, &failed).await;
            patched.unwrap();
        }
    }
    create(&pods, &probe(machine, &candidate.host.name)).await;
}

async fn create<K>(api: &Api<K>, object: &Value)
where
    K: Clone + DeserializeOwned + Serialize + std::fmt::Debug,
{
    let typed = serde_json::from_value(object.clone()).unwrap();
    let created = api.create(&PostParams::default(), &typed).await;
    created.unwrap_or_else(|error| panic!("{error}: {object:#}"));
}

/// Waits for the decision on each host's probe Pod: bound, or the scheduler's message.
pub async fn decisions(
    client: &Client,
    scenarios: &[Scenario],
) -> BTreeMap<String, Result<(), String>> {
    let pods = Api::<Pod>::namespaced(client.clone(), NAMESPACE);
    let hosts: usize = scenarios
        .iter()
        .map(|scenario| scenario.candidates.len())
        .sum();
    let all = async {
        loop {
            let probes = ListParams::default().labels("probed-host");
            let probes = pods.list(&probes).await.unwrap();
            let decisions = probes
                .iter()
                .filter_map(decision)
                .collect::<BTreeMap<_, _>>();
            if decisions.len() == hosts {
                return decisions;
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    tokio::time::timeout(SCHEDULING_TIMEOUT, all).await.unwrap()
}

fn decision(probe: &Pod) -> Option<(String, Result<(), String>)> {
    let host = probe.labels()["probed-host"].clone();
    if let Some(bound) = probe.spec.as_ref()?.node_name.as_ref() {
        assert_eq!(*bound, host);
        return Some((host, Ok(())));
    }
    let mut conditions = probe.status.as_ref()?.conditions.iter().flatten();
    let unschedulable =
        conditions.find(|condition| condition.reason.as_deref() == Some("Unschedulable"));
    Some((
        host,
        Err(unschedulable?.message.clone().unwrap_or_default()),
    ))
}

fn amounts(requests: &Requests) -> Value {
    let amounts = requests
        .iter()
        .map(|(n, q)| (n.to_owned(), q.to_string().into()));
    Value::Object(amounts.collect())
}

fn node(candidate: &Candidate) -> Value {
    let host = &candidate.host;
    let taints = host
        .taints
        .iter()
        .map(|taint| json!({ "key": taint.key, "value": taint.value, "effect": taint.effect }));
    let mut allocatable = amounts(&host.allocatable.iter().map(|(n, q)| (n, *q)).collect());
    for device in KUBEVIRT_DEVICES {
        allocatable[format!("devices.kubevirt.io/{device}")] = "1k".into();
    }
    let ready = if host.ready { "True" } else { "Unknown" };
    json!({
        "metadata": { "name": host.name, "labels": host.labels },
        "spec": {
            "unschedulable": host.unschedulable,
            "taints": taints.collect::<Vec<_>>(),
        },
        "status": {
            "allocatable": allocatable, "capacity": allocatable,
            "conditions": [{ "type": "Ready", "status": ready }],
        },
    })
}

/// Builds a container. The API server requires limits for huge pages and devices.
fn container(name: &str, requests: &Requests) -> Value {
    let limited = |name: &str| name.starts_with("hugepages-") || name.contains('/');
    let limits = requests.iter().filter(|(name, _)| limited(name));
    json!({
        "name": name, "image": "none",
        "resources": { "requests": amounts(requests), "limits": amounts(&limits.collect()) },
    })
}

fn init_container(index: usize, init: &InitContainer) -> Value {
    let mut container = container(&format!("init-{index}"), &init.requests);
    if init.is_sidecar {
        container["restartPolicy"] = "Always".into();
    }
    container
}

fn spec(shape: &PodShape) -> Value {
    let containers = shape.containers.iter().enumerate();
    let containers = containers.map(|(index, requests)| container(&format!("c-{index}"), requests));
    let init = shape.init.iter().enumerate();
    let mut spec = json!({
        "containers": containers.collect::<Vec<_>>(),
        "initContainers": init.map(|(index, init)| init_container(index, init)).collect::<Vec<_>>(),
    });
    if shape.pod_level != Requests::new() {
        spec["resources"] = json!({ "requests": amounts(&shape.pod_level) });
    }
    if shape.overhead != Requests::new() {
        spec["runtimeClassName"] = RUNTIME_CLASS.into();
    }
    spec
}

/// The anti-affinity selects the control-plane role.
fn labels(anti_affine: bool) -> Value {
    json!({ "guest": "prod", "role": if anti_affine { "control-plane" } else { "worker" } })
}

fn existing_pod(name: &str, host: &str, pod: &ExistingPod) -> Value {
    let mut spec = spec(&pod.shape);
    spec["nodeName"] = host.into();
    let labels = if pod.is_peer {
        spec["affinity"] = json!({ "podAntiAffinity": anti_affinity() });
        labels(true)
    } else {
        json!({})
    };
    json!({ "metadata": { "name": name, "labels": labels }, "spec": spec })
}

fn anti_affinity() -> Value {
    json!({ "requiredDuringSchedulingIgnoredDuringExecution": [{
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": { "matchLabels": labels(true) },
    }]})
}

/// Builds the machine's launcher Pod, pinned to `host`.
fn probe(machine: &PendingMachine, host: &str) -> Value {
    let shape = launcher_shape(&machine.launcher);
    assert_eq!(shape.requests(), machine.launcher.requests());
    let mut spec = spec(&shape);
    for device in KUBEVIRT_DEVICES {
        let name = format!("devices.kubevirt.io/{device}");
        spec["containers"][0]["resources"]["limits"][name] = "1".into();
    }
    spec["affinity"] = json!({ "nodeAffinity": {
        "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [{
            "matchFields": [{ "key": "metadata.name", "operator": "In", "values": [host] }],
        }]},
    }});
    if machine.anti_affine {
        spec["affinity"]["podAntiAffinity"] = anti_affinity();
    }
    let mut selector = json!(machine.requirements.node_selector);
    for label in ["kubevirt.io/schedulable", "kubevirt.io/cpumanager"] {
        selector[label] = "true".into();
    }
    spec["nodeSelector"] = selector;
    let tolerations = machine.requirements.tolerations.iter().map(toleration);
    spec["tolerations"] = tolerations.collect();
    let mut labels = labels(machine.anti_affine);
    labels["probed-host"] = host.into();
    json!({ "metadata": { "name": format!("ask-{host}"), "labels": labels }, "spec": spec })
}

fn toleration(toleration: &Toleration) -> Value {
    let operator = if toleration.exists { "Exists" } else { "Equal" };
    let mut rendered = json!({ "operator": operator, "value": toleration.value });
    if let Some(key) = &toleration.key {
        rendered["key"] = json!(key);
    }
    if let Some(effect) = &toleration.effect {
        rendered["effect"] = json!(effect);
    }
    rendered
}
