//! Renders metrics-server. Its names differ from upstream's, so that a tenant can run that beside it.

use guestcluster_api::spec::KubeletCertificates;
use serde_json::{Value, json};

use super::security::binding;
use super::sidecar::{grant, rbac_rule};
use crate::model::default_images::METRICS_SERVER;
use crate::model::desired::Desired;
use crate::model::observed::Observed;

const NAME: &str = "guestcluster-metrics-server";
const NAMESPACE: &str = "kube-system";
const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
const PORT: u16 = 10250;

/// Returns whether it is asked for, but could not verify the kubelets.
pub(crate) fn lacks_certificates(desired: &Desired) -> bool {
    is_requested(desired) && desired.security.effective_kubelet_certificates().is_none()
}

fn is_requested(desired: &Desired) -> bool {
    desired.source.spec.addons.metrics_server == Some(true)
        && desired.security.kubelet_certificates != Some(KubeletCertificates::SelfSigned)
}

/// The APIService is last, because it is registered only once the others are ready.
pub(crate) fn objects(desired: &Desired, observed: &Observed) -> Vec<Value> {
    if !is_requested(desired) || lacks_certificates(desired) {
        return Vec::new();
    }
    let metadata = json!({ "name": NAME, "namespace": NAMESPACE });
    let account = json!({ "kind": "ServiceAccount", "name": NAME, "namespace": NAMESPACE });
    let (labels, read) = (json!({ "k8s-app": NAME }), ["get", "list", "watch"]);
    let mut objects = vec![
        json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata }),
        binding(
            &format!("{NAME}:auth"),
            "system:auth-delegator",
            &json!([account]),
        ),
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": metadata,
            "roleRef": {
                "apiGroup": "rbac.authorization.k8s.io", "kind": "Role",
                "name": "extension-apiserver-authentication-reader",
            },
            "subjects": [account],
        }),
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
            "metadata": {
                "name": format!("{NAME}:reader"),
                "labels": { "rbac.authorization.k8s.io/aggregate-to-view": "true" },
            },
            "rules": [rbac_rule("metrics.k8s.io", &["nodes", "pods"], &read)],
        }),
    ];
    let rules = [
        rbac_rule("", &["nodes", "pods"], &read),
        rbac_rule("", &["nodes/metrics"], &["get"]),
    ];
    objects.extend(grant(&account, &rules));
    objects.extend([
        json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {
            "selector": labels,
            "ports": [{ "name": "https", "port": 443, "targetPort": PORT }],
        }}),
        json!({ "apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {
            "replicas": replicas(desired, observed),
            "selector": { "matchLabels": labels },
            "template": { "metadata": { "labels": labels }, "spec": pod(desired, &labels) },
        }}),
        json!({
            "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
            "metadata": { "name": "v1beta1.metrics.k8s.io" },
            "spec": {
                "group": "metrics.k8s.io", "version": "v1beta1", "service": metadata,
                "groupPriorityMinimum": 100, "versionPriority": 100,
                // It serves with a certificate that it makes at each start.
                "insecureSkipTLSVerify": true,
            },
        }),
    ]);
    objects
}

/// Nothing moves a running Pod, so the second one waits for a Node of its own.
fn replicas(desired: &Desired, observed: &Observed) -> u32 {
    let has_one_node = observed.guest.known().is_some_and(|guest| {
        let nodes = guest.nodes.values();
        nodes
            .filter(|node| node.labels.contains_key(CONTROL_PLANE))
            .count()
            < 2
    });
    desired
        .control_plane_size()
        .min(if has_one_node { 1 } else { 2 })
}

/// On the control plane, it needs no worker, and keeps none from being scaled down.
fn pod(desired: &Desired, labels: &Value) -> Value {
    let image = desired.source.spec.addons.metrics_server_image.as_deref();
    let probe = |path, seconds| json!({ "httpGet": { "path": path, "port": PORT, "scheme": "HTTPS" }, "periodSeconds": seconds, "timeoutSeconds": 5, "failureThreshold": 6 });
    // No namespace can be deleted while its API is down.
    let leaves = |taint| json!({ "key": taint, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 30 });
    json!({
        "nodeSelector": { CONTROL_PLANE: "" },
        "priorityClassName": "system-cluster-critical",
        "serviceAccountName": NAME,
        "tolerations": [
            { "key": CONTROL_PLANE, "operator": "Exists" },
            leaves("node.kubernetes.io/not-ready"),
            leaves("node.kubernetes.io/unreachable"),
        ],
        "topologySpreadConstraints": [{
            "maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule",
            "labelSelector": { "matchLabels": labels }, "matchLabelKeys": ["pod-template-hash"],
        }],
        "containers": [{
            "name": "metrics-server",
            "image": image.unwrap_or(METRICS_SERVER.of(desired)),
            "args": [
                "--cert-dir=/tmp", format!("--secure-port={PORT}"), "--metric-resolution=15s",
                "--kubelet-preferred-address-types=InternalIP", "--kubelet-use-node-status-port",
            ],
            "livenessProbe": probe("/livez", 20),
            "readinessProbe": probe("/readyz", 3),
            "resources": { "requests": { "cpu": "20m", "memory": "64Mi" } },
            "securityContext": {
                "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] },
                "readOnlyRootFilesystem": true, "runAsNonRoot": true, "runAsUser": 1000,
                "seccompProfile": { "type": "RuntimeDefault" },
            },
            "volumeMounts": [{ "name": "tmp", "mountPath": "/tmp" }],
        }],
        "volumes": [{ "name": "tmp", "emptyDir": {} }],
    })
}
