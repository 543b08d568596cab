//! The Pod that fetches, verifies and serves a restore's snapshot.
//!
//! The restore's Secret owns the Pod and its PVC, so that they are garbage-collected with it.

use guestcluster_api::backup::mounts;
use guestcluster_api::restore::{GATE_PORT, READY_PORT, SNAPSHOT_PORT, SnapshotTask};
use guestcluster_api::{labels, names};
use serde_json::{Value, json};

use crate::facts::preflight::host_refusals;
use crate::manifests::{self, backup_pod};
use crate::model::action::{Kind, Object};
use crate::model::desired::Desired;
use crate::model::digest::RENDER;
use crate::model::observed::{Observed, Service};
use crate::model::version::minor_release;

const ARCHITECTURE: &str = "kubernetes.io/arch";
const WITH_GATE: &str = "gate";

pub(crate) fn service(desired: &Desired, name: &str) -> Object {
    let metadata = manifests::metadata(desired, name, &manifests::cluster_labels(desired));
    let spec = json!({
        "type": "ClusterIP",
        "selector": { labels::RESTORE: name },
        // The Pod may have to receive a database before it is ready.
        "publishNotReadyAddresses": true,
        "ports": [{ "name": "https", "port": SNAPSHOT_PORT, "protocol": "TCP" }],
    });
    manifests::object(Kind::Service, &metadata, &spec)
}

/// Renders the Service with the port that lets the first machine start its control plane.
pub(crate) fn service_with_gate(desired: &Desired, name: &str) -> Object {
    let mut service = service(desired, name);
    let ports = &mut service.body["spec"]["ports"];
    let gate = json!({
        "name": "gate", "port": GATE_PORT, "targetPort": SNAPSHOT_PORT, "protocol": "TCP",
    });
    *ports = json!([ports[0], gate]);
    service.body["metadata"]["annotations"][RENDER] = json!(WITH_GATE);
    service
}

pub(crate) fn has_gate(service: &Service) -> bool {
    service.manifest_digest.as_deref() == Some(WITH_GATE)
}

/// Renders the Pod and, for a surviving member, its PVC. That snapshot must outlive the Pod,
/// because it cannot be taken again once the member is stopped.
pub fn objects(
    desired: &Desired,
    task: &SnapshotTask,
    image: &str,
    secret_uid: &str,
) -> (Value, Option<Value>) {
    let (identity, location) = (&desired.identity, task.request.location.as_ref());
    let name = names::snapshot_server(&identity.name, task.request.id);
    let metadata = json!({
        "name": name,
        "namespace": identity.namespace,
        "labels": { labels::RESTORE: name, labels::MANAGED_BY: labels::OPERATOR },
        "ownerReferences": [{
            "apiVersion": "v1", "kind": "Secret", "name": name, "uid": secret_uid, "controller": true,
        }],
    });
    let pool = desired
        .pool(names::CONTROL_PLANE_POOL)
        .filter(|_| location.is_none());
    let pvc = pool.map(|pool| {
        let disk = pool
            .machine
            .etcd_disk
            .as_ref()
            .unwrap_or(&pool.machine.root_disk);
        json!({
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": metadata,
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": disk.storage_class_name,
                "resources": { "requests": { "storage": disk.size } },
            },
        })
    });
    let scratch = match pvc {
        Some(_) => json!({ "persistentVolumeClaim": { "claimName": name } }),
        None => json!({ "emptyDir": {} }),
    };
    let args = [
        "serve-snapshot".to_owned(),
        format!("--task={}", json!(task)),
    ];
    let mut pod = backup_pod::base(&identity.namespace, &name, image, &args, location);
    backup_pod::mount(&mut pod, "scratch", mounts::SCRATCH, scratch);
    backup_pod::mount(
        &mut pod,
        "input",
        mounts::INPUT,
        json!({ "secret": { "secretName": name } }),
    );
    pod["metadata"] = metadata;
    // A restore may wait for a host to be fenced.
    pod["spec"]["activeDeadlineSeconds"] = Value::Null;
    pod["spec"]["terminationGracePeriodSeconds"] = json!(1);
    pod["spec"]["containers"][0]["readinessProbe"] =
        json!({ "tcpSocket": { "port": READY_PORT }, "periodSeconds": 1 });
    (pod, pvc)
}

/// Lets the Pod serve the etcdutl of the rehearsals, if kubeadm's etcd image may lack it.
pub fn add_etcdutl(pod: &mut Value, desired: &Desired, observed: &Observed) {
    if minor_release(&desired.version) != Some((1, guestcluster_bootstrap::ETCDUTL_SERVED_FOR)) {
        return;
    }
    // The etcd image has no `cp`, so the operator's binary is copied first.
    backup_pod::mount(pod, "tools", "/tools", json!({ "emptyDir": {} }));
    let main = pod["spec"]["containers"][0].clone();
    let copy = |name: &str, from: &str, to: &str| {
        json!({
            "name": name, "image": main["image"], "args": ["copy", from, to],
            "resources": main["resources"], "securityContext": main["securityContext"],
            "terminationMessagePolicy": main["terminationMessagePolicy"],
            "volumeMounts": [
                { "name": "tools", "mountPath": "/tools" },
                { "name": "scratch", "mountPath": mounts::SCRATCH },
            ],
        })
    };
    let target = format!("{}/etcdutl", mounts::SCRATCH);
    let mut etcd = copy("etcdutl", "/usr/local/bin/etcdutl", &target);
    etcd["image"] = json!(backup_pod::etcd_image(
        &desired.settings.etcd_repository,
        "3.6.4"
    ));
    etcd["command"] = json!(["/tools/operator"]);
    pod["spec"]["initContainers"] =
        json!([copy("tools", "/proc/self/exe", "/tools/operator"), etcd]);
    if let Some(architecture) = architecture(desired, observed) {
        pod["spec"]["nodeSelector"][ARCHITECTURE] = json!(architecture);
    }
}

/// Returns the CPU architecture of the control plane, which runs the binary.
fn architecture<'a>(desired: &Desired, observed: &'a Observed) -> Option<&'a String> {
    let refused = host_refusals(desired.pool(names::CONTROL_PLANE_POOL)?, observed);
    let mut hosts = observed.infra.hosts.iter();
    let host = hosts.find(|host| refused.iter().all(|(name, _)| *name != host.name))?;
    host.labels.get(ARCHITECTURE)
}
