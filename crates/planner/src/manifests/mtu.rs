//! Renders the Deployment that measures the MTU.

use std::collections::BTreeMap;

use guestcluster_api::status::GuestClusterStatus;
use serde_json::{Value, json};

use super::flannel;
use crate::model::desired::Desired;
use crate::model::observed::Observed;

/// Name of the check's Deployment in `kube-system`, and value of its label `k8s-app`.
pub const CHECK: &str = "guestcluster-mtu-check";

const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";

/// Returns the MTU of the machines' primary interface, if it is set or has been measured.
pub fn machine(desired: &Desired, status: &GuestClusterStatus) -> Option<u16> {
    desired
        .network
        .mtu
        .machine
        .or(status.mtu.map(|mtu| mtu.machine))
}

/// Returns `MACHINE=ADDRESS` by host. The oldest VMI is chosen, because it is least likely to be booting.
pub(crate) fn targets(observed: &Observed) -> BTreeMap<&str, String> {
    let mut vmis: Vec<_> = observed.vmis.iter().collect();
    vmis.retain(|(_, vmi)| vmi.phase == "Running" && !vmi.meta.deleting);
    vmis.sort_by_key(|(_, vmi)| vmi.meta.created);
    let mut targets = BTreeMap::new();
    for (name, vmi) in vmis {
        if let (Some(host), Some(address)) = (&vmi.host, &vmi.address) {
            targets
                .entry(host.as_str())
                .or_insert_with(|| format!("{name}={address}"));
        }
    }
    targets
}

/// Renders the check, if it is enabled. flannel's image has a shell, `ping` and `ip`.
pub(crate) fn deployment(desired: &Desired, observed: &Observed) -> Option<Value> {
    if !desired.network.mtu.verify {
        return None;
    }
    let labels = json!({ "k8s-app": CHECK });
    let tolerations = [
        CONTROL_PLANE,
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/network-unavailable",
    ]
    .map(|key| json!({ "key": key, "operator": "Exists", "effect": "NoSchedule" }));
    let container = json!({
        "name": "check",
        "image": flannel::image(desired),
        "imagePullPolicy": "IfNotPresent",
        "command": ["/bin/sh", "-c", include_str!("mtu/check.sh"), CHECK],
        "args": targets(observed).into_values().collect::<Value>(),
        "env": [{ "name": "NODE", "valueFrom": { "fieldRef": { "fieldPath": "spec.nodeName" } } }],
        "resources": { "requests": { "cpu": "1m", "memory": "8Mi" } },
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"], "add": ["NET_RAW"] },
        },
    });
    Some(json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": { "name": CHECK, "namespace": "kube-system" },
        "spec": {
            "replicas": 1,
            "revisionHistoryLimit": 0,
            "selector": { "matchLabels": labels },
            "template": {
                "metadata": { "labels": labels },
                "spec": {
                    "hostNetwork": true,
                    "automountServiceAccountToken": false,
                    "terminationGracePeriodSeconds": 1,
                    "nodeSelector": { CONTROL_PLANE: "" },
                    "tolerations": tolerations,
                    "containers": [container],
                },
            },
        },
    }))
}
