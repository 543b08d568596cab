//! The Pod that fills a host-local volume. It runs nothing, but the real scheduler must place it.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{DeleteParams, PostParams};
use kube::{Api, Client, Resource, ResourceExt};
use serde_json::json;

use super::provisioner::SELECTED_NODE;
use super::source::Source;
use super::status::Status;

/// Creates the Pod if it is missing. Returns its host, or the status while it has none.
pub async fn schedule(
    client: &Client,
    pvc: &PersistentVolumeClaim,
    source: &Source,
) -> anyhow::Result<Result<String, Status>> {
    let (pods, name) = locate(client, pvc);
    let (phase, _) = source.phases();
    let Some(pod) = pods.get_opt(&name).await? else {
        // An importer inherits the PVC's labels, so the anti-affinity of other Pods can repel it.
        let labels = (!matches!(source, Source::Pvc { .. })).then(|| pvc.labels());
        let host = pvc.annotations().get(SELECTED_NODE);
        let pod = serde_json::from_value(json!({
            "metadata": {
                "name": name, "labels": labels,
                "ownerReferences": [pvc.controller_owner_ref(&())],
            },
            "spec": {
                "nodeSelector": host.map(|host| json!({"kubernetes.io/hostname": host})),
                "containers": [{
                    "name": "importer", "image": "registry.local/kubevirt/cdi-importer",
                    "resources": {"requests": {"cpu": "100m", "memory": "60M"}},
                }],
            },
        }))?;
        pods.create(&PostParams::default(), &pod).await?;
        return Ok(Err(Status::waiting(phase)));
    };
    let conditions = pod.status.and_then(|s| s.conditions).unwrap_or_default();
    let reason = "Unschedulable";
    let status = if conditions
        .iter()
        .any(|c| c.reason.as_deref() == Some(reason))
    {
        Status::stopped(phase, reason, "Importer pod cannot be scheduled")
    } else {
        Status::waiting(phase)
    };
    Ok(pod.spec.and_then(|spec| spec.node_name).ok_or(status))
}

pub async fn delete(client: &Client, pvc: &PersistentVolumeClaim) -> kube::Result<()> {
    let (pods, name) = locate(client, pvc);
    match pods.delete(&name, &DeleteParams::default()).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        other => other.map(drop),
    }
}

fn locate(client: &Client, pvc: &PersistentVolumeClaim) -> (Api<Pod>, String) {
    let pods = Api::namespaced(client.clone(), &pvc.namespace().unwrap_or_default());
    (pods, format!("importer-{}", pvc.name_any()))
}
