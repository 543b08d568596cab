//! Renders the CSI driver's objects inside the guest: RBAC, node plugin and StorageClasses.

use guestcluster_api::labels;
use guestcluster_api::spec::GuestStorageClass;
use guestcluster_pki::ClientProfile;
use serde_json::{Value, json};

use super::snapshots;
use crate::manifests::sidecar::{grant, rbac_rule, user};
use crate::model::desired::Desired;
use crate::model::observed::Observed;
use crate::model::volumes::{CsiSettings, DRIVER, allowed_classes, needs_driver};

const NAMESPACE: &str = "kube-system";
const NODE_PLUGIN: &str = "guestcluster-csi-node";
const STORAGE: &str = "storage.k8s.io";

/// Returns the objects, or `None` if the guest needs no driver.
pub fn objects(desired: &Desired, observed: &Observed) -> Option<Vec<Value>> {
    if !needs_driver(desired, observed) {
        return None;
    }
    let metadata = json!({ "name": NODE_PLUGIN, "namespace": NAMESPACE });
    let mut objects = vec![
        json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": { "name": DRIVER },
            "spec": { "attachRequired": true, "podInfoOnMount": true },
        }),
        json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata }),
    ];
    let mut rules = controller_rules();
    if snapshots::are_served(desired, observed) {
        rules.extend(snapshots::guest_rules());
        objects.extend(snapshots::guest_objects(desired));
    }
    objects.extend(grant(&user(ClientProfile::Csi), &rules));
    let node = json!({ "kind": "ServiceAccount", "name": NODE_PLUGIN, "namespace": NAMESPACE });
    objects.extend(grant(&node, &[rbac_rule("", &["nodes"], &["get"])]));
    let selector = json!({ "app.kubernetes.io/name": NODE_PLUGIN });
    objects.push(json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": metadata,
        "spec": {
            "selector": { "matchLabels": selector },
            "template": { "metadata": { "labels": selector }, "spec": node_plugin(&desired.csi()) },
        },
    }));
    objects.extend(allowed_classes(desired).iter().map(storage_class));
    Some(objects)
}

/// What the provisioner, attacher and resizer need.
fn controller_rules() -> Vec<Value> {
    let read = ["get", "list", "watch"];
    vec![
        rbac_rule(
            "",
            &["nodes", "persistentvolumeclaims", "persistentvolumes"],
            &read,
        ),
        rbac_rule("", &["persistentvolumes"], &["create", "patch", "delete"]),
        rbac_rule("", &["persistentvolumeclaims"], &["update"]),
        rbac_rule("", &["persistentvolumeclaims/status"], &["patch"]),
        rbac_rule("", &["events"], &["create", "update", "patch"]),
        rbac_rule(
            STORAGE,
            &[
                "csinodes",
                "storageclasses",
                "volumeattachments",
                "volumeattributesclasses",
            ],
            &read,
        ),
        rbac_rule(
            STORAGE,
            &["volumeattachments", "volumeattachments/status"],
            &["patch"],
        ),
    ]
}

fn node_plugin(settings: &CsiSettings) -> Value {
    let socket_dir = format!("/var/lib/kubelet/plugins/{DRIVER}");
    let volumes = [
        ("kubelet", "/var/lib/kubelet"),
        ("socket", socket_dir.as_str()),
        ("registration", "/var/lib/kubelet/plugins_registry"),
        ("dev", "/dev"),
        // lsblk finds a disk by its serial in udev's database.
        ("udev", "/run/udev"),
    ]
    .map(|(name, path)| json!({ "name": name, "hostPath": { "path": path, "type": "DirectoryOrCreate" } }));
    let socket = json!({ "name": "socket", "mountPath": "/csi" });
    let driver = json!({
        "name": "driver", "image": settings.driver_image, "imagePullPolicy": settings.pull_policy,
        "args": ["--endpoint=unix:///csi/csi.sock", "--run-controller-service=false", "--node-name=$(NODE_NAME)"],
        "env": [{ "name": "NODE_NAME", "valueFrom": { "fieldRef": { "apiVersion": "v1", "fieldPath": "spec.nodeName" } } }],
        "securityContext": { "privileged": true },
        "resources": { "requests": { "cpu": "10m", "memory": "48Mi" } },
        "volumeMounts": [
            socket,
            { "name": "kubelet", "mountPath": "/var/lib/kubelet", "mountPropagation": "Bidirectional" },
            { "name": "dev", "mountPath": "/dev" },
            { "name": "udev", "mountPath": "/run/udev" },
        ],
    });
    let registrar = json!({
        "name": "registrar", "image": settings.registrar_image, "imagePullPolicy": settings.pull_policy,
        "args": ["--csi-address=/csi/csi.sock", format!("--kubelet-registration-path={socket_dir}/csi.sock")],
        "resources": { "requests": { "cpu": "5m", "memory": "16Mi" } },
        "volumeMounts": [socket, { "name": "registration", "mountPath": "/registration" }],
    });
    // Nodes that users join by hand have no VM to attach to.
    let is_machine =
        json!({ "matchExpressions": [{ "key": labels::NODE_POOL, "operator": "Exists" }] });
    json!({
        "serviceAccountName": NODE_PLUGIN,
        "priorityClassName": "system-node-critical",
        "tolerations": [{ "operator": "Exists" }],
        "affinity": { "nodeAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [is_machine] },
        }},
        "containers": [driver, registrar],
        "volumes": volumes,
    })
}

fn storage_class(class: &GuestStorageClass) -> Value {
    let mut object = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": class.name },
        "provisioner": DRIVER,
        // virtio would truncate the serial by which the node plugin finds the disk.
        "parameters": { "bus": "scsi" },
        "allowVolumeExpansion": class.allow_volume_expansion,
    });
    if let Some(name) = &class.infra_storage_class_name {
        object["parameters"]["infraStorageClassName"] = json!(name);
    }
    if class.default {
        object["metadata"]["annotations"] =
            json!({ "storageclass.kubernetes.io/is-default-class": "true" });
    }
    object
}
