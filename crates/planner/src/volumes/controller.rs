//! Renders the CSI controller, which runs in the guest's namespace of the infrastructure cluster.

use std::collections::BTreeSet;

use guestcluster_api::{labels, names};
use guestcluster_pki::KUBECONFIG_KEY;
use serde_json::{Value, json};

use super::{allowed_classes, rbac_rule};
use crate::action::{Kind, Object};
use crate::desired::Desired;
use crate::observed::Observed;
use crate::render;

/// The controller's objects in creation order, apart from its Secret.
pub const KINDS: [Kind; 4] = [
    Kind::ServiceAccount,
    Kind::Role,
    Kind::RoleBinding,
    Kind::Deployment,
];
/// A volume is named `<cluster>-pv-<digits>`, and KubeVirt allows 63 characters. The chart's
/// admission policies rely on this format.
const VOLUME_NAME_DIGITS: usize = 28;
const KUBECONFIG_DIR: &str = "/var/run/secrets/guest";
/// The images would run as root.
const USER: u32 = 65532;

/// Renders one of [`KINDS`]. Returns `None` for the Deployment until its Secret exists.
pub fn object(desired: &Desired, observed: &Observed, kind: Kind) -> Option<Object> {
    let identity = &desired.identity;
    let name = names::csi_controller(&identity.name);
    let mut body = match kind {
        Kind::ServiceAccount => json!({}),
        Kind::Role => json!({ "rules": rules(observed) }),
        Kind::RoleBinding => json!({
            "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name },
            "subjects": [{ "kind": "ServiceAccount", "name": name, "namespace": identity.namespace }],
        }),
        Kind::Deployment => {
            let renew_at = observed.secrets.get(&name)?.renew_at.unwrap_or_default();
            let mut spec = deployment(desired, &name, &renew_at.to_string());
            if let Some(ids) = observed.infra.pod_ids {
                ids.apply(&mut spec["template"]["spec"]);
            }
            json!({ "spec": spec })
        }
        _ => return None,
    };
    body["apiVersion"] = json!(kind.api_version());
    body["kind"] = json!(kind.name());
    body["metadata"] = render::metadata(desired, &name, &render::cluster_labels(desired));
    body["metadata"]["labels"][labels::CSI] = json!(identity.name);
    // The digest covers the owner, so a take-back applies the object again.
    body["metadata"]["annotations"][render::RENDER] = json!(render::digest(&body.to_string(), 16));
    Some(Object { kind, name, body })
}

/// Returns whether this version of the object was the last to be applied.
pub(crate) fn is_applied(observed: &Observed, object: &Object) -> bool {
    let digest = object.body["metadata"]["annotations"][render::RENDER].as_str();
    observed
        .csi
        .objects
        .get(&object.kind)
        .is_some_and(|live| live.render.as_deref() == digest)
}

/// RBAC cannot match a prefix, so an admission policy confines the writes to DataVolumes and PVCs.
fn rules(observed: &Observed) -> Vec<Value> {
    let mut rules = vec![
        rbac_rule(
            "cdi.kubevirt.io",
            &["datavolumes"],
            &["get", "create", "delete"],
        ),
        rbac_rule("", &["persistentvolumeclaims"], &["get", "patch"]),
        // Not limited by name: a detach from a deleted VM succeeds on NotFound, but not on Forbidden.
        rbac_rule("kubevirt.io", &["virtualmachines"], &["get"]),
        rbac_rule(
            "kubevirt.io",
            &["virtualmachineinstances"],
            &["get", "list"],
        ),
    ];
    // The driver attaches to whichever VM the guest names. An empty list would allow them all.
    let machines: BTreeSet<_> = observed
        .vms
        .keys()
        .chain(observed.instances.keys())
        .collect();
    if !machines.is_empty() {
        let mut hotplug = rbac_rule(
            "subresources.kubevirt.io",
            crate::permissions::HOTPLUG,
            &["update"],
        );
        hotplug["resourceNames"] = json!(machines);
        rules.push(hotplug);
    }
    rules
}

fn deployment(desired: &Desired, name: &str, renew_at: &str) -> Value {
    let selector = json!({ labels::CSI: desired.identity.name });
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
                "serviceAccountName": name,
                "enableServiceLinks": false,
                "securityContext": {
                    "runAsNonRoot": true, "runAsUser": USER, "runAsGroup": USER,
                    "seccompProfile": { "type": "RuntimeDefault" },
                },
                "containers": containers(desired),
                "volumes": [
                    { "name": "socket", "emptyDir": {} },
                    { "name": "kubeconfig", "secret": { "secretName": name } },
                ],
            },
        },
    })
}

fn containers(desired: &Desired) -> Vec<Value> {
    let (identity, settings) = (&desired.identity, &desired.settings.csi);
    let kubeconfig = format!("{KUBECONFIG_DIR}/{KUBECONFIG_KEY}");
    let prefix = format!("{}-pv", identity.name);
    // No cluster UID: a guest that is restored from a backup must recognize its volumes.
    let volume_labels = format!(
        "{}={},{}={}",
        labels::CLUSTER,
        identity.name,
        labels::DISK,
        labels::DISK_VOLUME
    );
    let args = [
        "--endpoint=unix:///csi/csi.sock",
        "--run-node-service=false",
        &format!("--tenant-cluster-kubeconfig={kubeconfig}"),
        &format!("--infra-cluster-namespace={}", identity.namespace),
        &format!("--infra-cluster-labels={volume_labels}"),
        &format!("--volume-prefix={prefix}"),
    ];
    let mut driver = container(desired, "driver", &settings.driver_image, &args);
    driver["env"] =
        json!([{ "name": "INFRA_STORAGE_CLASS_ENFORCEMENT", "value": enforcement(desired) }]);
    let sidecar = |name: &str, image: &str, extra: &[&str]| {
        // The timeout must exceed the two minutes for which the driver waits.
        let common = [
            "--csi-address=/csi/csi.sock",
            &format!("--kubeconfig={kubeconfig}"),
            "--timeout=3m",
            "--retry-interval-max=1m",
        ];
        container(desired, name, image, &[&common[..], extra].concat())
    };
    let provisioner = [
        "--default-fstype=ext4",
        &format!("--volume-name-prefix={prefix}"),
        &format!("--volume-name-uuid-length={VOLUME_NAME_DIGITS}"),
    ];
    let mut containers = vec![
        driver,
        sidecar("provisioner", &settings.provisioner_image, &provisioner),
        sidecar("attacher", &settings.attacher_image, &[]),
    ];
    if allowed_classes(desired)
        .iter()
        .any(|class| class.allow_volume_expansion)
    {
        containers.push(sidecar(
            "resizer",
            &settings.resizer_image,
            &["--handle-volume-inuse-error=false"],
        ));
    }
    containers
}

/// The guest's administrators can create StorageClasses of their own, which this limits.
fn enforcement(desired: &Desired) -> String {
    let classes = allowed_classes(desired).into_iter();
    let names: BTreeSet<_> = classes
        .map(|class| class.infra_storage_class_name)
        .collect();
    let named: Vec<_> = names.iter().flatten().collect();
    format!(
        "allowAll: false\nallowDefault: {}\nallowList: {}\n",
        names.contains(&None),
        json!(named)
    )
}

fn container(desired: &Desired, name: &str, image: &str, args: &[&str]) -> Value {
    json!({
        "name": name,
        "image": image,
        "imagePullPolicy": desired.settings.csi.pull_policy,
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
