//! Renders what the Pods of backups and restores have in common.

use guestcluster_api::backup::{BackupLocation, Destination, mounts};
use serde_json::{Value, json};

use crate::model::backup::TIMEOUT;

/// Name of the container whose termination message is the result.
pub(crate) const MAIN: &str = "main";
/// The user of the operator's image. etcd's image would run as root.
const USER: u32 = 65532;

/// Returns a Pod that runs the operator's image once, with access to `location`.
pub fn base(
    namespace: &str,
    name: &str,
    image: &str,
    args: &[String],
    location: Option<&BackupLocation>,
) -> Value {
    let mut pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "namespace": namespace, "name": name },
        "spec": {
            "restartPolicy": "Never",
            "activeDeadlineSeconds": TIMEOUT.as_secs(),
            "terminationGracePeriodSeconds": 1,
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "securityContext": {
                "runAsNonRoot": true, "runAsUser": USER, "runAsGroup": USER,
                "fsGroup": USER, "fsGroupChangePolicy": "OnRootMismatch",
                "seccompProfile": { "type": "RuntimeDefault" },
            },
            "containers": [container(MAIN, image, args)],
            "volumes": [],
        },
    });
    if let Some(location) = location {
        mount_destination(&mut pod, &location.destination);
        mount(&mut pod, "key", mounts::KEY, secret(&location.key_secret));
    }
    pod
}

pub(crate) fn container(name: &str, image: &str, args: &[String]) -> Value {
    json!({
        "name": name,
        "image": image,
        "args": args,
        "terminationMessagePolicy": "FallbackToLogsOnError",
        // A ResourceQuota may require all four.
        "resources": {
            "requests": { "cpu": "100m", "memory": "64Mi" },
            "limits": { "cpu": "2", "memory": "256Mi" },
        },
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"] },
        },
        "volumeMounts": [],
    })
}

/// Adds a volume and mounts it in the first container.
pub fn mount(pod: &mut Value, name: &str, path: &str, mut source: Value) {
    source["name"] = json!(name);
    let mount = json!({ "name": name, "mountPath": path });
    for (list, item) in [
        ("/spec/volumes", source),
        ("/spec/containers/0/volumeMounts", mount),
    ] {
        if let Some(Value::Array(items)) = pod.pointer_mut(list) {
            items.push(item);
        }
    }
}

pub(crate) fn secret(name: &str) -> Value {
    json!({ "secret": { "secretName": name } })
}

pub(crate) fn mount_destination(pod: &mut Value, destination: &Destination) {
    let source = match &destination.s3 {
        Some(s3) => secret(&s3.credentials_secret),
        None => json!({ "persistentVolumeClaim": destination.pvc }),
    };
    mount(pod, "destination", mounts::DESTINATION, source);
}

/// Early 3.6 images were built without etcdutl.
pub(crate) fn etcd_image(repository: &str, version: &str) -> String {
    let release = match version.strip_prefix("3.6.").map(str::parse::<u16>) {
        Some(Ok(..8)) => "3.6.8",
        _ => version,
    };
    format!("{repository}:{release}-0")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::pod_ids::PodIds;

    const USERS: &str = "openshift.io/sa.scc.uid-range";
    const GROUPS: &str = "openshift.io/sa.scc.supplemental-groups";

    fn ids(annotations: &Value) -> Option<Value> {
        let ids = PodIds::of_namespace(&serde_json::from_value(annotations.clone()).unwrap())?;
        let mut pod = base("n", "p", "image", &[], None);
        ids.apply(&mut pod["spec"]);
        let context = &pod["spec"]["securityContext"];
        Some(json!(
            ["runAsUser", "runAsGroup", "fsGroup"].map(|field| &context[field])
        ))
    }

    #[test]
    fn uses_the_first_ids_of_the_ranges() {
        let both = json!({ USERS: "1000680000/10000", GROUPS: "5000-5999,7000/10" });
        assert_eq!(ids(&both), Some(json!([1_000_680_000, 5000, 5000])));
        assert_eq!(ids(&json!({ USERS: "7-9" })), Some(json!([7, 7, 7])));
        for unusable in [json!({}), json!({ USERS: "0/100" }), json!({ USERS: "x" })] {
            assert_eq!(ids(&unusable), None);
        }
    }
}
