//! Reads worker pools from MachineDeployments.

use std::collections::BTreeMap;

use guestcluster_api::labels::{self, Role};
use guestcluster_api::spec::{Rollout, WorkerPool};
use serde_json::Value;

use super::objects::{ImportError, Objects};
use super::value::{number, parsed, text, vmi_spec};
use super::{kubeadm, machine, node};

/// Returns one pool per MachineDeployment, in input order.
pub(super) fn pools(all: &Objects<'_>, cluster: &Value) -> Result<Vec<WorkerPool>, ImportError> {
    let deployments = all.of_kind("MachineDeployment");
    deployments
        .map(|deployment| pool(all, cluster, deployment))
        .collect()
}

/// Returns the MachineDeployment's name without the cluster prefix.
pub(super) fn name(cluster: &Value, deployment: &Value) -> String {
    let full = text(deployment, "/metadata/name").unwrap_or_default();
    let cluster = text(cluster, "/metadata/name").unwrap_or_default();
    let short = full
        .strip_prefix(&cluster)
        .and_then(|rest| rest.strip_prefix('-'));
    short.unwrap_or(&full).to_owned()
}

fn pool(all: &Objects<'_>, cluster: &Value, deployment: &Value) -> Result<WorkerPool, ImportError> {
    let machine = &deployment["spec"]["template"];
    let referred = |path: &str| text(machine, path).unwrap_or_default();
    let template = all.named(
        "KubevirtMachineTemplate",
        &referred("/spec/infrastructureRef/name"),
    )?;
    let config = all.named(
        "KubeadmConfigTemplate",
        &referred("/spec/bootstrap/configRef/name"),
    )?;
    let vmi = vmi_spec(template);
    let hardware = machine::machine(template, Role::Worker);
    Ok(WorkerPool {
        name: name(cluster, deployment),
        replicas: number(deployment, "/spec/replicas").unwrap_or(1),
        node: node::read(&config["spec"]["template"]["spec"], Some(&hardware)),
        machine: hardware,
        devices: machine::devices(vmi),
        max_per_host: None,
        size: None,
        image: None,
        autoscaling: None,
        labels: node_labels(config, machine),
        taints: parsed(
            config,
            "/spec/template/spec/joinConfiguration/nodeRegistration/taints",
        ),
        placement: machine::placement(vmi),
        rollout: rollout(deployment),
        drain_timeout_seconds: kubeadm::drain_timeout(machine),
    })
}

/// Collects labels set by the kubelet or propagated by Cluster API.
fn node_labels(config: &Value, machine: &Value) -> BTreeMap<String, String> {
    let path = "/spec/template/spec/joinConfiguration/nodeRegistration/kubeletExtraArgs";
    let arguments = kubeadm::arguments(config.pointer(path));
    let by_kubelet = arguments.get("node-labels").map(String::as_str);
    let pairs = by_kubelet.unwrap_or_default().split(',');
    let mut labels: BTreeMap<String, String> = pairs
        .filter_map(|pair| pair.split_once('='))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
    let propagated: BTreeMap<String, String> = parsed(machine, "/metadata/labels");
    labels.extend(propagated);
    labels.retain(|key, _| key != labels::POOL && !key.starts_with("cluster.x-k8s.io/"));
    labels
}

fn rollout(deployment: &Value) -> Rollout {
    let spec = &deployment["spec"];
    Rollout {
        paused: spec["paused"] == true,
        ..parsed(
            spec.get("rollout").unwrap_or(spec),
            "/strategy/rollingUpdate",
        )
    }
}
