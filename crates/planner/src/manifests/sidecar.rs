//! Renders a controller that runs beside a guest's VMs, with credentials for both clusters.

use guestcluster_api::labels;
use guestcluster_pki::{ClientProfile, KUBECONFIG_KEY};
use serde_json::{Value, json};

use crate::manifests;
use crate::model::action::{Kind, Object};
use crate::model::desired::Desired;
use crate::model::observed::Observed;

/// A controller's objects in creation order, apart from its Secret.
pub(crate) const KINDS: [Kind; 4] = [
    Kind::ServiceAccount,
    Kind::Role,
    Kind::RoleBinding,
    Kind::Deployment,
];
const KUBECONFIG_DIR: &str = "/var/run/secrets/guest";
const RBAC: &str = "rbac.authorization.k8s.io";
/// The images would run as root.
const USER: u32 = 65532;

/// What differs between controllers.
pub(crate) struct Parts<'a> {
    /// The name of all its objects.
    pub name: &'a str,
    /// The label that selects its Pod.
    pub label: &'a str,
    /// Its permissions in the guest's namespace.
    pub rules: Vec<Value>,
    pub containers: Vec<Value>,
}

impl Parts<'_> {
    /// Renders one of [`KINDS`]. Returns `None` for the Deployment until its Secret exists.
    pub(crate) fn render(
        &self,
        desired: &Desired,
        observed: &Observed,
        kind: Kind,
    ) -> Option<Object> {
        let (identity, name) = (&desired.identity, self.name);
        let mut body = match kind {
            Kind::ServiceAccount => json!({}),
            Kind::Role => json!({ "rules": self.rules }),
            Kind::RoleBinding => json!({
                "roleRef": { "apiGroup": RBAC, "kind": "Role", "name": name },
                "subjects": [{ "kind": "ServiceAccount", "name": name, "namespace": identity.namespace }],
            }),
            Kind::Deployment => {
                let renew_at = observed.secrets.get(name)?.renew_at.unwrap_or_default();
                let mut spec = self.deployment(&identity.name, &renew_at.to_string());
                desired.settings.helper_pods.apply(&mut spec["template"]);
                if let Some(ids) = observed.infra.pod_ids {
                    ids.apply(&mut spec["template"]["spec"]);
                }
                json!({ "spec": spec })
            }
            _ => return None,
        };
        body["apiVersion"] = json!(kind.api_version());
        body["kind"] = json!(kind.name());
        body["metadata"] = manifests::metadata(desired, name, &manifests::cluster_labels(desired));
        body["metadata"]["labels"][self.label] = json!(identity.name);
        Some(
            Object {
                kind,
                name: name.to_owned(),
                body,
            }
            .with_digest(),
        )
    }

    fn deployment(&self, cluster: &str, renew_at: &str) -> Value {
        let selector = json!({ self.label: cluster });
        json!({
            "replicas": 1,
            // There is no leader election, so two Pods must not overlap.
            "strategy": { "type": "Recreate" },
            // A container that crashes on start is ready for a moment.
            "minReadySeconds": 10,
            "revisionHistoryLimit": 1,
            "selector": { "matchLabels": selector },
            "template": {
                // The containers read the kubeconfig only once, so a new one must restart them.
                "metadata": { "labels": selector, "annotations": { labels::RENEW_AT: renew_at } },
                "spec": {
                    "serviceAccountName": self.name,
                    "enableServiceLinks": false,
                    "securityContext": {
                        "runAsNonRoot": true, "runAsUser": USER, "runAsGroup": USER,
                        "seccompProfile": { "type": "RuntimeDefault" },
                    },
                    "containers": self.containers,
                    "volumes": [
                        { "name": "socket", "emptyDir": {} },
                        { "name": "kubeconfig", "secret": { "secretName": self.name } },
                    ],
                },
            },
        })
    }
}

pub(crate) fn kubeconfig_path() -> String {
    format!("{KUBECONFIG_DIR}/{KUBECONFIG_KEY}")
}

pub(crate) fn container(name: &str, image: &str, args: &[&str]) -> Value {
    json!({
        "name": name,
        "image": image,
        "args": args,
        // A ResourceQuota may require limits.
        "resources": {
            "requests": { "cpu": "10m", "memory": "48Mi" },
            "limits": { "cpu": "500m", "memory": "512Mi" },
        },
        "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
        "volumeMounts": [
            { "name": "socket", "mountPath": "/csi" },
            { "name": "kubeconfig", "mountPath": KUBECONFIG_DIR, "readOnly": true },
        ],
    })
}

/// Renders the subject that a controller is in the guest.
pub(crate) fn user(profile: ClientProfile) -> Value {
    json!({ "apiGroup": RBAC, "kind": "User", "name": profile.common_name() })
}

/// Renders a ClusterRole and its binding, both named after the subject.
pub(crate) fn grant(subject: &Value, rules: &[Value]) -> [Value; 2] {
    let (version, name) = (format!("{RBAC}/v1"), &subject["name"]);
    [
        json!({ "apiVersion": version, "kind": "ClusterRole", "metadata": { "name": name }, "rules": rules }),
        json!({
            "apiVersion": version, "kind": "ClusterRoleBinding", "metadata": { "name": name },
            "roleRef": { "apiGroup": RBAC, "kind": "ClusterRole", "name": name },
            "subjects": [subject],
        }),
    ]
}

pub(crate) fn rbac_rule(group: &str, resources: &[&str], verbs: &[&str]) -> Value {
    json!({ "apiGroups": [group], "resources": resources, "verbs": verbs })
}
