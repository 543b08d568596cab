//! The Pod that fetches, verifies and serves a restore's snapshot.
//!
//! The restore's Secret owns the Pod and its PVC, so that they are garbage-collected with it.

use guestcluster_api::backup::mounts;
use guestcluster_api::restore::{SNAPSHOT_PORT, SnapshotTask};
use guestcluster_api::{labels, names};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::action::{Kind, Object};
use crate::backup;
use crate::desired::Desired;
use crate::render;

/// The observed state of the Pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotServer {
    /// There is no Pod.
    Absent,
    /// There is no Pod, and none may be created, for this reason.
    Refused(String),
    /// The Pod is not ready, with the scheduler's or kubelet's message if there is one.
    Starting(Option<String>),
    /// The snapshot is verified and can be downloaded.
    Ready,
    /// The Pod has terminated.
    Failed {
        /// UID of the Pod.
        uid: String,
        /// When it was created.
        created: Timestamp,
        /// Its termination message.
        message: String,
    },
}

pub(crate) fn service(desired: &Desired, name: &str) -> Object {
    let metadata = render::metadata(desired, name, &render::cluster_labels(desired));
    let spec = json!({
        "type": "ClusterIP",
        "selector": { labels::RESTORE: name },
        "ports": [{ "name": "https", "port": SNAPSHOT_PORT, "protocol": "TCP" }],
    });
    render::object(Kind::Service, &metadata, &spec)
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
    let mut pod = backup::pod::base(&identity.namespace, &name, image, &args, location);
    backup::pod::mount(&mut pod, "scratch", mounts::SCRATCH, scratch);
    backup::pod::mount(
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
        json!({ "tcpSocket": { "port": SNAPSHOT_PORT }, "periodSeconds": 1 });
    (pod, pvc)
}
