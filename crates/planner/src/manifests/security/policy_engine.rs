//! Renders kube-network-policies.

use guestcluster_api::spec::Cni;
use serde_json::{Value, json};

use crate::manifests::flannel;
use crate::model::default_images::POLICY_ENGINE;
use crate::model::desired::Desired;
use crate::model::observed::Observed;

const NAME: &str = "guestcluster-network-policies";
const QUEUE: &str = "98";

/// The engine outlasts the guest's last policy, so that the next one takes effect at once.
pub(crate) fn is_enabled(desired: &Desired, observed: &Observed) -> bool {
    let is_needed =
        desired.source.has_policy_engine || observed.security.has_policies == Some(true);
    desired.security.network_policies.unwrap_or(is_needed) && desired.cni == Cni::Flannel
}

pub(crate) fn objects(desired: &Desired, observed: &Observed) -> Vec<Value> {
    if !is_enabled(desired, observed) {
        return Vec::new();
    }
    let metadata = json!({ "name": NAME, "namespace": "kube-system" });
    let account = json!({ "kind": "ServiceAccount", "name": NAME, "namespace": "kube-system" });
    let (labels, verbs) = (json!({ "k8s-app": NAME }), ["list", "watch"]);
    vec![
        json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata }),
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "ClusterRole",
            "metadata": { "name": NAME },
            "rules": [
                { "apiGroups": [""], "resources": ["namespaces", "pods"], "verbs": verbs },
                { "apiGroups": ["networking.k8s.io"], "resources": ["networkpolicies"], "verbs": verbs },
            ],
        }),
        super::binding(NAME, NAME, &json!([account])),
        json!({ "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": metadata, "spec": {
            "selector": { "matchLabels": labels },
            "template": { "metadata": { "labels": labels }, "spec": {
                "hostNetwork": true,
                "priorityClassName": "system-node-critical",
                "serviceAccountName": NAME,
                "terminationGracePeriodSeconds": 15,
                "tolerations": [{ "operator": "Exists" }],
                "containers": containers(desired),
            }},
        }}),
    ]
}

fn containers(desired: &Desired) -> Value {
    let image = desired.source.spec.addons.network_policies_image.as_deref();
    let context = json!({
        "allowPrivilegeEscalation": false,
        "capabilities": { "drop": ["ALL"], "add": ["NET_ADMIN", "NET_RAW"] },
    });
    let probe =
        json!({ "exec": { "command": ["test", "-e", "/dev/shm/enforcing"] }, "timeoutSeconds": 5 });
    json!([
        {
            "name": "engine",
            "image": image.unwrap_or(POLICY_ENGINE.of(desired)),
            "command": ["/bin/netpol"],
            "args": [
                "--hostname-override=$(NODE)", "--metrics-bind-address=127.0.0.1:0", "--nfqueue-id", QUEUE,
                // The spec may name a later release, which fails open by default.
                "--fail-open=false",
            ],
            "env": [{ "name": "NODE", "valueFrom": { "fieldRef": { "fieldPath": "spec.nodeName" } } }],
            "resources": { "requests": { "cpu": "100m", "memory": "50Mi" } },
            "securityContext": context,
        },
        {
            "name": "rules",
            "image": flannel::image(desired),
            "command": ["/bin/sh", "-c", include_str!("rules.sh"), "rules", QUEUE],
            "readinessProbe": probe,
            "resources": { "requests": { "cpu": "5m", "memory": "8Mi" } },
            "securityContext": context,
        },
    ])
}
